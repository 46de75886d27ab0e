"""Runs under the Python beside blivet: storage layouts in, what blivet plans of them out, as JSON.

blivet's own code places the partitions, sizes the volumes and refuses what does not fit, as in the
installer. Anaconda's part, from kickstart commands to calls of blivet, is written here for the
commands that b2ct uses. Disks are sparse files; nothing is written to them, no program is run, and
no device of this machine is looked at.
"""

import json
import os
import sys
from pathlib import Path

import blivet
import blivet.udev
from blivet.devicelibs.lvm import LVM_PE_SIZE
from blivet.devices import DiskFile, LVMVolumeGroupDevice, MultipathDevice
from blivet.errors import StorageError
from blivet.formats import fslib, get_format
from blivet.formats.disklabel import DiskLabel
from blivet.partitioning import do_partitioning, grow_lvm
from blivet.size import Size
from blivet.static_data import lvs_info, pvs_info
from blivet.tasks import availability

# The installer has mkfs and all that; planning only asks whether they are there.
availability.ExternalResource.availability_errors = property(lambda self: [])
# No device appears, so there is no event of one to wait for.
blivet.udev.settle = lambda *args, **options: None
# What the installer's kernel can mount; this machine's may differ.
fslib.kernel_filesystems[:] = ["ext4", "vfat", "xfs"]
# Volumes of the machine that runs the tests.
type(lvs_info).cache = type(pvs_info).cache = property(lambda self: {})


class MultipathFile(MultipathDevice):
    """A file in place of the device that multipath makes of the paths of a disk."""

    # The device mapper is not asked.
    status = True

    def __init__(self, path, **rest):
        self._dev_dir, name = os.path.split(path)
        super().__init__(name, **rest)


def mib(number):
    return Size(f"{number} MiB")


def plan(layout):
    """Plan one layout on the disk as it is, and ``again`` on the disk as the first plan leaves it.

    blivet raises what the installer would stop with.
    """
    blivet.arch.is_efi = lambda: layout["efi"]
    storage = blivet.Blivet()
    storage.devicetree.exclusive_disks = list(layout["only_use"])
    for disk in layout["disks"]:
        add_disk(storage, disk)
    storage.devicetree._hide_ignored_disks()
    disks = [storage.devicetree.get_device_by_name(name) for name in layout["only_use"]]
    # libparted takes the sector size of a file from here, once for each file.
    os.environ["PARTED_SECTOR_SIZE"] = str(
        next(found["sector"] for found in layout["disks"] if found["path"] == disks[0].path)
    )
    DiskLabel._default_label_type = layout["label"] or None
    clear(storage, disks)
    planned = partition(storage, disks[0], layout)
    pretend_installed(storage)
    clear(storage, disks)
    return planned | {"again": partition(storage, disks[0], layout)}


def pretend_installed(storage):
    """Take what is planned for what is there, as after an installation."""
    for device in storage.devices:
        device.exists = device.format.exists = True
    storage.devicetree.actions._actions.clear()


def clear(storage, disks):
    """``clearpart --all --initlabel``."""
    for part in storage.partitions:
        storage.recursive_remove(part)
    for disk in disks:
        storage.recursive_remove(disk)
        storage.initialize_disk(disk)


def partition(storage, disk, layout):
    """Plan partitions and volumes on a disk with an empty partition table."""
    if layout["reqpart"]:
        add_boot_loader_partition(storage, disk, layout)
    for command in layout["part"]:
        add_partition(storage, command)
    do_partitioning(storage, boot_disk=disk)
    physical = {getattr(part, "req_name", None): part for part in storage.partitions}
    for command in layout["raid"]:
        physical[command["mountpoint"]] = add_array(storage, command, physical)
    for command in layout["volgroup"]:
        add_group(storage, command, physical)
    for command in layout["logvol"]:
        add_volume(storage, command)
    grow_lvm(storage)
    check_sizes(storage)
    return described(storage, disk)


def add_disk(storage, found):
    """Add a disk that is blank, or holds a volume group."""
    size = Size(Path(found["path"]).stat().st_size)
    if found["members"]:
        members = []
        for path in found["members"]:
            member = get_format("multipath_member", device=path, exists=True)
            members.append(DiskFile(path, fmt=member, size=size, exists=True))
            storage.devicetree._add_device(members[-1])
        disk = MultipathFile(found["path"], parents=members, size=size)
    else:
        disk = DiskFile(found["path"], size=size, exists=True)
    storage.devicetree._add_device(disk)
    storage.devicetree._update_exclusive_disks(disk)
    if not found["group"]:
        return
    disk.format = get_format("lvmpv", device=disk.path, exists=True)
    group = LVMVolumeGroupDevice(
        found["group"], parents=[disk], size=size, pe_size=LVM_PE_SIZE, exists=True
    )
    storage.devicetree._add_device(group)


