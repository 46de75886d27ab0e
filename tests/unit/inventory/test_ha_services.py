"""What follows the active node of an HA pair, and what stays on its own node."""

from __future__ import annotations

import json
import re
from pathlib import Path
from typing import Any

import pytest
import yaml

from b2ct.derived.pair import active_node_units
from b2ct.inventory import inventory
from b2ct.load import LoadedSite, load_site, read_site
from tests.support.ansible import role_settings
from tests.support.ansible.templates import evaluate, load
from tests.support.doubles import remote_clouds as abroad

SITE = Path(__file__).parents[2] / "lab/sites/ha2all/site.yml"
VIP = "10.20.0.5"


@pytest.fixture(scope="module")
def variables() -> dict[str, Any]:
    return inventory(load_site(SITE)).host_variables["control2"]


@pytest.mark.parametrize("is_active", [True, False])
def test_a_deployment_starts_the_gateway_on_the_active_node(variables, is_active):
    """Heartbeat has started its group before the gateway is installed."""
    tasks = load(abroad.ROLES / "vm_network/tasks/gateway.yml")
    (query,) = (task for task in tasks if "b2ct.cloud.pair_active" in task)
    (start,) = (task for task in tasks if "ansible.builtin.systemd_service" in task)
    known = {name: value for name, value in variables.items() if name.startswith("vm_network")}
    known |= {query["register"]: {"active": is_active}, "ansible_check_mode": False}
    assert evaluate(query["b2ct.cloud.pair_active"]["address"], known) == VIP
    assert all(evaluate(f"{{{{ {part} }}}}", known) for part in start["when"]) is is_active
    assert evaluate(start["ansible.builtin.systemd_service"]["enabled"], known) is False


@pytest.mark.parametrize("had_vip", [True, False])
def test_a_restore_is_not_taken_for_a_failover(had_vip):
    """A restore installs OpenNebula on both nodes as on a standby."""
    query, _ = load(abroad.ROLES / "opennebula_frontend/tasks/failover.yml")
    (check,) = load(abroad.ROLES / "opennebula_frontend/tasks/not_moved.yml")
    known = {query["register"]: {"active": had_vip}, "opennebula_frontend_active": False}
    assert evaluate(check["b2ct.cloud.pair_active"]["expected"], known) is had_vip


def test_a_slow_front_end_can_get_more_time_to_start():
    tasks = load(abroad.ROLES / "opennebula_frontend/tasks/start.yml")
    waits = [task.get("ansible.builtin.wait_for", {}) for task in tasks]
    known = {"opennebula_frontend_start_timeout": 900}
    assert [evaluate(wait["timeout"], known) for wait in waits if "port" in wait] == [900, 900]


def test_pacemaker_starts_the_gateway_itself(tmp_path):
    text = SITE.read_text().replace("\nha:\n", "\nha:\n  engine: pacemaker\n")
    (tmp_path / "site.yml").write_text(text)
    control = inventory(load_site(tmp_path / "site.yml")).host_variables["control1"]
    assert not control["vm_network_start_gateway"]
    assert "vm_network_failover_address" not in control


def test_the_quarantine_knows_which_bridge_needs_the_gateway(variables):
    given = {name: value for name, value in variables.items() if name.startswith("jail")}
    assert role_settings.settings("jail", **given)["nat_bridge"] == variables["vm_network_bridge"]


def with_grid(folder: Path, replicated: str) -> LoadedSite:
    """Return the site with a CE on control1, and one more replicated volume."""
    site = yaml.safe_load(SITE.read_text())
    site["install"]["release"] = "debian-13"
    site["networks"]["service"]["ipv4"]["vm_ranges"] = ["10.20.0.150-10.20.0.169"]
    site["hardware"]["hypervisor"]["attach"]["service"]["bridge"] = "br0"
    site["hardware"]["control"]["volumes"]["more"] = {"purpose": "drbd", "size": "1GiB"}
    site["ha"]["volumes"]["more"] = {"mount": replicated}
    site["opennebula"]["images"] = {"worker": {"cloud_image": "worker"}}
    site["workers"] = yaml.safe_load(abroad.SITE)["workers"]
    account = {"name": "vo", "issuer": "https://iam.example.org/", "group": "/vo"}
    site["grid"] = {"accounts": [account | {"partition": "jobs"}]}
    (folder / "site.yml").write_text(yaml.safe_dump(site, sort_keys=False))
    return read_site(folder)


def test_slurm_and_the_ce_need_the_active_node_only_to_start_and_remove_workers(tmp_path):
    site = with_grid(tmp_path, "/var/lib/mysql").site
    controller = inventory(site).host_variables["control1"]
    own = [name for name in controller if name.startswith(("batch_", "grid_"))]
    with_vip = [name for name in own if VIP in json.dumps(controller[name], default=str)]
    assert with_vip == ["batch_endpoint"]

    mounts = [volume.mount for volume in site.ha.volumes.values()]
    moving = re.compile(
        "|".join(map(re.escape, [*active_node_units(site), "mariadb.service", *mounts]))
    )
    for role in ("batch", "grid"):
        files = [file for file in (abroad.ROLES / role).rglob("*") if file.is_file()]
        assert files
        assert [file for file in files if moving.search(file.read_text())] == []


@pytest.mark.parametrize(("mount", "warns"), [("/srv/batch", True), ("/srv/other", False)])
def test_check_warns_if_the_files_of_jobs_would_fail_over(tmp_path, mount, warns):
    notes = with_grid(tmp_path, mount).notes
    assert any("jobs would lose their files" in note.message for note in notes) is warns
