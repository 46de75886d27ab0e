"""Tests of the ``opennebula_node`` role's libvirt and AppArmor tasks, with the real Ansible."""

from __future__ import annotations

import re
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

MODULAR_UNITS = (
    "virtinterfaced.socket virtproxyd.socket virtqemud-ro.socket virtqemud.service"
    " virtqemud.socket virtstoraged.service"
)


def virsh_socket_path(node_root: Path) -> str:
    """Return the socket that virsh tries to connect to, taken from its error message."""
    return run_in_sandbox(node_root, "virsh", "--readonly", "version").stderr.split("'")[1]


def test_modular_libvirt_daemons_are_replaced_by_libvirtd(node_folder: Path) -> None:
    """``run_node_tasks`` returns the systemctl calls. libvirtd also loses its idle timeout."""
    (node_folder / "etc/sysconfig").mkdir()
    (node_folder / "etc/sysconfig/libvirtd").write_text('LIBVIRTD_ARGS="--timeout 120"\nOTHER=1\n')
    calls = run_node_tasks(node_folder, "libvirt")
    assert calls[:4] == [
        f"stop {MODULAR_UNITS}",
        f"mask {MODULAR_UNITS}",
        "daemon-reload",
        "enable libvirtd",
    ]
    assert virsh_socket_path(node_folder) == "/run/libvirt/libvirt-sock-ro"
    drop_in = (node_folder / "etc/systemd/system/libvirtd.service.d/b2ct.conf").read_text()
    assert "\n[Service]\nEnvironment=LIBVIRTD_ARGS=\n" in drop_in
    assert (node_folder / "etc/sysconfig/libvirtd").read_text() == "OTHER=1\n"
    assert run_node_tasks(node_folder, "libvirt") == []


def test_libvirtd_is_unmasked_and_started_after_a_package_masked_it(node_folder: Path) -> None:
    (node_folder / "units").write_text(
        EL_9_UNITS.replace("libvirtd.service disabled", "libvirtd.service masked")
    )
    assert run_node_tasks(node_folder, "libvirt")[3:6] == [
        f"{verb} libvirtd" for verb in ("unmask", "enable", "start")
    ]


def test_stale_sockets_of_masked_modular_daemons_are_removed(node_folder: Path) -> None:
    run_in_sandbox(node_folder, "systemctl", "mask", "--now", *MODULAR_UNITS.split())
    assert virsh_socket_path(node_folder) == "/run/libvirt/virtqemud-sock-ro"
    assert not [call for call in run_node_tasks(node_folder, "libvirt") if "virtqemud" in call]
    assert virsh_socket_path(node_folder) == "/run/libvirt/libvirt-sock-ro"
    # The sockets of virtlogd and virtlockd stay. Running VMs write their logs through virtlogd.
    assert {path.name for path in (node_folder / "run/libvirt").iterdir()} == set(SOCKETS[2:])


def test_apparmor_allows_datastores_and_keeps_admins_rules(node_folder: Path) -> None:
    file = node_folder / "etc/apparmor.d/local/abstractions/libvirt-qemu"
    file.parent.mkdir(parents=True)
    file.write_text("/dev/sev rw,\n")
    folders = ["/var/lib/one/datastores", "/var/lib/big"]
    run_node_tasks(node_folder, "datastores", "Debian", opennebula_node_datastore_folders=folders)
    rules = [line for line in file.read_text().splitlines() if not line.startswith("#")]
    assert rules == ["/dev/sev rw,", '"/var/lib/one/datastores/**" rwk,', '"/var/lib/big/**" rwk,']
    assert (node_folder / "lib/one/datastores").is_dir()


def test_datastores_symlink_to_volume_and_apparmor_allows_the_target(node_folder: Path) -> None:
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


def test_consoles_without_a_password_are_locked_once(node_folder: Path) -> None:
    file = node_folder / "etc/libvirt/qemu.conf"
    (node_folder / "etc/b2ct").mkdir()
    file.write_text('#vnc_password = "XYZ12345"\nspice_password = "marker"\n')
    assert run_node_tasks(node_folder, "consoles", "Debian") == ["start libvirtd"]
    _, own_line, new_line = file.read_text().splitlines()
    assert own_line == 'spice_password = "marker"'
    assert re.fullmatch(r'vnc_password = "\w{8}"', new_line)
    assert run_node_tasks(node_folder, "consoles", "Debian") == []


def test_frontend_units_masked_by_failed_install_are_unmasked_on_rerun(node_folder: Path) -> None:
    """The role masks OpenNebula's units while it installs the packages, which fails here.

    The rerun finds the packages installed, and unmasks the units once. ``run_node_tasks`` returns
    the systemctl calls.
    """
    frontend_vars = {
        "role": "opennebula_frontend",
        "opennebula_frontend_version": "7.4",
        "ansible_facts": {"pkg_mgr": "apt"},
        "ansible_package_use": "ansible.builtin.fail",
    }
    apt_cache = node_folder / "bin/apt-cache"  # finds every package
    apt_cache.write_text("#!/bin/sh\n")
    apt_cache.chmod(0o755)
    dpkg_query = node_folder / "bin/dpkg-query"
    dpkg_query.write_text("#!/bin/sh\nexit 1\n")
    dpkg_query.chmod(0o755)
    with pytest.raises(AssertionError, match="Install OpenNebula's packages"):
        run_node_tasks(node_folder, "packages", "main", **frontend_vars)
    (mask_call,) = (node_folder / "calls").read_text().splitlines()
    assert mask_call.startswith("mask --runtime opennebula opennebula-hem ")
    (node_folder / "etc/one").mkdir()
    (node_folder / "etc/one/oned.conf").touch()
    dpkg_query.write_text("#!/bin/sh\necho install ok installed\n")
    assert run_node_tasks(node_folder, "packages", "main", **frontend_vars) == [f"un{mask_call}"]
    assert run_node_tasks(node_folder, "packages", "main", **frontend_vars) == [], (
        "later masks are the admin's"
    )
