"""Convert the storage commands of a kickstart into a layout for planner.py."""

from __future__ import annotations

from collections.abc import Collection, Iterable
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Any

from pykickstart.constants import CLEARPART_TYPE_ALL
from pykickstart.parser import KickstartParser

from b2ct.render.el.handlers import handler as handler_of

#: The minimum size of the EFI partition that ``reqpart`` creates, by release; the maximum is 600
#: MiB.
_MIN_EFI_MIB = {8: 200, 9: 200, 10: 500}
#: Attributes that pykickstart stores in addition to the options' values.
_REDUNDANT_ATTRIBUTES = frozenset({"lineno", "mntpoint", "partitions"})


@dataclass(frozen=True)
class Disk:
    """A server's disk: a sparse file named after the disk, blank or with a volume group.

    For a multipath device, ``members`` are the files of its paths.
    """

    path: Path
    sector: int = 512
    group: str = ""
    members: tuple[str, ...] = ()


def layout_from_kickstart(
    storage_ks: str, major: int, *, efi: bool, disks: Iterable[Disk]
) -> dict[str, Any]:
    """Convert a kickstart's storage commands into the JSON layout that planner.py reads.

    ``major`` is the EL release, and ``disks`` are the server's disks. The commands must wipe
    exactly the target disks and boot from the first, because the planner assumes that.
    """
    handler = handler_of(f"RHEL{major}")
    KickstartParser(handler).readKickstartFromString(storage_ks)
    target_disks = handler.ignoredisk.onlyuse
    clearpart = handler.clearpart
    assert handler.zerombr.zerombr and handler.bootloader.bootDrive == target_disks[0]
    assert (clearpart.type, clearpart.drives, clearpart.initAll) == (
        CLEARPART_TYPE_ALL,
        target_disks,
        True,
    )
    return {
        "efi": efi,
        "disks": [asdict(disk) | {"path": str(disk.path)} for disk in disks],
        "only_use": target_disks,
        "label": clearpart.disklabel,
        "reqpart": handler.reqpart.reqpart and not handler.reqpart.addBoot,
        "least_efi_mib": _MIN_EFI_MIB[major],
        "part": [
            _supported_options(part, {"mountpoint", "fstype", "size", "grow", "disk"})
            for part in handler.partition.partitions
        ],
        "raid": [
            _supported_options(array, {"mountpoint", "fstype", "level", "device", "members"})
            for array in handler.raid.raidList
        ],
        "volgroup": [
            _supported_options(group, {"vgname", "physvols", "reserved_space"}, {"name"})
            for group in handler.volgroup.vgList
        ],
        "logvol": [
            _supported_options(
                volume, {"mountpoint", "fstype", "size", "grow", "vgname", "name", "fsopts"}
            )
            for volume in handler.logvol.lvList
        ],
    }


def _supported_options(
    command: Any, supported: set[str], redundant: Collection[str] = ()
) -> dict[str, Any]:
    """Return the options of a kickstart command that planner.py supports.

    Assert that all others have their defaults, so that none is silently ignored. ``redundant``
    names further attributes that only repeat an option's value.
    """
    defaults = vars(type(command)())
    changed = {name for name, value in vars(command).items() if value != defaults.get(name)}
    unknown = changed - supported - _REDUNDANT_ATTRIBUTES - set(redundant)
    assert not unknown, f"planner.py does not know {', '.join(sorted(unknown))} of: {command}"
    return {name: getattr(command, name) for name in supported}
