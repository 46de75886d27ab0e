"""Build partman's recipe for the install disk: boot partitions, a volume group, and volumes.

partman counts in MB (10^6 bytes) and rounds volumes down to whole extents of 4 MiB, so sizes are
rounded up to an extent first, then to a MB. A volume without ``method`` is created without a file
system, as DRBD needs it; partman still writes a label to it, which late_command removes.

The script on the server passes these answers to the installer after it has chosen the disk. They
are not among the preseed's static answers, so no disk is partitioned if the script fails.

``@{disk}`` is a placeholder for the disk. Lines that begin with ``@efi `` or ``@bios `` are kept
only on servers with that firmware.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass

from b2ct.errors import B2ctError
from b2ct.model import Family, ResolvedNode, Volume, VolumePurpose
from b2ct.model.nodes.storage import volume_group_name
from b2ct.model.paths import VOLUME_GROUP
from b2ct.render.debian.facts import BOOT_MIB, EFI_MIB, FILE_SYSTEM
from b2ct.render.parts import MIB, MIN_REST_MIB, OVERHEAD_MIB, size_mib, whole_extents

_MB = 10**6
#: The minimum size, in MiB, of a root volume that takes the remaining space.
MIN_ROOT_MIB = 4096
#: A priority above any size, so that partman gives all remaining space to this volume.
_GREEDY_PRIORITY = 1_000_000_000

#: Confirm what b2ct's script has already checked. The script has also wiped the disk, so any LVM or
#: RAID that partman still offers to remove belongs to another disk.
_CONFIRMATIONS = (
    ("partman-md/device_remove_md", "false"),
    ("partman-lvm/device_remove_lvm", "false"),
    ("partman-lvm/confirm", "true"),
    ("partman-lvm/confirm_nooverwrite", "true"),
    ("partman-auto-lvm/no_boot", "true"),
    ("partman-basicfilesystems/no_swap", "false"),
    ("partman-partitioning/confirm_write_new_label", "true"),
    ("partman-efi/non_efi_system", "true"),
    ("partman/confirm", "true"),
    ("partman/confirm_nooverwrite", "true"),
)


@dataclass(frozen=True)
class _RecipeEntry:
    """One volume in partman's recipe; with ``mb`` 0 it takes the remaining space."""

    mb: int
    file_system: str
    specifiers: tuple[str, ...]

    def text(self) -> str:
        """Return the entry in recipe syntax: minimum, priority, maximum, file system, options.

        A volume that takes the remaining space gets a very high priority, and no maximum (-1).
        """
        min_mb = _mib_to_mb(MIN_REST_MIB)
        sizes = f"{self.mb} {self.mb} {self.mb}" if self.mb else f"{min_mb} {_GREEDY_PRIORITY} -1"
        return f"{sizes} {self.file_system} {' '.join(self.specifiers)} ."


def needed_mib(volumes: Mapping[str, Volume]) -> int:
    """Return the smallest size of a disk, in MiB, for ``volumes``."""
    return sum(map(min_volume_mib, volumes.values())) + BOOT_MIB + EFI_MIB + OVERHEAD_MIB


def min_volume_mib(volume: Volume) -> int:
    """Return a volume's size in MiB; for one that takes the remaining space, its minimum."""
    if size := whole_extents(size_mib(volume)):
        return size
    return MIN_ROOT_MIB if volume.mount == "/" else MIN_REST_MIB


def raw_volumes(volumes: Mapping[str, Volume]) -> tuple[str, ...]:
    """Return a line for each DRBD backing volume, which must stay without a file system.

    The line is ``NAME``, or ``NAME GROUP`` for a volume on an additional disk.
    """
    return tuple(
        f"{name} {volume_group_name(volume.disk)}" if volume.disk else name
        for name, volume in volumes.items()
        if volume.purpose is VolumePurpose.DRBD
    )


def option_lines(volumes: Mapping[str, Volume]) -> tuple[str, ...]:
    """Return a line ``NAME OPTION,OPTION`` for each volume with mount options."""
    return tuple(
        f"{name} {','.join(volume.options)}" for name, volume in volumes.items() if volume.options
    )


def unsupported_by_preseed(nodes: Iterable[ResolvedNode]) -> str:
    """List the site.yml settings that Debian's installer cannot apply, each with its nodes."""
    nodes_by_setting: dict[str, list[str]] = {}
    for node in nodes:
        settings_in_use = {
            "disk.raid": node.groups[0].raid is not None,
            "disks": bool(node.disks),
            "options of volumes": bool(option_lines(node.volumes)),
        }
        for setting, is_used in settings_in_use.items():
            if is_used and node.release.family is Family.DEBIAN:
                nodes_by_setting.setdefault(setting, []).append(node.name)
    return "; ".join(
        f"{setting} ({', '.join(names)})" for setting, names in nodes_by_setting.items()
    )


