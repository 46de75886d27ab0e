"""Checks of the role ``opennebula_node``: a hypervisor that the front-end can use."""

from __future__ import annotations

import re
import shlex
from collections.abc import Callable, Mapping
from typing import Any

import pytest
from testinfra.host import Host

from b2ct.model.paths import ONEADMIN_HOME
from b2ct.verify.failure import CheckError

GROUPS = ("hypervisor",)
OF_HYPERVISORS = ("test_host_keys_are_known",)
UNITS = ("libvirtd", "b2ct-hugepages", "b2ct-virtual-functions")
#: If the memory is in use, huge pages can be reserved only after a reboot.
LATER = ("test_large_pages",)
#: libvirt's modular daemons, except virtlogd and virtlockd, which libvirtd also uses.
MODULAR_DAEMONS = r"virt(?:interface|network|nodedev|nwfilter|proxy|qemu|secret|storage)d"


def test_virtualization(host: Host, variables: Mapping[str, Any]) -> None:
    """The CPU supports hardware virtualization"""
    has_cpu_flag = host.run("grep -qwE 'vmx|svm' /proc/cpuinfo").rc == 0
    assert has_cpu_flag or variables["opennebula_node_emulation"], (
        "neither vmx nor svm: enable virtualization in the firmware"
    )


def test_libvirt(host: Host) -> None:
    """libvirt runs without an idle timeout, and starts at boot"""
    assert host.service("libvirtd").is_running, "libvirtd is stopped; see journalctl -u libvirtd"
    assert host.service("libvirtd").is_enabled, "enable it: systemctl enable libvirtd"
    pid = host.check_output("systemctl show --property=MainPID --value libvirtd")
    arguments = host.check_output("tr '\\0' ' ' <%s", f"/proc/{pid}/cmdline")
    assert not re.search(r" (--timeout|-t)[ =]*[1-9]", arguments), (
        f"libvirtd ends when it is idle ({arguments.strip()}): run the stage opennebula again"
    )


def test_virsh(host: Host) -> None:
    """libvirt answers oneadmin, as OpenNebula's probes and drivers need it"""
    # The probes connect read-only, which uses a different socket.
    for options in ("--readonly --connect", "--connect"):
        command = f"virsh {options} qemu:///system version"
        result = host.run(f"cd / && runuser -u oneadmin -- {command}")
        assert result.rc == 0, f"{command} fails for oneadmin: {' '.join(result.stderr.split())}"


def test_modular_daemons(host: Host) -> None:
    """libvirt's modular daemons, which would stop libvirtd, are masked"""
    unit_files = host.run("systemctl list-unit-files --no-legend --no-pager 'virt*d*'").stdout
    unmasked = re.findall(rf"(?m)^({MODULAR_DAEMONS}\S*)\s+(?!masked)\S", unit_files)
    assert not unmasked, f"not masked: {', '.join(unmasked)}; run the stage opennebula again"


def test_machines_run_as_oneadmin(host: Host, variables: Mapping[str, Any]) -> None:
    """Virtual machines run as oneadmin and migrate through known ports"""
    ports = variables["opennebula_node_migration_ports"]
    text = host.file("/etc/libvirt/qemu.conf").content_string
    for line in (
        'user = "oneadmin"',
        'group = "oneadmin"',
        "dynamic_ownership = 0",
        f"migration_port_min = {ports['first']}",
        f"migration_port_max = {ports['last']}",
    ):
        assert f"\n{line}\n" in f"\n{text}\n", f"/etc/libvirt/qemu.conf lacks: {line}"


def test_oneadmin(host: Host, variables: Mapping[str, Any]) -> None:
    """oneadmin can use libvirt, and accepts the ssh keys of the front-ends"""
    user = host.user("oneadmin")
    assert user.exists, "the user oneadmin does not exist: run the stage opennebula"
    assert {"libvirt", "kvm"} <= set(user.groups), "oneadmin is not in the groups libvirt and kvm"
    frontends = variables["opennebula_node_frontends"]
    if not frontends:
        return
    keys_file = host.file(f"{ONEADMIN_HOME}/.ssh/authorized_keys")
    assert (keys_file.user, keys_file.mode) == ("oneadmin", 0o600)
    key_count = sum(
        1 for line in keys_file.content_string.splitlines() if line[:4] in ("ssh-", "ecds")
    )
    assert key_count >= len(frontends), f"{key_count} keys for {len(frontends)} front-ends"


