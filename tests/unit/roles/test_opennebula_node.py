"""What the role ``opennebula_node`` does to libvirt and AppArmor, by Ansible itself."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.support.opennebula.node_role import (
    EL_9_UNITS,
    SOCKETS,
    node_folder,
    run_in_sandbox,
    run_node_tasks,
)

__all__ = ["node_folder"]  # for pytest

pytestmark = pytest.mark.slow

MODULAR = (
    "virtinterfaced.socket virtproxyd.socket virtqemud-ro.socket virtqemud.service"
    " virtqemud.socket virtstoraged.service"
)


def socket_of_virsh(machine: Path) -> str:
    return run_in_sandbox(machine, "virsh", "--readonly", "version").stderr.split("'")[1]


def test_libvirt_s_modular_daemons_give_way_to_libvirtd(node_folder: Path) -> None:
    (node_folder / "etc/sysconfig").mkdir()
    (node_folder / "etc/sysconfig/libvirtd").write_text('LIBVIRTD_ARGS="--timeout 120"\nOTHER=1\n')
    calls = run_node_tasks(node_folder, "libvirt")
    assert calls[:4] == [f"stop {MODULAR}", f"mask {MODULAR}", "daemon-reload", "enable libvirtd"]
    assert socket_of_virsh(node_folder) == "/run/libvirt/libvirt-sock-ro"
    drop_in = (node_folder / "etc/systemd/system/libvirtd.service.d/b2ct.conf").read_text()
    assert "\n[Service]\nEnvironment=LIBVIRTD_ARGS=\n" in drop_in
    assert (node_folder / "etc/sysconfig/libvirtd").read_text() == "OTHER=1\n"
    assert run_node_tasks(node_folder, "libvirt") == []


def test_libvirtd_comes_back_after_a_package_has_masked_it(node_folder: Path) -> None:
    (node_folder / "units").write_text(
        EL_9_UNITS.replace("libvirtd.service disabled", "libvirtd.service masked")
    )
    assert run_node_tasks(node_folder, "libvirt")[3:6] == [
        f"{verb} libvirtd" for verb in ("unmask", "enable", "start")
    ]


def test_sockets_of_daemons_that_were_masked_while_they_ran_are_removed(node_folder: Path) -> None:
    run_in_sandbox(node_folder, "systemctl", "mask", "--now", *MODULAR.split())
    assert socket_of_virsh(node_folder) == "/run/libvirt/virtqemud-sock-ro"
    assert not [call for call in run_node_tasks(node_folder, "libvirt") if "virtqemud" in call]
    assert socket_of_virsh(node_folder) == "/run/libvirt/libvirt-sock-ro"
    # Running machines write their logs through virtlogd.
    assert {path.name for path in (node_folder / "run/libvirt").iterdir()} == set(SOCKETS[2:])


def test_apparmor_allows_the_datastores_and_keeps_the_admin_s_rules(node_folder: Path) -> None:
    file = node_folder / "etc/apparmor.d/local/abstractions/libvirt-qemu"
    file.parent.mkdir(parents=True)
    file.write_text("/dev/sev rw,\n")
    folders = ["/var/lib/one/datastores", "/var/lib/big"]
    run_node_tasks(node_folder, "datastores", "Debian", opennebula_node_datastore_folders=folders)
    rules = [line for line in file.read_text().splitlines() if not line.startswith("#")]
    assert rules == ["/dev/sev rw,", '"/var/lib/one/datastores/**" rwk,', '"/var/lib/big/**" rwk,']
    assert (node_folder / "lib/one/datastores").is_dir()


def test_the_datastores_are_linked_to_their_volume_for_apparmor_too(node_folder: Path) -> None:
    run_node_tasks(node_folder, "datastores", "Debian", opennebula_node_datastore_volume="/mnt")
    assert (node_folder / "lib/one/datastores").readlink() == Path("/mnt/datastores")
    rules = (node_folder / "etc/apparmor.d/local/abstractions/libvirt-qemu").read_text()
    assert '"/mnt/datastores/**" rwk,' in rules


def test_apparmor_can_be_switched_off_for_backups_and_on_again(node_folder: Path) -> None:
    (node_folder / "units").write_text("libvirtd.service enabled enabled\n")
    file = node_folder / "etc/libvirt/qemu.conf"
    before = file.read_text()
    run_node_tasks(node_folder, "libvirt", "Debian", opennebula_node_apparmor=False)
    assert '\nsecurity_driver = "none"' in file.read_text()
    assert run_node_tasks(node_folder, "libvirt", "Debian") == ["restart libvirtd"]
    assert file.read_text() == before


def test_a_front_end_s_masks_end_after_an_installation_that_has_failed(node_folder: Path) -> None:
    front = {
        "role": "opennebula_frontend",
        "opennebula_frontend_version": "7.4",
        "ansible_facts": {"pkg_mgr": "apt"},
        "ansible_package_use": "ansible.builtin.fail",
    }
    query = node_folder / "bin/dpkg-query"
    query.write_text("#!/bin/sh\nexit 1\n")
    query.chmod(0o755)
    with pytest.raises(AssertionError, match="Install OpenNebula's packages"):
        run_node_tasks(node_folder, "packages", "main", **front)
    (masked,) = (node_folder / "calls").read_text().splitlines()
    assert masked.startswith("mask --runtime opennebula opennebula-hem ")
    (node_folder / "etc/one").mkdir()
    (node_folder / "etc/one/oned.conf").touch()
    query.write_text("#!/bin/sh\necho install ok installed\n")
    assert run_node_tasks(node_folder, "packages", "main", **front) == [f"un{masked}"]
    assert run_node_tasks(node_folder, "packages", "main", **front) == [], (
        "later masks are the admin's"
    )
