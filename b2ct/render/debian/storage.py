"""The install disk as partman's recipe: boot partitions, one volume group, the site's volumes.

partman counts in MB (10^6 bytes) and rounds volumes down to whole extents of 4 MiB, so sizes are
rounded up to an extent first, then to a MB. A volume without ``method`` is created without a file
system, as DRBD needs it; partman still writes a label to it, which late_command removes.

The script on the machine passes these answers to the installer after it has chosen the disk. They
are not among the preseed's own answers, so that no disk is partitioned if the script fails.

``@{disk}`` is a placeholder for the disk. Lines that begin with ``@efi `` or ``@bios `` are kept on
such machines only.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass

from b2ct.errors import B2ctError
from b2ct.model import Family, ResolvedNode, Volume, VolumePurpose
from b2ct.model.nodes.storage import volume_group_name
from b2ct.model.paths import VOLUME_GROUP
from b2ct.render.debian.facts import BOOT_MIB, EFI_MIB, FILE_SYSTEM
from b2ct.render.parts import LEAST_REST, MIB, OVERHEAD, size_mib, whole_extents

_MB = 10**6
#: The smallest remaining space for a volume on ``/``, in MiB.
LEAST_ROOT = 4096
#: A priority above any size, so that partman gives all remaining space to this volume.
_GREEDY = 1_000_000_000

#: Confirmations of what our script has checked. The script has also cleared the disk: if partman
#: still finds LVM or RAID to remove, it belongs to another disk.
_CONSENTS = (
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
class _Line:
    """One volume of the recipe; ``mb`` 0 takes the rest."""

    mb: int
    file_system: str
    words: tuple[str, ...]

    def text(self) -> str:
        least = _mb(LEAST_REST)
        sizes = f"{self.mb} {self.mb} {self.mb}" if self.mb else f"{least} {_GREEDY} -1"
        return f"{sizes} {self.file_system} {' '.join(self.words)} ."


def needed_mib(volumes: Mapping[str, Volume]) -> int:
    """Return the smallest size of a disk, in MiB, for ``volumes``."""
    return sum(map(least_mib, volumes.values())) + BOOT_MIB + EFI_MIB + OVERHEAD


def least_mib(volume: Volume) -> int:
    """Return the size of a volume in MiB, the smallest useful one if it takes the rest."""
    if size := whole_extents(size_mib(volume)):
        return size
    return LEAST_ROOT if volume.mount == "/" else LEAST_REST


def raw_volumes(volumes: Mapping[str, Volume]) -> tuple[str, ...]:
    """Return a line for each volume without a file system: its name, and a further disk's group."""
    return tuple(
        f"{name} {volume_group_name(volume.disk)}" if volume.disk else name
        for name, volume in volumes.items()
        if volume.purpose is VolumePurpose.DRBD
    )


def option_lines(volumes: Mapping[str, Volume]) -> tuple[str, ...]:
    """Return a line ``NAME OPTION,OPTION`` for each volume with mount options."""
    return tuple(f"{name} {','.join(one.options)}" for name, one in volumes.items() if one.options)


def beyond_preseed(nodes: Iterable[ResolvedNode]) -> str:
    """Name the keys of site.yml that Debian's installer cannot set up, with their nodes."""
    used: dict[str, list[str]] = {}
    for node in nodes:
        keys = {
            "disk.raid": node.groups[0].raid is not None,
            "disks": bool(node.disks),
            "options of volumes": bool(option_lines(node.volumes)),
        }
        for key, given in keys.items():
            if given and node.release.family is Family.DEBIAN:
                used.setdefault(key, []).append(node.name)
    return "; ".join(f"{key} ({', '.join(names)})" for key, names in used.items())


