"""A server that already has Debian becomes a cloud, which then grows under a running VM.

The tests run in file order, with the real OpenNebula.
"""

from __future__ import annotations

import pytest

from tests.containers.session import ADMIN
from tests.opennebula import first_site, reader, small_guest
from tests.opennebula.cloud_user import Guest
from tests.opennebula.first_site import FOLDER, FRONTEND_IP, oneadmin, run, run_on
from tests.opennebula.four_steps import (
    ACCEPT_SERVERS,
    KEY_ANSWER,
    assert_summary_leads_to_the_cloud,
    hosts_of_past_vms,
    type_command,
    write_server_list,
)

UP = f"b2ct up torino --user {ADMIN}"
READ_BOOT_ID = "cat /proc/sys/kernel/random/boot_id"
SQUID_PORT = 3128


@pytest.fixture(scope="module")
def guest() -> Guest:
    vm = Guest(oneadmin("onetemplate instantiate debian-13").split()[-1])
    vm.wait_for_ssh()
    return vm


@pytest.fixture(scope="module")
def boot_id(guest: Guest) -> str:
    """Return the guest's first boot ID, which a restart would change."""
    result = guest.ssh(READ_BOOT_ID)
    assert result.stdout, result.stderr
    return result.stdout


def running_domains(node: str) -> list[str]:
    return run_on(node, "virsh -c qemu:///system list --name").split()


def resolves_through_nat(guest: Guest) -> bool:
    """Return whether the guest gets an answer from the site's name server."""
    result = guest.ssh("nslookup -type=a packages.scenario.example.org 10.89.0.1")
    return "10.89.0.5" in result.stdout


def test_new_writes_the_site_of_an_installed_server() -> None:
    FOLDER.mkdir(exist_ok=True)
    reader.configure_ssh()

    output = type_command(f"b2ct new torino --installed {ADMIN}@{FRONTEND_IP}", KEY_ANSWER)

    assert output.splitlines()[-1] == f"Next: {UP}"
    first_site.use_test_packages()
    small_guest.build(FOLDER / "small.qcow2")
    first_site.add_image(FOLDER / "small.qcow2")


def test_up_ends_with_a_cloud_that_has_run_a_vm() -> None:
    output = type_command(UP, ACCEPT_SERVERS)

    assert set(hosts_of_past_vms()) == {"control1"}
    assert_summary_leads_to_the_cloud(output)


def test_vm_reaches_its_own_hosts_squid_and_nat_but_not_its_ssh(guest: Guest) -> None:
    assert guest.reaches(FRONTEND_IP, SQUID_PORT)
    assert resolves_through_nat(guest)
    assert not guest.reaches(FRONTEND_IP, 22)


def test_second_server_joins_while_the_vm_runs(guest: Guest, boot_id: str) -> None:
    write_server_list("delivery.csv", {"node1": "Compute"})
    past_vm_count = len(hosts_of_past_vms())

    type_command("b2ct discover delivery.csv torino")
    type_command(UP, ACCEPT_SERVERS)

    assert len(hosts_of_past_vms()) == past_vm_count + 1
    assert f"one-{guest.id}" in running_domains("control1")
    assert guest.ssh(READ_BOOT_ID).stdout == boot_id


def test_vm_live_migrates_to_the_second_server(guest: Guest, boot_id: str) -> None:
    run("b2ct", "node", "drain", "torino", "control1")

    assert f"one-{guest.id}" in running_domains("node1")
    assert guest.ssh(READ_BOOT_ID).stdout == boot_id
    assert resolves_through_nat(guest)
