"""Which disks a VM would lack on another host after its own host has failed."""

from __future__ import annotations

import pytest

from b2ct.shared.node.storage_drivers import disks_left_behind, moves_without_host
from b2ct.shared.node.user_text import read_xml
from b2ct.shared.node.vms import Vm


def vm_with_disk(system: str, **disk: str) -> Vm:
    """Return a VM with disk 2, whose system datastore has the given transfer driver."""
    attributes = "".join(f"<{key}>{value}</{key}>" for key, value in disk.items())
    text = (
        f"<VM><TEMPLATE><DISK><DISK_ID>2</DISK_ID>{attributes}</DISK></TEMPLATE>"
        f"<HISTORY_RECORDS><HISTORY><TM_MAD>{system}</TM_MAD></HISTORY></HISTORY_RECORDS></VM>"
    )
    return Vm(read_xml(text))


@pytest.mark.parametrize(
    ("system_driver", "disk"),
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
def test_disk_in_a_host_local_system_datastore_is_left_behind(system_driver, disk):
    """The VM's only disk (ID 2) is in a folder on its host, so another host would lack it."""
    vm = vm_with_disk(system_driver, **disk)
    assert disks_left_behind(vm) == ["2"]


@pytest.mark.parametrize(
    "system_driver", ["ceph", "lvm", "fs_lvm", "fs_lvm_ssh", "shared", "qcow2"]
)
def test_native_and_swap_disks_of_a_shared_driver_are_not_left_behind(system_driver):
    assert disks_left_behind(vm_with_disk(system_driver, TM_MAD=system_driver)) == []
    assert disks_left_behind(vm_with_disk(system_driver, TYPE="swap")) == []


def test_local_image_on_a_shared_system_datastore_is_not_left_behind():
    assert disks_left_behind(vm_with_disk("qcow2", TM_MAD="local")) == []


def test_vm_moves_without_its_host_only_with_file_disks_on_shared_storage():
    """A powered-off VM can migrate from a dead host, unless it uses LVM or Ceph.

    The first argument is the transfer driver of the system datastore, and ``TM_MAD`` that of the
    disk.
    """
    assert moves_without_host(vm_with_disk("qcow2", TM_MAD="local"))
    assert not moves_without_host(vm_with_disk("qcow2", TM_MAD="lvm"))
    assert not moves_without_host(vm_with_disk("ceph", TM_MAD="ceph"))