def storage_lines(volumes: Mapping[str, Volume]) -> tuple[str, ...]:
    """Return the answers about disk, partitions and volumes."""
    if not any(volume.mount == "/" for volume in volumes.values()):
        raise B2ctError("no volume is mounted on /", "give one volume `mount: /`")
    # partman gives the remaining space to the last volume.
    order = _rest_volume_last(volumes)
    lines = [_volume(name, volume) for name, volume in order]
    size = f"{sum(line.mb for line in lines)} MB" if lines[-1].mb else "max"
    group = " ".join(line.text() for line in lines)
    shared_recipe = f"{_COMMON} {group}"
    return (
        "d-i partman-auto/disk string /dev/@{disk}",
        "d-i grub-installer/bootdev string /dev/@{disk}",
        "d-i partman-auto/method string lvm",
        f"d-i partman-auto-lvm/new_vg_name string {VOLUME_GROUP}",
        f"d-i partman-auto-lvm/guided_size string {size}",
        "d-i partman-partitioning/default_label string gpt",
        f"@bios d-i partman-auto/expert_recipe string b2ct :: {_BIOS} {shared_recipe}",
        f"@efi d-i partman-auto/expert_recipe string b2ct :: {_EFI} {shared_recipe}",
        "d-i partman-auto/choose_recipe select b2ct",
        "d-i partman/choose_partition select finish",
        *(f"d-i {name} boolean {answer}" for name, answer in _CONSENTS),
    )


def volume_lines(volumes: Mapping[str, Volume]) -> tuple[str, ...]:
    """Return a line ``NAME SIZE FORMAT FOLDER`` for each volume, the one of size ``rest`` last.

    SIZE is an option of lvcreate. Without a file system the format is ``none``, without a mount
    point the folder is ``-``. The line of a volume that keeps its data ends with ``keep``.
    """
    order = _rest_volume_last(volumes)
    lines = []
    for name, volume in order:
        mib = whole_extents(size_mib(volume))
        size = f"-L{mib}m" if mib else "-l100%FREE"
        keep = " keep" if volume.keep else ""
        lines.append(f"{name} {size} {_format(volume)} {volume.mount or '-'}{keep}")
    return tuple(lines)


def _rest_volume_last(volumes: Mapping[str, Volume]) -> list[tuple[str, Volume]]:
    """Return (name, volume) pairs in their order, but with the volume of size ``rest`` last."""
    return sorted(volumes.items(), key=lambda item: item[1].size == "rest")


def _format(volume: Volume) -> str:
    if volume.purpose is VolumePurpose.DRBD:
        return "none"
    if volume.purpose is VolumePurpose.SWAP:
        return "swap"
    return volume.filesystem.value if volume.filesystem else FILE_SYSTEM


def _mb(mib: int) -> int:
    return -(-mib * MIB // _MB)


_EFI_MB = _mb(EFI_MIB)
_BOOT_MB = _mb(BOOT_MIB)
_EFI = (
    f"{_EFI_MB} {_EFI_MB} {_EFI_MB} fat32 $primary{{ }} $iflabel{{ gpt }}"
    " method{ efi } format{ } ."
)
_BIOS = "1 1 1 free $bios_boot{ } $primary{ } $iflabel{ gpt } method{ biosgrub } ."
_COMMON = (
    f"{_BOOT_MB} {_BOOT_MB} {_BOOT_MB} {FILE_SYSTEM} $primary{{ }}"
    f" $defaultignore{{ }} method{{ format }} format{{ }} use_filesystem{{ }}"
    f" filesystem{{ {FILE_SYSTEM} }} mountpoint{{ /boot }} ."
    f" {_mb(LEAST_REST)} {_GREEDY} -1 {FILE_SYSTEM} $primary{{ }}"
    f" $defaultignore{{ }} method{{ lvm }} vg_name{{ {VOLUME_GROUP} }} ."
)


def _volume(name: str, volume: Volume) -> _Line:
    mb = _mb(whole_extents(size_mib(volume)))
    words = ["$lvmok{ }", f"in_vg{{ {VOLUME_GROUP} }}", f"lv_name{{ {name} }}"]
    if volume.purpose is VolumePurpose.DRBD:
        return _Line(mb, FILE_SYSTEM, tuple(words))
    if volume.purpose is VolumePurpose.SWAP:
        return _Line(mb, "linux-swap", (*words, "method{ swap }", "format{ }"))
    if volume.mount is None:
        raise B2ctError(f"volume {name} has no mount point", "give it one below mount:")
    kind = _format(volume)
    words += ["method{ format }", "format{ }", "use_filesystem{ }", f"filesystem{{ {kind} }}"]
    return _Line(mb, kind, (*words, f"mountpoint{{ {volume.mount} }}"))
