"""Build the kickstart's storage commands: partitions, RAID arrays, volume groups and volumes.

The installer does not create the DRBD backing volumes, because ``logvol`` cannot make a volume
without a file system: it leaves space for them in the volume group (``--reserved-space``), and
%post creates them with lvcreate.

``@{disk}`` is a placeholder for the disk that %pre chose. Lines that begin with ``@efi `` or
``@bios `` are kept only on servers with that firmware. With several disks, ``@{disk:GROUP-1}`` and
so on are the members of a group, and ``@{disk:erased}`` lists all disks that are erased. A group
that keeps its volumes is created if its disks are blank (``@new:GROUP ``), and otherwise only
mounted (``@old:GROUP ``).
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from b2ct.errors import B2ctError
from b2ct.model import Volume, VolumeGroup, VolumePurpose
from b2ct.render.el.facts import ReleaseFacts
from b2ct.render.parts import MIN_REST_MIB, OVERHEAD_MIB, size_mib, volumes_mib, whole_extents
from b2ct.render.quoting import kickstart_quote

#: blivet estimates an array's size before it exists, and may be off by some MiB per member.
_ESTIMATE_ERROR_MIB = 16


@dataclass(frozen=True)
class BootLoader:
    """Options of the installed boot loader.

    ``append`` is added to the kernel command line. ``password_hash`` (GRUB's PBKDF2) protects the
    menu against editing, not against booting. GRUB 1 of EL 6 does not support such a hash.
    """

    append: str
    password_hash: str | None


@dataclass(frozen=True)
class RawVolume:
    """A volume that %post creates without a file system; ``mib`` 0 takes the remaining space."""

    name: str
    mib: int


def needed_mib(facts: ReleaseFacts, volumes: Mapping[str, Volume]) -> int:
    """Return the smallest size of a disk, in MiB, for ``volumes``."""
    return volumes_mib(volumes) + facts.boot_mib + facts.efi_mib + OVERHEAD_MIB


def raw_volumes(volumes: Mapping[str, Volume]) -> tuple[RawVolume, ...]:
    """Return the DRBD backing volumes; one that takes the remaining space is last."""
    raw = [
        RawVolume(name, size_mib(volume))
        for name, volume in volumes.items()
        if volume.purpose is VolumePurpose.DRBD
    ]
    return tuple(sorted(raw, key=lambda volume: volume.mib == 0))


def storage_lines(
    facts: ReleaseFacts, groups: Sequence[VolumeGroup], boot_loader: BootLoader
) -> tuple[str, ...]:
    """Return the kickstart commands for the disks, the volumes and the boot loader.

    The first group is the system's. %pre fills the ``@{disk…}`` placeholders. It keeps lines that
    start with ``@efi`` or ``@bios`` only on that firmware, and ``@new:GROUP`` only if that group,
    which keeps its data, does not exist yet.
    """
    system_group, *other_groups = groups
    if not any(volume.mount == "/" for volume in system_group.volumes.values()):
        raise B2ctError("no volume is mounted on /", "give one volume `mount: /`")
    has_several_disks = bool(other_groups) or system_group.raid is not None
    if has_several_disks and facts.major < 8:
        raise B2ctError(
            f"the kickstart of CentOS {facts.major} installs on one disk only",
            "remove raid: and disks:, or choose a newer release",
        )
    erased_disks = "@{disk:erased}" if has_several_disks else "@{disk}"
    lines = [
        f"ignoredisk --only-use={erased_disks}",
        "zerombr",
        f"clearpart --all --initlabel --drives={erased_disks}"
        + (" --disklabel=gpt" if has_several_disks else ""),
    ]
    if has_several_disks:
        # reqpart would create only one partition, on a disk of its own choice.
        lines += [
            f"@bios part biosboot --fstype=biosboot --size=1 --ondisk={disk}"
            for disk in _disk_placeholders(system_group)
        ]
    if facts.reqpart and not has_several_disks:
        lines.append("reqpart")
    else:
        efi_lines = _part_or_raid_lines(
            system_group, "/boot/efi --fstype=efi", f"--size={facts.efi_mib}", "efi"
        )
        lines += [f"@efi {line}" for line in efi_lines]
    lines += _part_or_raid_lines(
        system_group, f"/boot --fstype={facts.file_system}", f"--size={facts.boot_mib}", "boot"
    )
    for number, group in enumerate(groups, 1):
        condition = f"@new:{group.name} " if group.key and group.kept else ""
        lines += [condition + line for line in _volume_group_lines(facts, group, f"pv.{number:02}")]
    lines.append(_bootloader_line(facts, boot_loader))
    return tuple(lines)


def kept_mounts(groups: Sequence[VolumeGroup]) -> tuple[str, ...]:
    """Return fstab lines for the volumes that keep their data across a reinstallation.

    If their volume group already exists, the installer leaves it alone and does not mount them. The
    prefix ``@old:GROUP`` makes a line apply only in that case.
    """
    return tuple(
        f"@old:{group.name} /dev/mapper/{group.name}-{name} {volume.mount} auto"
        f" {','.join(volume.options) or 'defaults'} 0 0"
        for group in groups[1:]
        for name, volume in group.volumes.items()
        if volume.keep
    )


def _disk_placeholders(group: VolumeGroup) -> list[str]:
    """Return the placeholders that %pre replaces with the disks of a volume group.

    A single system disk is ``@{disk}``. RAID members and additional disks are ``@{disk:GROUP-1}``
    and so on.
    """
    if group.disk is None or (group.key is None and group.raid is None):
        return ["@{disk}"]
    return [f"@{{disk:{group.name}-{number + 1}}}" for number in range(len(group.disk.drives))]


def _part_or_raid_lines(
    group: VolumeGroup, mount_and_type: str, size_options: str, array_prefix: str
) -> list[str]:
    """Return the commands for a partition on a group's disk, or for an array on its disks."""
    disks = _disk_placeholders(group)
    if group.raid is None:
        return [f"part {mount_and_type} {size_options} --ondisk={disks[0]}"]
    # blivet refuses an array named like a volume group, or like an array on an ignored disk.
    array = f"{array_prefix}_{group.name}"
    members = {f"raid.{array}-{number}": disk for number, disk in enumerate(disks, 1)}
    return [
        *(f"part {member} {size_options} --ondisk={disk}" for member, disk in members.items()),
        f"raid {mount_and_type} --level=RAID{group.raid} --device={array} {' '.join(members)}",
    ]


def _volume_group_lines(facts: ReleaseFacts, group: VolumeGroup, pv_name: str) -> list[str]:
    """Return the kickstart commands for a volume group: its PV, the group, and its volumes.

    For DRBD backing volumes only space is reserved. %post creates them, because ``logvol`` cannot
    make a volume without a file system.
    """
    reserved_mib = sum(whole_extents(volume.mib) for volume in raw_volumes(group.volumes))
    if reserved_mib and group.raid is not None:
        reserved_mib += _ESTIMATE_ERROR_MIB * len(_disk_placeholders(group))
    # The members of a striped array can be smaller than any of its volumes.
    min_pv_mib = 256 if group.key else 1024
    reserve_option = f" --reserved-space={reserved_mib}" if reserved_mib else ""
    return [
        *_part_or_raid_lines(group, pv_name, f"--size={min_pv_mib} --grow", "pv"),
        f"volgroup {group.name} {pv_name}{reserve_option}",
        *(
            _logvol_line(facts, group.name, name, volume)
            for name, volume in group.volumes.items()
            if volume.purpose is not VolumePurpose.DRBD
        ),
    ]


def _bootloader_line(facts: ReleaseFacts, boot_loader: BootLoader) -> str:
    line = f"bootloader --location=mbr {facts.boot_drive}@{{disk}} --timeout=5"
    if boot_loader.append:
        line += f" --append={kickstart_quote(boot_loader.append)}"
    if boot_loader.password_hash and facts.grub2:
        line += f" --iscrypted --password={boot_loader.password_hash}"
    return line


def _logvol_line(facts: ReleaseFacts, group_name: str, name: str, volume: Volume) -> str:
    """Return a volume's ``logvol`` command. A volume without a size grows to fill the group."""
    if volume.purpose is VolumePurpose.SWAP:
        mount_point = "swap"
        file_system = "swap"
    else:
        if volume.mount is None:
            raise B2ctError(f"volume {name} has no mount point", "give it one below mount:")
        mount_point = volume.mount
        file_system = volume.filesystem.value if volume.filesystem else facts.file_system
    mib = size_mib(volume)
    size = f"--size={mib}" if mib else f"--size={MIN_REST_MIB} --grow"
    options = f" --fsoptions={','.join(volume.options)}" if volume.options else ""
    return (
        f"logvol {mount_point} --vgname={group_name} --name={name} {size}"
        f" --fstype={file_system}{options}"
    )
