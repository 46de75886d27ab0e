"""Check a scenario's requirements on the user's host and engine before anything is created."""

from __future__ import annotations

import json
import os
import shutil
import subprocess
from collections.abc import Sequence
from ipaddress import ip_network

from tests.containers.engine import (
    BASIC_CAPABILITIES,
    UNMASK_SYSCTL,
    Container,
    Engine,
    ScenarioError,
)

#: These scenarios need the real OpenNebula, so they run only when selected by name. The values are
#: their make targets.
REAL_SCENARIOS = {
    "all_features": "real-all-features-test",
    "appliances": "real-appliances-test",
    "first_cloud": "real-test",
    "first_year": "real-year-test",
    "first_services": "real-services-test",
    "grid_cloud": "real-grid-test",
    "growth": "real-growth-test",
    "one_server": "real-one-server-test",
    "two_sites": "real-sites-test",
    "upgrade": "real-upgrade-test",
}
#: The scenarios that need the private namespaces of tools/molecule, each with the reason.
RUNNER_ONLY = {
    **dict.fromkeys(
        REAL_SCENARIOS, "changes the SSH and network settings of the host that runs it"
    ),
    "batch": "runs a simulated oned on the host, which starts more containers",
    "grid": "runs a simulated oned on the host, which starts more containers",
    "network": "tests which of the nodes' changing addresses the host can reach",
    "network_ha": "changes the networks of its containers, and creates VXLAN devices",
    "opennebula_cloud": "adds a name to the host's /etc/hosts",
    "plain": "connects to the nodes' addresses from an Ansible installation of its own",
    "released": "runs earlier releases of b2ct, and replaces containers while it runs",
}
#: These scenarios build mock packages on the host.
BUILD_PACKAGES = {"companions", "cvmfs_client", "kills", "opennebula", "opennebula_classic", "site"}
_PACKAGE_TOOLS = ("createrepo_c", "dpkg-deb", "gpg", "openssl", "rpmbuild", "rpmsign")


def privileges(containers: Sequence[Container]) -> list[str]:
    """Return the privileges that the containers need beyond those of a rootless container."""
    needed = set()
    for container in containers:
        needed |= set(container.capabilities) - BASIC_CAPABILITIES
        for option in container.options:
            if option == UNMASK_SYSCTL:
                needed.add("a writable /proc/sys")
            elif option.startswith(("--device", "--privileged")):
                needed.add(option.removeprefix("--device="))
    return sorted(needed)


def check_host(scenario: str) -> None:
    """Refuse a scenario that needs tools/molecule, or whose programs are not on the PATH."""
    if reason := RUNNER_ONLY.get(scenario):
        raise ScenarioError(
            f"The scenario {scenario} needs root and private namespaces, because it {reason}."
            f" Run: sudo make molecule SCENARIO={scenario}"
        )
    programs = ["ssh", "python", "b2ct"]
    if scenario in BUILD_PACKAGES:
        programs += _PACKAGE_TOOLS
    if missing := [program for program in programs if not shutil.which(program)]:
        raise ScenarioError(
            f"The scenario {scenario} needs {', '.join(missing)} on the PATH;"
            " see docs/guides/test-with-molecule.md, Test b2ct's roles"
        )


def check_privileges(engine: Engine, scenario: str, containers: Sequence[Container]) -> str:
    """Refuse an engine that cannot run the containers; return a line on their privileges."""
    info = engine.info()
    needed = privileges(containers)
    if needed and info.rootless:
        chosen_variables = [
            name for name in os.environ if name.startswith(("B2CT_ENGINE", "B2CT_IMAGE_"))
        ]
        assignments = "".join(f'"{name}={os.environ[name]}" ' for name in chosen_variables)
        raise ScenarioError(
            f"The scenario {scenario} needs privileges ({', '.join(needed)}), but {engine.program}"
            f' is rootless. Run: sudo env "PATH=$PATH" {assignments}molecule test -s {scenario}'
        )
    if not info.cgroup_v2 and (info.rootless or engine.program == "docker"):
        raise ScenarioError(
            f"systemd in the containers needs cgroup v2, but {engine.program} uses v1."
            f" Run: sudo make molecule SCENARIO={scenario}"
        )
    if engine.program == "docker" and "SYS_ADMIN" not in needed:
        needed.append("SYS_ADMIN to start systemd")
    mode = "rootless" if info.rootless else "rootful"
    return f"Engine: {mode} {engine.program}. Extra privileges: {', '.join(needed) or 'none'}."


def check_conflicts(engine: Engine, containers: Sequence[Container], subnet: str) -> None:
    """Refuse if a container name or the subnet is in use; the tests depend on both."""
    foreign = set(engine.all_containers()) - set(engine.own_containers())
    if taken := [container.name for container in containers if container.name in foreign]:
        raise ScenarioError(
            f"These container names are in use: {', '.join(taken)}. Rename the containers, or run"
            " `molecule destroy -s NAME` if they belong to another scenario."
        )
    subnets = engine.subnets()
    # A rootful engine puts its bridge on the host, where it would hide a LAN or a VPN.
    if not engine.info().rootless:
        subnets = _host_routes() | subnets
    for used_subnet, network in subnets.items():
        if network != engine.network and ip_network(used_subnet).overlaps(ip_network(subnet)):
            raise ScenarioError(
                f"The scenario needs the subnet {subnet}, but the network {network} has"
                f" {used_subnet}. Give that network another subnet, or use `sudo make molecule`."
            )


def _host_routes() -> dict[str, str]:
    """Return {subnet: "on <interface>"} for the host's routes.

    The default route is left out, and so are its two halves (/1), which VPNs often add.
    """
    if not shutil.which("ip"):
        return {}
    routes = json.loads(subprocess.check_output(["ip", "-json", "route"]))
    return {
        route["dst"]: f"on {route['dev']}"
        for route in routes
        if "dev" in route and route["dst"] not in ("default", "0.0.0.0/1", "128.0.0.0/1")
    }
