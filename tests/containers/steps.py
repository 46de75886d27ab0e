"""The container engine's steps in extensions/molecule/shared/create.yml and destroy.yml.

Usage: python -m tests.containers.steps check|create|destroy

The first two read the network and the containers as JSON.
"""

from __future__ import annotations

import json
import os
import shlex
import sys
from collections.abc import Sequence
from pathlib import Path

from tests.containers import official, requirements
from tests.containers.engine import Container, Engine, ScenarioError, chosen_engine, in_session
from tests.containers.session import write_admin_key

_RELAY = "/usr/local/lib/ssh-relay.sh"


def check(engine: Engine, containers: Sequence[Container], subnet: str) -> None:
    """Check that the host and the engine can run the scenario; print its privileges and images."""
    scenario = os.environ["MOLECULE_SCENARIO_NAME"]
    requirements.check_host(scenario)
    print(requirements.check_privileges(engine, scenario, containers))
    requirements.check_conflicts(engine, containers, subnet)
    images = sorted({official.base_image(container.image) for container in containers})
    print(f"Images: {', '.join(images)}.")


def create(engine: Engine, containers: Sequence[Container], subnet: str, gateway: str) -> None:
    """Create the scenario's network and containers, replacing those of an earlier run.

    A session of tools/molecule brings locally built images. Plain `molecule` uses the official
    images instead, and needs an ssh configuration to reach the containers.
    """
    releases = sorted({container.image for container in containers})
    if in_session():
        images = {name: os.environ[f"B2CT_IMAGE_{name}"] for name in releases}
        volumes = [f"{os.environ['B2CT_EL_REPOSITORY']}:/srv/el-repository:ro"]
    else:
        for name in releases:
            official.pull(engine, name)
        images = {name: official.bootable(engine, name) for name in releases}
        volumes = []
    engine.create_network(subnet, gateway)
    leftovers = engine.own_containers()
    for container in containers:
        if container.name in leftovers:
            engine.remove(leftovers[container.name])
        engine.start(container, images[container.image], volumes)
    if not in_session():
        set_up_ssh(engine, containers, Path(os.environ["MOLECULE_EPHEMERAL_DIRECTORY"]))


def set_up_ssh(engine: Engine, containers: Sequence[Container], folder: Path) -> None:
    """Write an ssh config that reaches each container through a relay, by container ID.

    ssh must not connect to the containers' addresses, which may also exist on the user's LAN.
    """
    ids = engine.own_containers()
    lines = []
    for container in containers:
        container_id = ids[container.name]
        engine.run("cp", str(Path(__file__).with_name("ssh-relay.sh")), f"{container_id}:{_RELAY}")
        relay = [engine.program, "exec", "-i", container_id, "bash", _RELAY, container.address]
        lines.append(f"Host {container.name} {container.address}")
        lines.append(f"  ProxyCommand {shlex.join(relay)} %p")
    lines += ["Host *", "  ProxyCommand false", "  IdentitiesOnly yes", ""]
    config = folder / "relay_config"
    config.touch(mode=0o600)
    config.write_text("\n".join(lines))
    write_admin_key(folder / "id_ed25519")


def main(step: str) -> None:
    """Run the step check, create or destroy. The first two read their request as JSON on stdin."""
    engine = chosen_engine()
    if step == "destroy":
        engine.destroy()
        return
    request = json.load(sys.stdin)
    containers = [Container(**fields) for fields in request["containers"]]
    if step == "check":
        check(engine, containers, request["subnet"])
    else:
        create(engine, containers, request["subnet"], request["gateway"])
        print(engine.program)


if __name__ == "__main__":
    try:
        main(sys.argv[1])
    except ScenarioError as error:
        print(error, file=sys.stderr)
        sys.exit(2)
