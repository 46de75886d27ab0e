"""Which disks a VM would lack on another host, if its own is dead."""

from __future__ import annotations

import pytest

from b2ct.node.storage_drivers import disks_left_behind, moves_without_host
from b2ct.node.user_text import read_xml
from b2ct.node.vms import Vm


def vm_with(system: str, **disk: str) -> Vm:
    attributes = "".join(f"<{key}>{value}</{key}>" for key, value in disk.items())
    text = (
        f"<VM><TEMPLATE><DISK><DISK_ID>2</DISK_ID>{attributes}</DISK></TEMPLATE>"
        f"<HISTORY_RECORDS><HISTORY><TM_MAD>{system}</TM_MAD></HISTORY></HISTORY_RECORDS></VM>"
    )
    return Vm(read_xml(text))


@pytest.mark.parametrize(
    ("system", "disk"),
    [
        ("local", {"TM_MAD": "local"}),
        ("local", {"TYPE": "fs"}),
        ("ceph", {"TM_MAD": "local"}),
        ("ceph", {"TM_MAD": "qcow2", "CLONE": "YES"}),
        ("ceph", {"TM_MAD": "shared", "CLONE": "NO"}),
        ("lvm", {"TM_MAD": "ssh"}),
        ("fs_lvm_ssh", {"TM_MAD": "local", "TYPE": "CDROM"}),
        ("ssh", {"TM_MAD": "ceph", "TM_MAD_SYSTEM": "ssh"}),
    ],
)
def test_a_file_or_link_in_the_folder_of_one_host_stays_there(system, disk):
    vm = vm_with(system, **disk)
    assert disks_left_behind(vm) == ["2"]
    assert disks_left_behind(vm, is_shared=True) == []


@pytest.mark.parametrize("system", ["ceph", "lvm", "fs_lvm", "fs_lvm_ssh", "shared", "qcow2"])
def test_the_own_disks_of_a_shared_driver_follow(system):
    assert disks_left_behind(vm_with(system, TM_MAD=system)) == []
    assert disks_left_behind(vm_with(system, TYPE="swap")) == []


def test_a_shared_folder_has_the_disks_of_any_driver():
    assert disks_left_behind(vm_with("qcow2", TM_MAD="local")) == []


def test_only_a_shared_folder_without_volumes_moves_without_its_host():
    assert moves_without_host(vm_with("qcow2", TM_MAD="local"))
    assert not moves_without_host(vm_with("qcow2", TM_MAD="lvm"))
    assert not moves_without_host(vm_with("ceph", TM_MAD="ceph"))
