"""Test which services follow the active node of an HA pair, and which stay on their node."""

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
from tests.support.doubles import remote_clouds

SITE = Path(__file__).parents[2] / "lab/sites/ha2all/site.yml"
VIP = "10.20.0.5"


@pytest.fixture(scope="module")
def control2_variables() -> dict[str, Any]:
    return inventory(load_site(SITE)).host_variables["control2"]


@pytest.mark.parametrize("is_active", [True, False])
def test_a_deployment_starts_the_gateway_on_the_active_node(control2_variables, is_active):
    """Heartbeat started its resource group before the NAT gateway was installed.

    So the role must start the gateway itself, only on the node with the VIP, and must not enable it
    at boot.
    """
    tasks = load(remote_clouds.ROLES / "vm_network/tasks/gateway.yml")
    (query,) = (task for task in tasks if "b2ct.cloud.pair_active" in task)
    (start,) = (task for task in tasks if "b2ct.cloud.systemd_service" in task)
    task_vars = {
        name: value for name, value in control2_variables.items() if name.startswith("vm_network")
    }
    task_vars |= {query["register"]: {"active": is_active}, "ansible_check_mode": False}
    assert evaluate(query["b2ct.cloud.pair_active"]["address"], task_vars) == VIP
    assert (
        all(evaluate(f"{{{{ {condition} }}}}", task_vars) for condition in start["when"])
        is is_active
    )
    assert evaluate(start["b2ct.cloud.systemd_service"]["enabled"], task_vars) is False


@pytest.mark.parametrize("had_vip", [True, False])
def test_restore_is_not_mistaken_for_a_failover(had_vip):
    """A restore installs OpenNebula on both nodes as if each were the standby.

    So the failover check must expect the VIP where it was found earlier, whatever
    ``opennebula_frontend_active`` says.
    """
    query, _ = load(remote_clouds.ROLES / "opennebula_frontend/tasks/failover.yml")
    (check,) = load(remote_clouds.ROLES / "opennebula_frontend/tasks/not_moved.yml")
    task_vars = {query["register"]: {"active": had_vip}, "opennebula_frontend_active": False}
    assert evaluate(check["b2ct.cloud.pair_active"]["expected"], task_vars) is had_vip


def test_start_timeout_variable_applies_to_both_port_waits():
    tasks = load(remote_clouds.ROLES / "opennebula_frontend/tasks/start.yml")
    waits = [task.get("ansible.builtin.wait_for", {}) for task in tasks]
    task_vars = {"opennebula_frontend_start_timeout": 900}
    assert [evaluate(wait["timeout"], task_vars) for wait in waits if "port" in wait] == [900, 900]


def test_pacemaker_starts_the_gateway_itself(tmp_path):
    text = SITE.read_text().replace("\nha:\n", "\nha:\n  engine: pacemaker\n")
    (tmp_path / "site.yml").write_text(text)
    control = inventory(load_site(tmp_path / "site.yml")).host_variables["control1"]
    assert not control["vm_network_start_gateway"]
    assert "vm_network_failover_address" not in control


def test_quarantine_settings_name_the_nat_bridge(control2_variables):
    role_vars = {
        name: value for name, value in control2_variables.items() if name.startswith("jail")
    }
    assert (
        role_settings.settings("jail", **role_vars)["nat_bridge"]
        == control2_variables["vm_network_bridge"]
    )


def site_with_grid(folder: Path, mount: str) -> LoadedSite:
    """Return the HA site with a grid CE on control1, and a DRBD volume at ``mount``."""
    site = yaml.safe_load(SITE.read_text())
    site["install"]["release"] = "debian-13"
    site["networks"]["service"]["ipv4"]["vm_ranges"] = ["10.20.0.150-10.20.0.169"]
    site["hardware"]["hypervisor"]["attach"]["service"]["bridge"] = "br0"
    site["hardware"]["control"]["volumes"]["more"] = {"purpose": "drbd", "size": "1GiB"}
    site["ha"]["volumes"]["more"] = {"mount": mount}
    site["opennebula"]["images"] = {"worker": {"cloud_image": "worker"}}
    site["workers"] = yaml.safe_load(remote_clouds.SITE)["workers"]
    account = {"name": "vo", "issuer": "https://iam.example.org/", "group": "/vo"}
    site["grid"] = {"accounts": [account | {"partition": "jobs"}]}
    (folder / "site.yml").write_text(yaml.safe_dump(site, sort_keys=False))
    return read_site(folder)


def test_batch_and_grid_roles_use_active_node_only_as_oned_endpoint(tmp_path):
    """Slurm and the CE need the active node only to start and remove worker VMs.

    So only one variable may contain the VIP, and no file of the roles may name a unit or volume of
    the HA pair.
    """
    site = site_with_grid(tmp_path, "/var/lib/mysql").site
    controller = inventory(site).host_variables["control1"]
    role_var_names = [name for name in controller if name.startswith(("batch_", "grid_"))]
    with_vip = [name for name in role_var_names if VIP in json.dumps(controller[name], default=str)]
    assert with_vip == ["batch_endpoint"]

    mounts = [volume.mount for volume in site.ha.volumes.values()]
    ha_resource_pattern = re.compile(
        "|".join(map(re.escape, [*active_node_units(site), "mariadb.service", *mounts]))
    )
    for role in ("batch", "grid"):
        files = [file for file in (remote_clouds.ROLES / role).rglob("*") if file.is_file()]
        assert files
        assert [file for file in files if ha_resource_pattern.search(file.read_text())] == []


@pytest.mark.parametrize(("mount", "warns"), [("/srv/batch", True), ("/srv/other", False)])
def test_site_is_refused_if_the_files_of_jobs_would_fail_over(tmp_path, mount, warns):
    """Jobs keep their files in /srv/batch, which must not be a DRBD volume of the HA pair."""
    hazards = site_with_grid(tmp_path, mount).hazards
    assert any("jobs would lose their files" in hazard.message for hazard in hazards) is warns
