"""Read storage layouts as JSON, and print blivet's plan for each. Runs in blivet's environment.

blivet's own code places the partitions, sizes the volumes and refuses layouts that do not fit, as
in the installer. Anaconda's translation of kickstart commands into blivet calls is reimplemented
here for the commands that b2ct uses. Disks are sparse files. Nothing is written to them, no program
is run, and no device of this host is read.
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

# The installer has mkfs and the other tools; planning only checks that they are available.
availability.ExternalResource.availability_errors = property(lambda self: [])
# No device is created, so there are no udev events to wait for.
blivet.udev.settle = lambda *args, **options: None
# The file systems that the installer's kernel can mount; this host's may differ.
fslib.kernel_filesystems[:] = ["ext4", "vfat", "xfs"]
# Hide the LVM volumes of the host that runs the tests.
type(lvs_info).cache = type(pvs_info).cache = property(lambda self: {})


class MultipathFile(MultipathDevice):
    """A file that represents a multipath device."""

    # Report the device as active without querying the device mapper.
    status = True

    def __init__(self, path, **options):
        self._dev_dir, name = os.path.split(path)
        super().__init__(name, **options)


def mib(size_mib):
    return Size(f"{size_mib} MiB")


def plan(layout):
    """Return blivet's plan of partitions and volumes for a layout.

    The key ``again`` has the plan for a reinstallation, on the disks as the first plan leaves them.
    If the layout is impossible, blivet raises the error with which the installer would stop.
    """
    blivet.arch.is_efi = lambda: layout["efi"]
    storage = blivet.Blivet()
    storage.devicetree.exclusive_disks = list(layout["only_use"])
    for disk in layout["disks"]:
        add_disk(storage, disk)
    storage.devicetree._hide_ignored_disks()
    disks = [storage.devicetree.get_device_by_name(name) for name in layout["only_use"]]
    # libparted reads a file's sector size from this variable, once per file.
    os.environ["PARTED_SECTOR_SIZE"] = str(
        next(
            disk_spec["sector"]
            for disk_spec in layout["disks"]
            if disk_spec["path"] == disks[0].path
        )
    )
    DiskLabel._default_label_type = layout["label"] or None
    clear_disks(storage, disks)
    planned = plan_partitions(storage, disks[0], layout)
    pretend_installed(storage)
    clear_disks(storage, disks)
    return planned | {"again": plan_partitions(storage, disks[0], layout)}


def pretend_installed(storage):
    """Mark all planned devices as existing, as after an installation."""
    for device in storage.devices:
        device.exists = device.format.exists = True
    storage.devicetree.actions._actions.clear()


def clear_disks(storage, disks):
    """Do what ``clearpart --all --initlabel`` does: remove everything, and relabel the disks."""
    for part in storage.partitions:
        storage.recursive_remove(part)
    for disk in disks:
        storage.recursive_remove(disk)
        storage.initialize_disk(disk)


def plan_partitions(storage, disk, layout):
    """Plan all of a layout's partitions, arrays and volumes; return the plan as JSON data.

    The disks must have empty partition tables. ``disk`` is the boot disk.
    """
    if layout["reqpart"]:
        add_boot_loader_partition(storage, disk, layout)
    for command in layout["part"]:
        add_partition(storage, command)
    do_partitioning(storage, boot_disk=disk)
    devices_by_name = {getattr(part, "req_name", None): part for part in storage.partitions}
    for command in layout["raid"]:
        devices_by_name[command["mountpoint"]] = add_array(storage, command, devices_by_name)
    for command in layout["volgroup"]:
        add_volume_group(storage, command, devices_by_name)
    for command in layout["logvol"]:
        add_volume(storage, command)
    grow_lvm(storage)
    check_sizes(storage)
    return describe_plan(storage, disk)


def add_disk(storage, disk_spec):
    """Add a disk file to blivet's device tree.

    With ``members``, it is a multipath device over those paths. With ``group``, it already holds a
    volume group of that name; otherwise it is blank.
    """
    size = Size(Path(disk_spec["path"]).stat().st_size)
    if disk_spec["members"]:
        members = []
        for path in disk_spec["members"]:
            member = get_format("multipath_member", device=path, exists=True)
            members.append(DiskFile(path, fmt=member, size=size, exists=True))
            storage.devicetree._add_device(members[-1])
        disk = MultipathFile(disk_spec["path"], parents=members, size=size)
    else:
        disk = DiskFile(disk_spec["path"], size=size, exists=True)
    storage.devicetree._add_device(disk)
    storage.devicetree._update_exclusive_disks(disk)
    if not disk_spec["group"]:
        return
    disk.format = get_format("lvmpv", device=disk.path, exists=True)
    group = LVMVolumeGroupDevice(
        disk_spec["group"], parents=[disk], size=size, pe_size=LVM_PE_SIZE, exists=True
    )
    storage.devicetree._add_device(group)


def add_boot_loader_partition(storage, disk, layout):
    """Do what ``reqpart`` does: add the EFI or BIOS boot partition that the firmware needs."""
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
    """Plan the partition of a ``part`` command."""
    disk = storage.devicetree.resolve_device(command["disk"])
    if disk is None or not disk.partitioned:
        raise StorageError(f"disk {command['disk']} does not exist or is not partitioned")
    request = {"size": mib(command["size"]), "grow": command["grow"], "parents": [disk]}
    if command["mountpoint"].startswith(("pv.", "raid.")):
        request["name"] = command["mountpoint"]
    storage.create_device(storage.new_partition(fmt=format_for(command), **request))


def add_array(storage, command, devices_by_name):
    """Plan the software RAID of a ``raid`` command, and return it."""
    members = [devices_by_name[name] for name in command["members"]]
    array = storage.new_mdarray(
        name=command["device"],
        level=command["level"],
        parents=members,
        member_devices=len(members),
        total_devices=len(members),
        fmt=format_for(command),
    )
    storage.create_device(array)
    # blivet chooses the metadata version in this call.
    array.pre_commit_fixup()
    return array


def add_volume_group(storage, command, devices_by_name):
    """Plan the volume group of a ``volgroup`` command."""
    parents = [devices_by_name[name] for name in command["physvols"]]
    group = storage.new_vg(name=command["vgname"], parents=parents, pe_size=LVM_PE_SIZE)
    storage.create_device(group)
    group.reserved_space = mib(command["reserved_space"] or 0)


def add_volume(storage, command):
    """Plan the logical volume of a ``logvol`` command."""
    group = storage.devicetree.get_device_by_name(command["vgname"])
    volume = storage.new_lv(
        name=command["name"],
        parents=[group],
        size=mib(command["size"]),
        grow=command["grow"],
        fmt=format_for(command),
    )
    storage.create_device(volume)


def format_for(command):
    """Return the blivet format that a ``part``, ``raid`` or ``logvol`` command asks for.

    In a kickstart, the mount point ``pv.NAME`` means an LVM physical volume, and ``raid.NAME`` a
    RAID member.
    """
    special_formats = {"swap": "swap", "biosboot": "biosboot", "pv": "lvmpv", "raid": "mdmember"}
    if kind := special_formats.get(command["mountpoint"].partition(".")[0]):
        return get_format(kind)
    file_system = get_format(
        command["fstype"], mountpoint=command["mountpoint"], mountopts=command.get("fsopts", "")
    )
    if not file_system.type:
        raise StorageError(f"the file system {command['fstype']} is not supported")
    return file_system


def check_sizes(storage):
    """Raise StorageError if a device is too small or too large for its file system."""
    for device in storage.devices:
        if device.format.type and device.check_size():
            raise StorageError(
                f"{device.name} has {device.size}; {device.format.type} takes"
                f" {device.format.min_size} to {device.format.max_size}"
            )


def describe_plan(storage, disk):
    """Return the planned disk label, partitions, volumes and arrays as JSON data."""
    return {
        "label": disk.format.label_type,
        "sector": int(disk.format.sector_size),
        "partitions": [describe_device(device, device.name) for device in storage.partitions],
        "volumes": [describe_device(device, device.lvname) for device in storage.lvs],
        "arrays": [
            describe_device(array, array.name)
            | {"level": array.level.name, "metadata": array.metadata_version}
            for array in storage.mdarrays
        ],
        "groups": {group.name: int(group.size) for group in storage.vgs},
        "group_bytes": sum(int(group.size) for group in storage.vgs),
        "extent_bytes": int(LVM_PE_SIZE),
    }


def describe_device(device, name):
    return {
        "name": name,
        "bytes": int(device.size),
        "file_system": device.format.type,
        "mount": getattr(device.format, "mountpoint", None),
        "options": getattr(device.format, "mountopts", None),
        "disks": sorted(disk.name for disk in device.disks),
    }


def plan_or_refusal(layout):
    """Return a layout's plan, or blivet's error text under the key ``refusal``."""
    try:
        return plan(layout)
    except (StorageError, ValueError) as error:
        return {"refusal": f"{type(error).__name__}: {error}"}


if __name__ == "__main__":
    json.dump([plan_or_refusal(layout) for layout in json.load(sys.stdin)], sys.stdout)