def test_datastore_folders(host: Host, variables: Mapping[str, Any]) -> None:
    """oneadmin can write to its home and to the folders of the datastores"""
    script = 'for folder; do test -d "$folder" -a -w "$folder" || echo "$folder"; done'
    folders = shlex.join([ONEADMIN_HOME, *variables["opennebula_node_datastore_folders"]])
    unwritable = host.check_output("runuser -u oneadmin -- sh -c %s sh " + folders, script).split()
    assert not unwritable, (
        f"oneadmin cannot write to {', '.join(unwritable)}: run the stage opennebula"
    )


def test_datastore_volume(
    host: Host, variables: Mapping[str, Any], warn: Callable[[str], None]
) -> None:
    """The datastores are on the volume that is meant for them"""
    volume = variables["opennebula_node_datastore_volume"]
    if not volume:
        pytest.skip("no volume for datastores is mounted outside their folder")
    folder = variables["opennebula_node_datastore_folders"][0]
    mounts = host.run("stat --format=%%m -- %s/. %s/*/.", folder, folder).stdout.split()
    if volume not in mounts:
        warn(
            f"{folder} is not on the volume at {volume}"
            " (see docs/reference/opennebula.md, A volume that is mounted elsewhere)"
        )


def test_selinux(host: Host, variables: Mapping[str, Any]) -> None:
    """SELinux lets virtual machines use the datastores"""
    if host.run("selinuxenabled").rc != 0:
        pytest.skip("SELinux is off")
    for folder in variables["opennebula_node_datastore_folders"]:
        label = host.check_output("stat --dereference --format=%%C %s", folder)
        assert re.search(":(s?virt_image_t|nfs_t):", label), (
            f"{folder} has the label {label}, not virt_image_t: run the stage opennebula again"
        )
    gfs2_options = host.run("findmnt --noheadings --output OPTIONS --types gfs2").stdout
    assert all("context=" in line for line in gfs2_options.splitlines()), (
        "GFS2 is mounted without one SELinux context, so a VM loses its disks in a live migration:"
        " see docs/guides/repair-the-san.md, Change GFS2's options or dlm's protocol"
    )
    if variables["opennebula_node_nfs"] or host.run("findmnt --list --types nfs,nfs4").rc == 0:
        assert host.check_output("getsebool virt_use_nfs").endswith(" on"), (
            "virt_use_nfs is off, and the node uses NFS: run the stage opennebula again"
        )


def test_host_keys_are_known(host: Host, variables: Mapping[str, Any]) -> None:
    """The ssh host keys of all front-ends and hypervisors are known"""
    known_hosts = (
        host.run("cut -d ' ' -f 1 /etc/ssh/ssh_known_hosts").stdout.replace(",", " ").split()
    )
    missing = [
        peer
        for peer in variables["opennebula_node_peers"]
        # The admin may have hashed the names.
        if peer not in known_hosts
        and host.run("ssh-keygen -F %s -f /etc/ssh/ssh_known_hosts", peer).rc
    ]
    if missing:
        message = f"unknown: {', '.join(missing)}; run the stage opennebula again"
        raise CheckError(message, nodes=missing)


def test_large_pages(host: Host, variables: Mapping[str, Any]) -> None:
    """The configured number of huge pages is reserved"""
    sizes = {"2M": "2048kB", "1G": "1048576kB"}
    for pages in variables["opennebula_node_hugepages"]:
        file = f"/sys/kernel/mm/hugepages/hugepages-{sizes[pages['size']]}/nr_hugepages"
        reserved = int(host.file(file).content_string)
        assert reserved >= pages["count"], (
            f"{reserved} pages of {pages['size']}, not {pages['count']}"
        )


def test_virtual_functions(host: Host, variables: Mapping[str, Any]) -> None:
    """NICs have their configured number of virtual functions"""
    for nic in variables["opennebula_node_virtual_functions"]:
        file = f"/sys/class/net/{nic['device']}/device/sriov_numvfs"
        vf_count = int(host.file(file).content_string)
        assert vf_count == nic["count"], (
            f"{nic['device']}: {vf_count} functions, not {nic['count']}"
        )
