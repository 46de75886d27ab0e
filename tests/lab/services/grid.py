"""Steps that add the real ARC and Slurm to the site, and run grid jobs through a failover.

The Slurm controller, the workers and the submitter are containers on the lab's service network.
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
from tests.lab.runs import ROOT, play_checked, until
from tests.lab.services import clients
from tests.lab.services import nodes as lab_nodes
from tests.lab.services.nodes import CONTROL1, CONTROL2, INVENTORY
from tests.opennebula.first_site import FOLDER

CONTROLLER = "control3"
_HERE = Path(__file__).parent
_SESSION = Session(os.environ["B2CT_SESSION"])
#: The URLs of the submitted jobs.
_JOBS_FILE = FOLDER / "jobs"
_ALL_USERS = -2
_ACTIVE = 3


def _play(playbook: Path, hosts: str, *options: str) -> None:
    """Run a playbook on some hosts, with the grid containers and internet access enabled."""
    with mock.patch.dict(os.environ, environment_of(["debian13"], _SESSION)), lab_nodes.online():
        inventory = f"--inventory={_HERE / 'grid_hosts.yml'}"
        play_checked(INVENTORY, playbook, inventory, f"--limit={hosts}", *options)


def _share_bridge_with_podman() -> None:
    """Write Podman's network file directly, as its CLI rejects a subnet that is in use."""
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


def _worker_vms() -> list[ElementTree.Element]:
    """Return the XML of the active VMs that the batch queue owns."""
    pool = clients.call("vmpool.infoextended", _ALL_USERS, -1, -1, _ACTIVE, user="oneadmin")
    return ElementTree.fromstring(pool).findall("VM[UNAME='jobs']")


def _boot_worker(name: str) -> None:
    """Wait until Slurm has requested this VM, then start it as a container.

    The mock OpenNebula boots no VMs, so the container gets the VM's context instead.
    """

    def contexts() -> list[ElementTree.Element]:
        path = f"TEMPLATE/CONTEXT[SET_HOSTNAME='{name}']"
        return [context for worker in _worker_vms() for context in worker.findall(path)]

    until(f"Slurm starts {name}", lambda: bool(contexts()), pause_s=5)
    (context,) = contexts()
    containers.start_container(
        name, {entry.tag: entry.text or "" for entry in context}, FOLDER / name
    )


def _submit(script: str) -> None:
    """Submit a grid job and append its URL to the jobs file."""
    (job,) = Submitter().submit(script)
    with _JOBS_FILE.open("a") as file:
        print(job, file=file)


def create_containers() -> None:
    """Add the grid settings to the site, and create the containers that they need."""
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
    _play(ROOT / "playbooks/opennebula.yml", f"{CONTROL1},{CONTROL2}", "--tags=opennebula_objects")


def deploy_compute_element() -> None:
    _play(ROOT / "playbooks/base.yml", f"{CONTROL1},{CONTROLLER}", "--tags=tls")
    _play(ROOT / "playbooks/batch.yml", CONTROLLER)
    trust(lab_nodes.run_on(CONTROL1, "cat /etc/b2ct/tls/ca.pem"))


def start_long_job() -> None:
    """Start a job that logs each of its starts and runs until /srv/batch/end exists."""
    _submit("hostname >>starts; until test -e /srv/batch/end; do sleep 2; done; cat starts")
    _boot_worker("jobs-1")
    find_start_log = "find /srv/batch/.grid -name starts"
    until("it runs", lambda: bool(on(CONTROLLER, find_start_log)), pause_s=5)


def submit_job_without_front_end() -> None:
    """Power off the active front-end, and submit a job before its peer takes over."""
    lab_nodes.current_lab().power(CONTROL1, "off")
    _submit("hostname")
    assert lab_nodes.run_on(CONTROL2, "systemctl is-active opennebula || true") == "inactive"


def both_jobs_finish_once() -> None:
    """The jobs from before and during the outage each run exactly once, on separate workers."""
    long_job, late_job = _JOBS_FILE.read_text().split()
    _boot_worker("jobs-2")
    assert Submitter().outputs([late_job]) == ["jobs-2"]
    assert len(_worker_vms()) == 2
    on(CONTROLLER, "touch /srv/batch/end")
    assert Submitter().outputs([long_job]) == ["jobs-1"]
