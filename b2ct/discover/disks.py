"""Predict from a server's record which disks the installer will choose on that server."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping, Sequence
from typing import Any, Final

from b2ct.discover.record import RecordedDisk, ServerRecord
from b2ct.load.document import parse
from b2ct.model import Disk, DiskType
from b2ct.model.nodes.storage import DRIVE_SERIAL, Drive
from b2ct.new.disk import disk_lines

#: Reasons for suspecting a shared disk that also apply to internal drive bays and RAID controllers.
_INTERNAL_DISK_REASONS: Final = ("it is seen over a SAS expander", "it calls itself removable")


def matches_drive(recorded: RecordedDisk, drive: Drive) -> bool:
    """Return whether a drive selector matches a disk, even one the installer may not use."""
    if drive.rule is None:
        return recorded.by_path == drive.by_path or recorded.serial == drive.serial
    return (
        drive.rule.type in (DiskType.ANY, recorded.type)
        and recorded.size >= (drive.rule.min_size or 0)
        and (drive.rule.max_size is None or recorded.size <= drive.rule.max_size)
    )


def matches_any(recorded: RecordedDisk, drives: Iterable[Drive]) -> bool:
    """Return whether one of the drive selectors matches a disk."""
    return any(matches_drive(recorded, drive) for drive in drives)


def is_generic_selector(disk: Disk | None) -> bool:
    """Return whether a selector suits several servers: it uses only rules or ``by_path``."""
    return disk is not None and all(drive.rule or drive.by_path for drive in disk.drives)


def installer_finds(
    record: ServerRecord, disk: Disk, other_selectors: Iterable[Disk] = (), min_size: int = 0
) -> bool:
    """Return whether the installer will find a selector's disks, as far as the record shows.

    Too many matching disks are a failure, as are too few. A server with no recorded disks passes.
    ``other_selectors`` are the node's other selectors: a rule skips the disks that they name. Each
    disk must be larger than ``min_size`` bytes.
    """
    drives = [drive for disk_selector in (disk, *other_selectors) for drive in disk_selector.drives]
    if not record.disks:
        return True
    named_drives = [drive for drive in drives if not drive.rule]
    unnamed_disks = [own for own in record.own_disks if not matches_any(own, named_drives)]
    # These drives cannot be matched: a record has no /dev/disk/by-id names, and kernel names
    # change.
    unmatchable_count = sum(1 for drive in drives if drive.by_id or drive.device)
    for drive in disk.drives:
        if drive.by_id or drive.device:
            continue
        candidates: Sequence[RecordedDisk]
        if drive.rule:
            candidates = unnamed_disks
        elif drive.serial:
            candidates = record.disks
        else:
            candidates = record.own_disks
        matching = [recorded for recorded in candidates if matches_drive(recorded, drive)]
        needed_count = disk.drives.count(drive)
        allowed_extra = unmatchable_count if drive.rule else 0
        if len(matching) > needed_count + allowed_extra:
            return False
        large_enough = [recorded for recorded in matching if recorded.size > min_size]
        if len(large_enough) < needed_count:
            return False
    return True


def nameable_disks(
    record: ServerRecord, servers: Iterable[ServerRecord], used_selectors: Iterable[Disk]
) -> list[RecordedDisk]:
    """Return the possibly shared disks that can be selected by their serial number.

    The installer uses such a disk only if site.yml names it. A serial number that another server or
    node also has is excluded, because that disk is not this server's own.
    """
    serials = [recorded.serial for server in servers for recorded in server.disks]
    serials += [drive.serial for disk in used_selectors for drive in disk.drives if drive.serial]
    return [
        recorded
        for recorded in record.disks
        if recorded.shared
        and serials.count(recorded.serial) == 1
        and re.fullmatch(DRIVE_SERIAL, recorded.serial)
    ]


def is_probably_internal(recorded: RecordedDisk) -> bool:
    """Return whether a disk that the installer suspects is shared is probably internal.

    ``recorded.shared`` is the reason for the suspicion. Some reasons, such as a SAS expander, also
    apply to a server's own drive bays and RAID controllers.
    """
    return recorded.shared in _INTERNAL_DISK_REASONS


def type_and_size(recorded: RecordedDisk) -> str:
    """Return a disk's type and size in the syntax of ``--disk``, such as ``ssd 480GB``."""
    return f"{recorded.type} {recorded.size / 10**9:.0f}GB"


def describe_disk(recorded: RecordedDisk) -> str:
    """Return a disk's type, size and serial number, for a prompt or a message."""
    shared_note = f" ({recorded.shared})" if recorded.shared else ""
    return f"{type_and_size(recorded)}, serial: {recorded.serial or 'unknown'}{shared_note}"


def parse_selector(text: str, model_disk: Disk | None) -> dict[str, Any]:
    """Parse a ``--disk`` value into a disk selector for site.yml.

    If ``model_disk``, the copied node's selector, is a RAID, its level and disk count are kept.
    """
    data: dict[str, Any] = parse("\n".join(disk_lines(text)), "disk").data
    if model_disk is not None and model_disk.raid is not None and "raid" not in data:
        data = {"raid": model_disk.raid, **data, "count": len(model_disk.drives)}
    return data


def selector_naming(
    key: str, disks: Sequence[RecordedDisk], model_disk: Disk | None
) -> Mapping[str, Any]:
    """Return a site.yml disk selector that names the disks by ``serial`` or ``by_path``.

    ``key`` says which. If ``model_disk``, the copied node's selector, is a RAID, the disks become
    the members of one with the same level.
    """
    members = [{key: getattr(recorded, key)} for recorded in disks]
    size = f"{min(recorded.size for recorded in disks) / 10**9:.0f}GB"
    if model_disk is None or model_disk.raid is None:
        return {**members[0], "size": size}
    return {"raid": model_disk.raid, "members": members, "size": size}
