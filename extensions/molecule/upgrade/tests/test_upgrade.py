"""b2ct's last release deploys a site, and this checkout takes it over while a user's VM runs.

The tests run in file order, and follow the upgrade guide. The VMs are bridged into the nodes'
network, as that release's tutorial has them.
"""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.containers import released
from tests.containers.session import admin_public_key
from tests.opennebula import first_site, small_guest
from tests.opennebula.cloud_user import Guest
from tests.opennebula.first_site import FOLDER, oneadmin, run, run_unchecked
from tests.opennebula.node_ports import PORTS_FOR_VMS, reached_ports

USER = "bea"
#: The guest writes this file once. It has no disk for it, so a restart would lose it.
WITNESS_FILE = "/run/started-before-the-upgrade"


@pytest.fixture
def guest() -> Guest:
    vm = Guest.find_or_start(USER, "long-lived")
    vm.wait_for_ssh()
    return vm


def host_of(guest: Guest) -> str:
    return guest.xml_value("HISTORY_RECORDS/HISTORY[last()]/HOSTNAME").partition(".")[0]


def add_user(site: dict) -> None:
    cloud = site["opennebula"]
    key = {"SSH_PUBLIC_KEY": admin_public_key()}
    cloud["users"][USER] = {"groups": ["users"], "attributes": key}
    for kind in ("images", "templates"):
        cloud[kind]["debian-13"]["mode"] = "644"
    cloud["templates"]["debian-13"]["attributes"] |= {"CPU": 0.1, "MEMORY": 256}


def test_last_release_deploys_its_tutorial(tmp_path: Path) -> None:
    old_b2ct = [*released.checkout(released.COMMITS[-1], tmp_path), "b2ct"]
    first_site.create_site("10.89.0.200-10.89.0.249", hypervisors=2, b2ct=old_b2ct)
    first_site.edit_site(add_user)
    first_site.add_to_vault({"vault_opennebula_user_passwords": {USER: f"password-of-{USER}"}})
    small_guest.build(FOLDER / "small.qcow2")
    first_site.add_image(FOLDER / "small.qcow2")
    run(*old_b2ct, "deploy", "torino")


def test_vm_of_last_release_reaches_the_nodes(guest: Guest) -> None:
    assert guest.ssh(f"touch {WITNESS_FILE}").returncode == 0
    assert ("node1", "tcp", 22) in reached_ports(guest)


def test_site_of_last_release_passes_check() -> None:
    run("b2ct", "check", "torino")


@pytest.mark.parametrize("command", ["plan", "deploy"])
def test_command_stops_before_a_running_vm_loses_anything(guest: Guest, command: str) -> None:
    result = run_unchecked("b2ct", command, "torino")
    assert result.returncode != 0
    assert "opennebula.isolate_vms" in result.stdout + result.stderr
    assert guest.reaches("10.89.0.21", 22)


def test_deploy_isolates_the_running_vm_once_the_admin_has_chosen(guest: Guest) -> None:
    first_site.edit_site(lambda site: site["opennebula"].update(isolate_vms=True))
    run("b2ct", "deploy", "torino")
    assert guest.ssh(f"test -e {WITNESS_FILE}").returncode == 0
    assert reached_ports(guest) == PORTS_FOR_VMS


def test_vm_of_last_release_migrates_and_stays_isolated(guest: Guest) -> None:
    source = host_of(guest)
    run("b2ct", "node", "drain", "torino", source)
    run("b2ct", "node", "resume", "torino", source)
    assert host_of(guest) != source
    assert guest.ssh(f"test -e {WITNESS_FILE}").returncode == 0
    assert reached_ports(guest) == PORTS_FOR_VMS


def test_user_starts_another_vm_that_reaches_the_first(guest: Guest) -> None:
    second = Guest.find_or_start(USER, "second")
    second.wait_for_ssh()
    assert second.reaches(guest.address, 22)
    oneadmin(f"onevm terminate --hard {second.id}")


def test_verify_accepts_the_upgraded_site() -> None:
    assert "torino: accepted" in run("b2ct", "verify", "torino").splitlines()[-1]
