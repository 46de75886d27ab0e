"""Detect backup parts that have become empty, as when a disk is unmounted or was replaced."""

from __future__ import annotations

import contextlib
from collections.abc import Sequence
from typing import Final

from b2ct.errors import B2ctError
from b2ct.maintain.backups.archive import ArchiveStats, members
from b2ct.maintain.backups.restic import Restic
from b2ct.maintain.backups.saved import StoredBackup

#: A part counts as empty once it has shrunk by this factor, because a deployment puts a few files
#: into new home directories.
_SHRINK_FACTOR: Final = 10


def part_stats(restic: Restic, backup: StoredBackup, part: str) -> ArchiveStats:
    """Return the file count and size of a part in a backup.

    Earlier b2ct releases recorded neither. For their backups, only look for a first file: the count
    is then 0 or 1, and the size is 0.
    """
    if part in backup.contents:
        return backup.contents[part]
    # Ignore read errors here: the code that needs the part reads all of it, and reports them.
    with contextlib.suppress(B2ctError):
        archive = restic.read(backup.snapshots[part], f"/{part}.tar")
        with contextlib.closing(archive):
            if all(member.is_directory for member in members(archive)):
                return ArchiveStats(files=0, size=0)
    return ArchiveStats(files=1, size=0)


def last_full_backup(
    restic: Restic, earlier: Sequence[StoredBackup], part: str, current: ArchiveStats
) -> StoredBackup | None:
    """Return the last backup with a part's data, if the part has become empty since.

    ``current`` describes the part now. It counts as empty if it has no files, or if both its file
    count and its size have shrunk by more than ``_SHRINK_FACTOR``. Backups of earlier b2ct releases
    have no ``contents``, so only a completely empty part is compared with them.
    """
    for backup in reversed(earlier):
        if part not in backup.snapshots or part in backup.emptied:
            continue
        if current.files and part not in backup.contents:
            return None
        previous = part_stats(restic, backup, part)
        has_shrunk = (
            current.files * _SHRINK_FACTOR < previous.files
            and current.size * _SHRINK_FACTOR < previous.size
        )
        if has_shrunk or (previous.files and not current.files):
            return backup
        # Search further back only if this backup is from an earlier release, which saved empty
        # parts without asking.
        if part in backup.contents:
            return None
    return None