def storage_lines(volumes: Mapping[str, Volume]) -> tuple[str, ...]:
    """Return the debconf answers for the disk, its partitions and its volumes.

    The installer script replaces ``@{disk}`` with the chosen disk, and keeps the ``@bios`` or the
    ``@efi`` line, depending on the firmware.
    """
    if not any(volume.mount == "/" for volume in volumes.values()):
        raise B2ctError("no volume is mounted on /", "give one volume `mount: /`")
    # partman gives the remaining space to the last volume.
    ordered_volumes = _rest_volume_last(volumes)
    entries = [_recipe_entry(name, volume) for name, volume in ordered_volumes]
    guided_size = f"{sum(entry.mb for entry in entries)} MB" if entries[-1].mb else "max"
    volumes_recipe = " ".join(entry.text() for entry in entries)
    shared_recipe = f"{_BOOT_AND_PV} {volumes_recipe}"
    return (
        "d-i partman-auto/disk string /dev/@{disk}",
        "d-i grub-installer/bootdev string /dev/@{disk}",
        "d-i partman-auto/method string lvm",
        f"d-i partman-auto-lvm/new_vg_name string {VOLUME_GROUP}",
        f"d-i partman-auto-lvm/guided_size string {guided_size}",
        "d-i partman-partitioning/default_label string gpt",
        f"@bios d-i partman-auto/expert_recipe string b2ct :: {_BIOS_PARTITION} {shared_recipe}",
        f"@efi d-i partman-auto/expert_recipe string b2ct :: {_EFI_PARTITION} {shared_recipe}",
        "d-i partman-auto/choose_recipe select b2ct",
        "d-i partman/choose_partition select finish",
        *(f"d-i {name} boolean {answer}" for name, answer in _CONFIRMATIONS),
    )


def volume_lines(volumes: Mapping[str, Volume]) -> tuple[str, ...]:
    """Return a line ``NAME SIZE FORMAT FOLDER`` for each volume, the one of size ``rest`` last.

    SIZE is an option of lvcreate. FORMAT is ``none`` for a volume without a file system, and FOLDER
    is ``-`` for one without a mount point. The line of a volume that keeps its data ends with
    ``keep``.
    """
    ordered_volumes = _rest_volume_last(volumes)
    lines = []
    for name, volume in ordered_volumes:
        mib = whole_extents(size_mib(volume))
        size_option = f"-L{mib}m" if mib else "-l100%FREE"
        keep_suffix = " keep" if volume.keep else ""
        lines.append(
            f"{name} {size_option} {_file_system_of(volume)} {volume.mount or '-'}{keep_suffix}"
        )
    return tuple(lines)


def _rest_volume_last(volumes: Mapping[str, Volume]) -> list[tuple[str, Volume]]:
    """Return (name, volume) pairs in their order, but with the volume of size ``rest`` last."""
    return sorted(volumes.items(), key=lambda item: item[1].size == "rest")


def _file_system_of(volume: Volume) -> str:
    """Return a volume's file system type, ``swap``, or ``none`` for a DRBD backing volume."""
    if volume.purpose is VolumePurpose.DRBD:
        return "none"
    if volume.purpose is VolumePurpose.SWAP:
        return "swap"
    return volume.filesystem.value if volume.filesystem else FILE_SYSTEM


def _mib_to_mb(mib: int) -> int:
    """Convert MiB to MB, rounding up."""
    return -(-mib * MIB // _MB)


_EFI_MB = _mib_to_mb(EFI_MIB)
_BOOT_MB = _mib_to_mb(BOOT_MIB)
_EFI_PARTITION = (
    f"{_EFI_MB} {_EFI_MB} {_EFI_MB} fat32 $primary{{ }} $iflabel{{ gpt }}"
    " method{ efi } format{ } ."
)
_BIOS_PARTITION = "1 1 1 free $bios_boot{ } $primary{ } $iflabel{ gpt } method{ biosgrub } ."
_BOOT_AND_PV = (
    f"{_BOOT_MB} {_BOOT_MB} {_BOOT_MB} {FILE_SYSTEM} $primary{{ }}"
    f" $defaultignore{{ }} method{{ format }} format{{ }} use_filesystem{{ }}"
    f" filesystem{{ {FILE_SYSTEM} }} mountpoint{{ /boot }} ."
    f" {_mib_to_mb(MIN_REST_MIB)} {_GREEDY_PRIORITY} -1 {FILE_SYSTEM} $primary{{ }}"
    f" $defaultignore{{ }} method{{ lvm }} vg_name{{ {VOLUME_GROUP} }} ."
)


def _recipe_entry(name: str, volume: Volume) -> _RecipeEntry:
    """Return the entry of a logical volume in partman's recipe.

    A DRBD backing volume gets no ``method``, so partman creates it without a file system.
    """
    mb = _mib_to_mb(whole_extents(size_mib(volume)))
    specifiers = ["$lvmok{ }", f"in_vg{{ {VOLUME_GROUP} }}", f"lv_name{{ {name} }}"]
    if volume.purpose is VolumePurpose.DRBD:
        return _RecipeEntry(mb, FILE_SYSTEM, tuple(specifiers))
    if volume.purpose is VolumePurpose.SWAP:
        return _RecipeEntry(mb, "linux-swap", (*specifiers, "method{ swap }", "format{ }"))
    if volume.mount is None:
        raise B2ctError(f"volume {name} has no mount point", "give it one below mount:")
    file_system = _file_system_of(volume)
    specifiers += [
        "method{ format }",
        "format{ }",
        "use_filesystem{ }",
        f"filesystem{{ {file_system} }}",
    ]
    return _RecipeEntry(mb, file_system, (*specifiers, f"mountpoint{{ {volume.mount} }}"))
