"""The disks: partitions, arrays, a volume group on each disk or array, and the site's volumes.

The installer does not create the DRBD backing volumes, because ``logvol`` cannot make a volume
without a file system: it leaves space for them in the volume group (``--reserved-space``), and
%post creates them with lvcreate.

``@{disk}`` is a placeholder for the disk that %pre chose. Lines that begin with ``@efi `` or
``@bios `` are kept on such machines only. With several disks, ``@{disk:GROUP-1}`` and so on are the
members of a group, and ``@{disk:erased}`` lists all that are erased. A group that keeps its volumes
is created on blank disks (``@new:GROUP ``), and else left out and mounted (``@old:GROUP ``).
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from b2ct.errors import B2ctError
from b2ct.model import Volume, VolumeGroup, VolumePurpose
from b2ct.render.el.facts import Facts
from b2ct.render.parts import LEAST_REST, OVERHEAD, size_mib, volumes_mib, whole_extents
from b2ct.render.quoting import kickstart_quote

#: blivet estimates the size of an array before it exists, and may be wrong by some MiB a member.
_ESTIMATE_MIB = 16


@dataclass(frozen=True)
class BootLoader:
    """Options of the installed boot loader.

    ``append`` goes to the kernel's command line; ``password_hash`` (GRUB's PBKDF2) guards the
    menu against changes, not against booting. GRUB 1 of EL 6 knows no such hash.
    """

    append: str
    password_hash: str | None


@dataclass(frozen=True)
class RawVolume:
    """A volume that %post creates without a file system; ``mib`` 0 takes the remaining space."""

    name: str
    mib: int


def needed_mib(facts: Facts, volumes: Mapping[str, Volume]) -> int:
    """Return the smallest size of a disk, in MiB, for ``volumes``."""
    return volumes_mib(volumes) + facts.boot_mib + facts.efi_mib + OVERHEAD


def raw_volumes(volumes: Mapping[str, Volume]) -> tuple[RawVolume, ...]:
    """Return the DRBD backing volumes; one that takes the remaining space is last."""
    raw = [
        RawVolume(name, size_mib(volume))
        for name, volume in volumes.items()
        if volume.purpose is VolumePurpose.DRBD
    ]
    return tuple(sorted(raw, key=lambda volume: volume.mib == 0))


def storage_lines(facts: Facts, groups: Sequence[VolumeGroup], boot: BootLoader) -> tuple[str, ...]:
    """Return the commands for the disks, the volumes and the boot loader."""
    system, *further = groups
    if not any(volume.mount == "/" for volume in system.volumes.values()):
        raise B2ctError("no volume is mounted on /", "give one volume `mount: /`")
    several = bool(further) or system.raid is not None
    if several and facts.major < 8:
        raise B2ctError(
            f"the kickstart of CentOS {facts.major} installs on one disk only",
            "remove raid: and disks:, or choose a newer release",
        )
    erased = "@{disk:erased}" if several else "@{disk}"
    lines = [
        f"ignoredisk --only-use={erased}",
        "zerombr",
        f"clearpart --all --initlabel --drives={erased}" + (" --disklabel=gpt" if several else ""),
    ]
    if several:
        # reqpart would make one partition only, and on whichever disk it likes.
        lines += [
            f"@bios part biosboot --fstype=biosboot --size=1 --ondisk={disk}"
            for disk in _disks(system)
        ]
    if facts.reqpart and not several:
        lines.append("reqpart")
    else:
        efi = _device(system, "/boot/efi --fstype=efi", f"--size={facts.efi_mib}", "efi")
        lines += [f"@efi {line}" for line in efi]
    lines += _device(
        system, f"/boot --fstype={facts.file_system}", f"--size={facts.boot_mib}", "boot"
    )
    for number, group in enumerate(groups, 1):
        condition = f"@new:{group.name} " if group.key and group.kept else ""
        lines += [condition + line for line in _group(facts, group, f"pv.{number:02}")]
    lines.append(_bootloader(facts, boot))
    return tuple(lines)


def kept_mounts(groups: Sequence[VolumeGroup]) -> tuple[str, ...]:
    """Return the lines of fstab for the groups that the installer leaves out if they exist."""
    return tuple(
        f"@old:{group.name} /dev/mapper/{group.name}-{name} {volume.mount} auto"
        f" {','.join(volume.options) or 'defaults'} 0 0"
        for group in groups[1:]
        for name, volume in group.volumes.items()
        if volume.keep
    )


def _disks(group: VolumeGroup) -> list[str]:
    """Return the placeholders of a group's disks."""
    if group.disk is None or (group.key is None and group.raid is None):
        return ["@{disk}"]
    return [f"@{{disk:{group.name}-{number + 1}}}" for number in range(len(group.disk.drives))]


def _device(group: VolumeGroup, use: str, size: str, kind: str) -> list[str]:
    """Return the commands for a partition on the group's disk, or an array on its disks."""
    disks = _disks(group)
    if group.raid is None:
        return [f"part {use} {size} --ondisk={disks[0]}"]
    # blivet refuses the name of a volume group, and of an array on a disk that it leaves out.
    array = f"{kind}_{group.name}"
    members = {f"raid.{array}-{number}": disk for number, disk in enumerate(disks, 1)}
    return [
        *(f"part {member} {size} --ondisk={disk}" for member, disk in members.items()),
        f"raid {use} --level=RAID{group.raid} --device={array} {' '.join(members)}",
    ]


def _group(facts: Facts, group: VolumeGroup, physical: str) -> list[str]:
    reserved = sum(whole_extents(volume.mib) for volume in raw_volumes(group.volumes))
    if reserved and group.raid is not None:
        reserved += _ESTIMATE_MIB * len(_disks(group))
    # A striped array can be made of members that are smaller than any volume.
    least = 256 if group.key else 1024
    reserve_option = f" --reserved-space={reserved}" if reserved else ""
    return [
        *_device(group, physical, f"--size={least} --grow", "pv"),
        f"volgroup {group.name} {physical}{reserve_option}",
        *(
            _logvol(facts, group.name, name, volume)
            for name, volume in group.volumes.items()
            if volume.purpose is not VolumePurpose.DRBD
        ),
    ]


def _bootloader(facts: Facts, boot: BootLoader) -> str:
    line = f"bootloader --location=mbr {facts.boot_drive}@{{disk}} --timeout=5"
    if boot.append:
        line += f" --append={kickstart_quote(boot.append)}"
    if boot.password_hash and facts.grub2:
        line += f" --iscrypted --password={boot.password_hash}"
    return line


def _logvol(facts: Facts, group: str, name: str, volume: Volume) -> str:
    if volume.purpose is VolumePurpose.SWAP:
        where = "swap"
        file_system = "swap"
    else:
        if volume.mount is None:
            raise B2ctError(f"volume {name} has no mount point", "give it one below mount:")
        where = volume.mount
        file_system = volume.filesystem.value if volume.filesystem else facts.file_system
    mib = size_mib(volume)
    size = f"--size={mib}" if mib else f"--size={LEAST_REST} --grow"
    options = f" --fsoptions={','.join(volume.options)}" if volume.options else ""
    return f"logvol {where} --vgname={group} --name={name} {size} --fstype={file_system}{options}"