def add_boot_loader_partition(storage, disk, layout):
    """``reqpart``: what the firmware wants on a disk with this partition table."""
    if layout["efi"]:
        request = {
            "fmt_type": "efi",
            "mountpoint": "/boot/efi",
            "size": mib(layout["least_efi_mib"]),
            "maxsize": mib(600),
            "grow": True,
        }
    elif disk.format.label_type == "gpt":
        request = {"fmt_type": "biosboot", "size": mib(1)}
    else:
        return
    storage.create_device(storage.new_partition(parents=[disk], **request))


def add_partition(storage, command):
    disk = storage.devicetree.resolve_device(command["disk"])
    if disk is None or not disk.partitioned:
        raise StorageError(f"disk {command['disk']} does not exist or is not partitioned")
    request = {"size": mib(command["size"]), "grow": command["grow"], "parents": [disk]}
    if command["mountpoint"].startswith(("pv.", "raid.")):
        request["name"] = command["mountpoint"]
    storage.create_device(storage.new_partition(fmt=file_system(command), **request))


def add_array(storage, command, physical):
    members = [physical[name] for name in command["members"]]
    array = storage.new_mdarray(
        name=command["device"],
        level=command["level"],
        parents=members,
        member_devices=len(members),
        total_devices=len(members),
        fmt=file_system(command),
    )
    storage.create_device(array)
    # This is where blivet chooses the version of the metadata.
    array.pre_commit_fixup()
    return array


def add_group(storage, command, physical):
    parents = [physical[name] for name in command["physvols"]]
    group = storage.new_vg(name=command["vgname"], parents=parents, pe_size=LVM_PE_SIZE)
    storage.create_device(group)
    group.reserved_space = mib(command["reserved_space"] or 0)


def add_volume(storage, command):
    group = storage.devicetree.get_device_by_name(command["vgname"])
    volume = storage.new_lv(
        name=command["name"],
        parents=[group],
        size=mib(command["size"]),
        grow=command["grow"],
        fmt=file_system(command),
    )
    storage.create_device(volume)


def file_system(command):
    special = {"swap": "swap", "biosboot": "biosboot", "pv": "lvmpv", "raid": "mdmember"}
    if kind := special.get(command["mountpoint"].partition(".")[0]):
        return get_format(kind)
    made = get_format(
        command["fstype"], mountpoint=command["mountpoint"], mountopts=command.get("fsopts", "")
    )
    if not made.type:
        raise StorageError(f"the file system {command['fstype']} is not supported")
    return made


def check_sizes(storage):
    """Every file system must be able to be as large as its device."""
    for device in storage.devices:
        if device.format.type and device.check_size():
            raise StorageError(
                f"{device.name} has {device.size}; {device.format.type} takes"
                f" {device.format.min_size} to {device.format.max_size}"
            )


def described(storage, disk):
    return {
        "label": disk.format.label_type,
        "sector": int(disk.format.sector_size),
        "partitions": [a_device(device, device.name) for device in storage.partitions],
        "volumes": [a_device(device, device.lvname) for device in storage.lvs],
        "arrays": [
            a_device(array, array.name)
            | {"level": array.level.name, "metadata": array.metadata_version}
            for array in storage.mdarrays
        ],
        "groups": {group.name: int(group.size) for group in storage.vgs},
        "group_bytes": sum(int(group.size) for group in storage.vgs),
        "extent_bytes": int(LVM_PE_SIZE),
    }


def a_device(device, name):
    return {
        "name": name,
        "bytes": int(device.size),
        "file_system": device.format.type,
        "mount": getattr(device.format, "mountpoint", None),
        "options": getattr(device.format, "mountopts", None),
        "disks": sorted(disk.name for disk in device.disks),
    }


def answer(layout):
    try:
        return plan(layout)
    except (StorageError, ValueError) as error:
        return {"refusal": f"{type(error).__name__}: {error}"}


if __name__ == "__main__":
    json.dump([answer(layout) for layout in json.load(sys.stdin)], sys.stdout)
