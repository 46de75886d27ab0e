"""From the storage commands of a kickstart to a layout that planner.py reads."""

from __future__ import annotations

from collections.abc import Collection, Iterable
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Any

from pykickstart.constants import CLEARPART_TYPE_ALL
from pykickstart.parser import KickstartParser

from b2ct.render.el.handlers import handler as handler_of

#: What ``reqpart`` asks for an EFI partition at least; at most it is 600 MiB.
_LEAST_EFI_MIB = {8: 200, 9: 200, 10: 500}
#: Attributes that pykickstart keeps beside an option's value.
_TWICE = frozenset({"lineno", "mntpoint", "partitions"})


@dataclass(frozen=True)
class Disk:
    """A disk of the machine: a sparse file named as the disk, blank or with a volume group.

    ``members`` are the files of its paths if multipath has joined several.
    """

    path: Path
    sector: int = 512
    group: str = ""
    members: tuple[str, ...] = ()


def layout(storage_ks: str, major: int, *, efi: bool, disks: Iterable[Disk]) -> dict[str, Any]:
    """Return the layout that these commands describe on a machine with ``disks``."""
    handler = handler_of(f"RHEL{major}")
    KickstartParser(handler).readKickstartFromString(storage_ks)
    chosen = handler.ignoredisk.onlyuse
    cleared = handler.clearpart
    assert handler.zerombr.zerombr and handler.bootloader.bootDrive == chosen[0]
    assert (cleared.type, cleared.drives, cleared.initAll) == (CLEARPART_TYPE_ALL, chosen, True)
    return {
        "efi": efi,
        "disks": [asdict(disk) | {"path": str(disk.path)} for disk in disks],
        "only_use": chosen,
        "label": cleared.disklabel,
        "reqpart": handler.reqpart.reqpart and not handler.reqpart.addBoot,
        "least_efi_mib": _LEAST_EFI_MIB[major],
        "part": [
            _options(part, {"mountpoint", "fstype", "size", "grow", "disk"})
            for part in handler.partition.partitions
        ],
        "raid": [
            _options(array, {"mountpoint", "fstype", "level", "device", "members"})
            for array in handler.raid.raidList
        ],
        "volgroup": [
            _options(group, {"vgname", "physvols", "reserved_space"}, {"name"})
            for group in handler.volgroup.vgList
        ],
        "logvol": [
            _options(volume, {"mountpoint", "fstype", "size", "grow", "vgname", "name", "fsopts"})
            for volume in handler.logvol.lvList
        ],
    }


def _options(data: Any, known: set[str], twice: Collection[str] = ()) -> dict[str, Any]:
    """Return the known options of a command; any other must be as if it were not given."""
    default = vars(type(data)())
    more = {name for name, value in vars(data).items() if value != default.get(name)}
    unknown = more - known - _TWICE - set(twice)
    assert not unknown, f"planner.py does not know {', '.join(sorted(unknown))} of: {data}"
    return {name: getattr(data, name) for name in known}
