"""Steps that add the real ARC and Slurm to the site, and run grid jobs through a failover.

Their controller, the workers and the submitter are containers on the lab's service network.
"""

from __future__ import annotations

import json
import os
import secrets
from pathlib import Path
from unittest import mock
from xml.etree import ElementTree

import yaml
from ansible.utils.vars import merge_hash

from tests.containers import container_vms as containers
from tests.containers.grid import Submitter, on, trust
from tests.containers.places import SCENARIOS
from tests.containers.runner import environment_of
from tests.containers.session import Session
from tests.lab.cloud import network
from tests.lab.cloud.variants import GATEWAY
from tests.lab.runs import ROOT, played, until
from tests.lab.services import clients
from tests.lab.services import nodes as machines
from tests.lab.services.nodes import FIRST, INVENTORY, SECOND
from tests.opennebula.first_site import FOLDER

CONTROLLER = "control3"
_HERE = Path(__file__).parent
_SESSION = Session(os.environ["B2CT_SESSION"])
#: The URLs of the submitted jobs.
_JOBS = FOLDER / "jobs"
_ALL_USERS = -2
_ACTIVE = 3


def _play(playbook: Path, hosts: str, *options: str) -> None:
    with mock.patch.dict(os.environ, environment_of(["debian13"], _SESSION)), machines.online():
        inventory = f"--inventory={_HERE / 'grid_hosts.yml'}"
        played(INVENTORY, playbook, inventory, f"--limit={hosts}", *options)


def _share_bridge_with_podman() -> None:
    """Write the network's file, because Podman's command refuses a subnet that is in use."""
    description = {
        "name": "service",
        "id": secrets.token_hex(32),
        "driver": "bridge",
        "network_interface": network.SERVICE_BRIDGE,
        "subnets": [{"subnet": "10.20.0.0/24", "gateway": GATEWAY}],
        "dns_enabled": True,
        "labels": {"b2ct.session": _SESSION.name},
    }
    (_SESSION.folder / "networks/service.json").write_text(json.dumps(description))


def _workers() -> list[ElementTree.Element]:
    pool = clients.call("vmpool.infoextended", _ALL_USERS, -1, -1, _ACTIVE, user="oneadmin")
    return ElementTree.fromstring(pool).findall("VM[UNAME='jobs']")


def _boot_worker(name: str) -> None:
    """Wait until Slurm has asked for this VM, and start it in place of the test double."""

    def contexts() -> list[ElementTree.Element]:
        path = f"TEMPLATE/CONTEXT[SET_HOSTNAME='{name}']"
        return [context for worker in _workers() for context in worker.findall(path)]

    until(f"Slurm starts {name}", lambda: bool(contexts()), pause_s=5)
    (context,) = contexts()
    containers.start_container(
        name, {entry.tag: entry.text or "" for entry in context}, FOLDER / name
    )


def _submit(script: str) -> None:
    (job,) = Submitter().submit(script)
    with _JOBS.open("a") as file:
        print(job, file=file)


def create_containers() -> None:
    file = INVENTORY / "site.yml"
    additions = yaml.safe_load((_HERE / "grid.yml").read_text())
    site = merge_hash(yaml.safe_load(file.read_text()), additions)
    file.write_text(yaml.safe_dump(site, sort_keys=False))
    _share_bridge_with_podman()
    _play(SCENARIOS / "shared/create.yml", "containers")
    _play(SCENARIOS / "grid/organisation.yml", "containers")
    trust(on("organisation", "cat /root/iam.pem"), CONTROLLER)


def build_worker_image() -> None:
    _play(SCENARIOS / "batch/worker_image.yml", "containers,localhost")


def deploy_worker_template() -> None:
    _play(ROOT / "playbooks/opennebula.yml", f"{FIRST},{SECOND}", "--tags=opennebula_objects")


def deploy_compute_element() -> None:
    _play(ROOT / "playbooks/base.yml", f"{FIRST},{CONTROLLER}", "--tags=tls")
    _play(ROOT / "playbooks/batch.yml", CONTROLLER)
    trust(machines.on(FIRST, "cat /etc/b2ct/tls/ca.pem"))


def start_long_job() -> None:
    """It prints a line for each of its starts."""
    _submit("hostname >>starts; until test -e /srv/batch/end; do sleep 2; done; cat starts")
    _boot_worker("jobs-1")
    has_started = "find /srv/batch/.grid -name starts"
    until("it runs", lambda: bool(on(CONTROLLER, has_started)), pause_s=5)


def submit_job_without_front_end() -> None:
    machines.lab().power(FIRST, "off")
    _submit("hostname")
    assert machines.on(SECOND, "systemctl is-active opennebula || true") == "inactive"


def both_jobs_finish_once() -> None:
    long_job, late_job = _JOBS.read_text().split()
    _boot_worker("jobs-2")
    assert Submitter().outputs([late_job]) == ["jobs-2"]
    assert len(_workers()) == 2
    on(CONTROLLER, "touch /srv/batch/end")
    assert Submitter().outputs([long_job]) == ["jobs-1"]
