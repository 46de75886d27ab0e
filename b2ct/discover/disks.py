"""Choose disks from the record of a server as the installer will choose them on the server."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping, Sequence
from typing import Any, Final

from b2ct.discover.record import RecordedDisk, ServerRecord
from b2ct.load.document import parse
from b2ct.model import Disk, DiskType
from b2ct.model.nodes.storage import DRIVE_SERIAL, Drive
from b2ct.new.disk import disk_lines

#: The installer's doubts that a server's own drive bays and RAID controllers raise, too.
_USUALLY_OWN: Final = ("it is seen over a SAS expander", "it calls itself removable")


def matches(one: RecordedDisk, drive: Drive) -> bool:
    """Return whether a selector describes a disk, whether or not the installer may use that."""
    if drive.rule is None:
        return one.by_path == drive.by_path or one.serial == drive.serial
    return (
        drive.rule.type in (DiskType.ANY, one.type)
        and one.size >= (drive.rule.min_size or 0)
        and (drive.rule.max_size is None or one.size <= drive.rule.max_size)
    )


def is_general(disk: Disk | None) -> bool:
    """Return whether a selector can hold for several servers: it names no drive of one."""
    return disk is not None and all(drive.rule or drive.by_path for drive in disk.drives)


def finds(record: ServerRecord, disk: Disk, others: Iterable[Disk] = (), least: int = 0) -> bool:
    """Return whether the installer finds the disks of a selector, as far as the record tells.

    :param others: the node's other selectors; a rule leaves out the disks that they name.
    :param least: each disk must be larger than this.
    """
    drives = [drive for one in (disk, *others) for drive in one.drives]
    if not record.disks:
        return True
    named = [
        one
        for one in record.disks
        if any(not drive.rule and matches(one, drive) for drive in drives)
    ]
    unnamed = [one for one in record.own_disks if one not in named]
    # A record has no names below /dev/disk/by-id, and kernel names change.
    unknown = sum(1 for drive in drives if drive.by_id or drive.device)
    for drive in disk.drives:
        if drive.by_id or drive.device:
            continue
        candidates: Sequence[RecordedDisk]
        if drive.rule:
            candidates = unnamed
        elif drive.serial:
            candidates = record.disks
        else:
            candidates = record.own_disks
        hits = [recorded for recorded in candidates if matches(recorded, drive)]
        count = disk.drives.count(drive)
        spare = unknown if drive.rule else 0
        if len(hits) > count + spare:
            return False
        large_enough = [recorded for recorded in hits if recorded.size > least]
        if len(large_enough) < count:
            return False
    return True


def nameable(
    record: ServerRecord, servers: Iterable[ServerRecord], taken: Iterable[Disk]
) -> list[RecordedDisk]:
    """Return the disks that the installer uses only if they are named, and that can be named.

    A disk that another server or node has, too, is not this one's own.
    """
    serials = [one.serial for server in servers for one in server.disks]
    serials += [drive.serial for disk in taken for drive in disk.drives if drive.serial]
    return [
        one
        for one in record.disks
        if one.shared and serials.count(one.serial) == 1 and re.fullmatch(DRIVE_SERIAL, one.serial)
    ]


def is_usually_own(one: RecordedDisk) -> bool:
    """Return whether the installer's doubt about a disk is one that internal disks raise."""
    return one.shared in _USUALLY_OWN


def kind_of(one: RecordedDisk) -> str:
    """Return type and size, as ``--disk`` takes them."""
    return f"{one.type} {one.size / 10**9:.0f}GB"


def described(one: RecordedDisk) -> str:
    """Return a disk for a question or a message."""
    doubt = f" ({one.shared})" if one.shared else ""
    return f"{kind_of(one)}, serial: {one.serial or 'unknown'}{doubt}"


def selector(text: str, like: Disk | None) -> dict[str, Any]:
    """Return the selector for disks described as in ``--disk``, with the RAID of ``like``."""
    data: dict[str, Any] = parse("\n".join(disk_lines(text)), "disk").data
    if like is not None and like.raid is not None:
        data = {"raid": like.raid, **data, "count": len(like.drives)}
    return data


def by_key(key: str, disks: Sequence[RecordedDisk], like: Disk | None) -> Mapping[str, Any]:
    """Return the selector that names these disks by ``serial`` or ``by_path``."""
    names = [{key: getattr(one, key)} for one in disks]
    size = f"{min(one.size for one in disks) / 10**9:.0f}GB"
    if like is None or like.raid is None:
        return {**names[0], "size": size}
    return {"raid": like.raid, "members": names, "size": size}
