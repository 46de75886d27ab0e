"""Parts that have become empty, as when a disk is not mounted or was replaced."""

from __future__ import annotations

import contextlib
from collections.abc import Sequence
from typing import Final

from b2ct.errors import B2ctError
from b2ct.maintain.backups.archive import Contents, members
from b2ct.maintain.backups.restic import Restic
from b2ct.maintain.backups.saved import Saved

#: A deployment puts a few files into new home directories, so "empty" must allow for some.
_SHRUNK: Final = 10


def contents_of(restic: Restic, saved: Saved, part: str) -> Contents:
    """Return what a part holds. If an earlier release saved it, count only up to its first file."""
    if part in saved.contents:
        return saved.contents[part]
    # Whoever needs the part reads all of it, and reports the error.
    with contextlib.suppress(B2ctError):
        archive = restic.read(saved.snapshots[part], f"/{part}.tar")
        with contextlib.closing(archive):
            if all(member.is_directory for member in members(archive)):
                return Contents(files=0, size=0)
    return Contents(files=1, size=0)


def last_full(restic: Restic, earlier: Sequence[Saved], part: str, now: Contents) -> Saved | None:
    """Return the last backup with a part's data, if the part has become empty since."""
    for saved in reversed(earlier):
        if part not in saved.snapshots or part in saved.emptied:
            continue
        if now.files and part not in saved.contents:
            return None
        before = contents_of(restic, saved, part)
        has_shrunk = now.files * _SHRUNK < before.files and now.size * _SHRUNK < before.size
        if has_shrunk or (before.files and not now.files):
            return saved
        # An earlier release saved an empty part without asking.
        if part in saved.contents:
            return None
    return None
