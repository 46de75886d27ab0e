"""What OpenNebula's transfer drivers need, and which disks they cannot migrate or relaunch.

The facts are from the scripts in OpenNebula's src/tm_mad, of the releases 6.10 to 7.4.
"""

import fcntl
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from xml.etree.ElementTree import Element

from .user_text import text_of
from .vms import Vm

#: Drivers that expect the same folder on all hosts of a datastore, and never move a VM's files.
SHARED_FS_DRIVERS = ("shared", "qcow2")
#: Drivers that link or copy within one file system, where the others use ssh.
NEED_SHARED_FS_DRIVERS = (*SHARED_FS_DRIVERS, "fs_lvm")
#: Drivers that keep images outside any file system, and take none from a file-based datastore.
BLOCK_ONLY_DRIVERS = ("ceph", "lvm")
#: Drivers that keep each disk in a logical volume of a shared volume group.
LVM_DRIVERS = ("fs_lvm", "fs_lvm_ssh", "lvm")
#: Drivers that read their images from files in the image datastore's folder.
IMAGES_AS_FILES = ("local", "ssh", *NEED_SHARED_FS_DRIVERS, "fs_lvm_ssh")
#: A live migration deletes the VM's folder on one of the two hosts if any disk has such a driver.
DISK_CLEARS_FOLDER = ("local", "ssh", "fs_lvm_ssh", "lvm")
#: The same happens if the system datastore has such a driver.
SYSTEM_CLEARS_FOLDER = (*DISK_CLEARS_FOLDER, "ceph")
#: Drivers whose disks are files or links in the VM's folder, which is lost in a move from a dead
#: host. Ceph's disks need no link, and the mv scripts of lvm and fs_lvm_ssh recreate theirs.
_DISK_IN_FOLDER = ("local", "ssh", "dev", *NEED_SHARED_FS_DRIVERS)
LOCK_FOLDER = Path("/var/lock/one")
#: The start of storage_step's error message, which oned stores as the VM's error.
LIVE_MIGRATION_REFUSED = "live migration is refused"


@contextmanager
def locked_group(group: str) -> "Iterator[None]":
    """Hold the front-end's lock files, the only protection of a volume group's metadata.

    These are the locks of fs_lvm (tm_mad/fs_lvm/clone) and of lvm (datastore_mad/remotes/lvm.rb).
    """
    with ExitStack() as open_locks:
        for name in (f"tm-fs_lvm-{group.rpartition('-')[2]}.lock", f"tm-onelvm-{group}.lock"):
            fcntl.flock(open_locks.enter_context((LOCK_FOLDER / name).open("a")), fcntl.LOCK_EX)
        yield


def stays_compressed(ds_mad: "str | None", path: str) -> bool:
    """Return whether a driver would store a compressed file as if it were a raw disk."""
    name = path.partition("?")[0].lower()
    # Ceph's own backups have this form.
    is_backup = ds_mad == "ceph" and name.endswith(".tar.gz")
    return ds_mad in BLOCK_ONLY_DRIVERS and name.endswith((".xz", ".bz2", ".gz")) and not is_backup


def system_requirement(drivers: "list[str]") -> str:
    """Return the ``SCHED_DS_REQUIREMENTS`` that allow only some transfer drivers."""
    return " | ".join(f'TM_MAD = "{driver}"' for driver in drivers)


def system_driver(vm: Vm) -> str:
    """Return the transfer driver of a VM's system datastore."""
    return text_of(vm.last, "TM_MAD")


def is_thin(disk: Element) -> bool:
    """Return whether a disk is a thin logical volume."""
    enabled = text_of(disk, "LVM_THIN_ENABLE").lower() == "yes"
    return enabled or text_of(disk, "TM_MAD") == "lvm"


def has_thin_volumes(vm: Vm) -> bool:
    """Return whether a VM uses a thin pool, which only one host may have active."""
    return system_driver(vm) == "lvm" or any(map(is_thin, vm.element.findall("TEMPLATE/DISK")))


def folder_clearing_drivers(vm: Vm) -> "list[str]":
    """Return the drivers of a VM that delete its folder on one host during a live migration."""
    drivers = {text_of(disk, "TM_MAD") for disk in vm.element.findall("TEMPLATE/DISK")}
    clearing = drivers.intersection(DISK_CLEARS_FOLDER)
    if system_driver(vm) in SYSTEM_CLEARS_FOLDER:
        clearing.add(system_driver(vm))
    return sorted(clearing)


def disks_left_behind(vm: Vm) -> "list[str]":
    """Return the IDs of the disks that a VM would lack if it were relaunched on another host.

    Their data, or the link to it, is in a folder that only the VM's host has. The ``SHARED`` of a
    Ceph or LVM system datastore says nothing about that folder. Boot files from a datastore are
    there, too, and are listed as ``kernel`` and ``initrd``.
    """
    system_tm_mad = system_driver(vm)
    if system_tm_mad in NEED_SHARED_FS_DRIVERS:
        return []
    disks = vm.element.findall("TEMPLATE/DISK")
    disk_ids = [text_of(disk, "DISK_ID") for disk in disks if _is_in_folder(disk, system_tm_mad)]
    boot_files = [
        name for name in ("KERNEL", "INITRD") if text_of(vm.element, f"TEMPLATE/OS/{name}_DS")
    ]
    return disk_ids + [name.lower() for name in boot_files]


def _is_in_folder(disk: Element, system_tm_mad: str) -> bool:
    """Return whether a disk's data, or the link to it, is in the VM's folder."""
    is_volatile = text_of(disk, "TYPE").lower() in ("fs", "swap")
    driver = system_tm_mad if is_volatile else text_of(disk, "TM_MAD")
    is_copied_to_host = driver == "ceph" and text_of(disk, "TM_MAD_SYSTEM").lower() == "ssh"
    return driver in _DISK_IN_FOLDER or is_copied_to_host


def moves_without_host(vm: Vm) -> bool:
    """Return whether a powered-off or suspended VM can be migrated while its host is down."""
    drivers = {text_of(disk, "TM_MAD") for disk in vm.element.findall("TEMPLATE/DISK")}
    return system_driver(vm) in SHARED_FS_DRIVERS and drivers.isdisjoint(LVM_DRIVERS)


def ceph_mismatch(vm: Vm) -> str:
    """Describe a mix of Ceph and file storage that prevents live migration; "" if none."""
    disks = vm.element.findall("TEMPLATE/DISK")
    # The VM's folder is copied only once, while the VM runs.
    if system_driver(vm) == "ceph" and any(map(_needs_block_copy, disks)):
        return "a file disk on a Ceph system datastore"
    # vmm/kvm/migrate treats each of the VM's disks as a file.
    if system_driver(vm) == "local" and any(text_of(disk, "TM_MAD") == "ceph" for disk in disks):
        return "a Ceph disk on a local system datastore"
    return ""


def _needs_block_copy(disk: Element) -> bool:
    """Return whether a live migration must copy a disk's data to the target host."""
    if text_of(disk, "TM_MAD") in SHARED_FS_DRIVERS:
        return text_of(disk, "CLONE") == "YES" and text_of(disk, "READONLY") != "YES"
    return text_of(disk, "TM_MAD") in DISK_CLEARS_FOLDER


def live_migration_risk(vm: Vm, *, is_shared: bool = False) -> str:
    """Return why a live migration would damage a VM's disks, or an empty string.

    :param is_shared: the hosts are known to share the VM's folder.
    """
    if has_thin_volumes(vm):
        return "thin LVM volumes"
    mismatch = ceph_mismatch(vm)
    if mismatch:
        return mismatch
    clearing = folder_clearing_drivers(vm)
    if clearing and system_driver(vm) in SHARED_FS_DRIVERS:
        return f"a disk with the driver {clearing[0]} on a shared file system"
    # For other datastores, the VM's XML does not show whether the hosts share the folder. Rely on
    # the caller, or on an earlier refusal by storage_step.
    if clearing and (is_shared or LIVE_MIGRATION_REFUSED in vm.attribute("ERROR")):
        return f"the driver {clearing[0]} on a shared file system"
    return ""
