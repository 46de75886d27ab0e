"""A part with images and the disks of stored VMs, which users change while it is read."""

from __future__ import annotations

import json
from collections.abc import Callable, Collection, Iterator, Sequence
from dataclasses import dataclass, field
from functools import partial
from pathlib import PurePosixPath
from typing import Final

from b2ct.errors import B2ctError
from b2ct.maintain.backups.archive import END, TarError, members
from b2ct.maintain.backups.backup_listing import Listing, is_still_stored, is_unchanged, listing
from b2ct.maintain.backups.restic import Restic
from b2ct.maintain.backups.saved import MARK, Saved
from b2ct.maintain.backups.stores import IMAGES
from b2ct.maintain.site import RunningSite

_LAST_LINE: Final = "Exiting with failure status"
_USED: Final = "a VM used it during the backup"
_STARTED: Final = "the VM was started during the backup"


def held_key(part: str) -> str:
    """Return the key under which a backup's mark lists the paths of a part."""
    return "held" if part == IMAGES else f"held.{part}"


class ChangedError(B2ctError):
    """The archive has a file that is not whole. The next one leaves it out."""


@dataclass(frozen=True)
class _Guard:
    """Paths that a VM may start to write to, which only oned can tell."""

    owner: str
    paths: list[str]
    is_at_rest: Callable[[], bool]
    reason: str


def _guards(running: RunningSite, listed: Listing) -> Iterator[_Guard]:
    """Yield each VM's disks that stay in place when it starts, then each image's volume."""
    for vm in dict.fromkeys(listed.writers.values()):
        paths = [path for path, writer in listed.writers.items() if writer is vm]
        yield _Guard(str(vm), paths, partial(is_still_stored, running, vm), _STARTED)
    for path, image in listed.resting.items():
        yield _Guard(listed.owners[path], [path], partial(is_unchanged, running, image), _USED)


@dataclass
class Images:
    """Makes the archive; what it cannot read comes from that of the backup ``before``."""

    running: RunningSite
    restic: Restic
    before: Saved | None
    part: str
    #: Returns the node's archive of some paths.
    read: Callable[[Sequence[str]], Iterator[bytes]]
    #: The paths in the archive; with a date, if the copy is of an earlier backup.
    held: dict[str, str] = field(default_factory=dict)
    missing: list[str] = field(default_factory=list)
    notes: list[str] = field(default_factory=list)
    #: None of the files was there, as when the datastores are not mounted.
    is_missing: bool = False
    _spoiled: dict[str, str] = field(default_factory=dict)

    def archive(self, listed: Listing) -> Iterator[bytes]:
        """Iterate over the bytes of the archive."""
        self.held = {}
        unfit = listed.unfit | self._spoiled
        wanted = [path for path in listed.owners if path not in unfit]
        for guard in _guards(self.running, listed):
            yield from self._guarded(guard, unfit)
        guarded = {*listed.writers, *listed.resting}
        if others := [path for path in wanted if path not in guarded]:
            yield from self._fresh(others, unfit)
        lost = {path: who for path, who in listed.owners.items() if path not in self.held}
        try:
            still = listing(self.running, self.part).owners if lost else {}
        except B2ctError:
            still = lost
        gone = [who for path, who in lost.items() if path not in still]
        lost = {path: who for path, who in lost.items() if path in still}
        self.notes = [f"{who} is not saved: it was deleted or started meanwhile" for who in gone]
        self.is_missing = not self.held and any(path not in unfit for path in lost)
        yield from self._earlier(lost)
        yield END
        messages = []
        for path, owner in lost.items():
            reason = unfit.get(path, f"/{path} is missing")
            message = f"{owner} is not saved: {reason}"
            if path in self.held:
                message += f"; the backup has the copy of {self.held[path]}"
            messages.append(message)
        self.missing = messages + listed.elsewhere

    def _guarded(self, guard: _Guard, unfit: dict[str, str]) -> Iterator[bytes]:
        """Ask oned before and after reading the paths."""
        paths = [path for path in guard.paths if path not in unfit]
        if not paths:
            return
        if not guard.is_at_rest():
            unfit |= dict.fromkeys(paths, guard.reason)
            return
        yield from self._fresh(paths, unfit)
        if not guard.is_at_rest():
            self._spoiled |= dict.fromkeys(paths, guard.reason)
            raise ChangedError(f"{guard.owner} is not saved: {guard.reason}")

    def _fresh(self, paths: list[str], unfit: dict[str, str]) -> Iterator[bytes]:
        wanted = set(paths)
        try:
            for name, _, data in members(self.read([f"/{path}" for path in paths])):
                self.held[_among(name, wanted)] = ""
                yield from data
        except TarError as error:
            about = {}
            # In reverse, so that tar's first message about a path wins.
            for line in reversed(error.lines):
                if not line.startswith(_LAST_LINE):
                    file_name = line.partition(": ")[0]
                    about[_among(file_name, wanted)] = line.split(": ")[-1]
            if error.code not in (1, 2) or not about or "" in about:
                raise
            unfit |= about
            if spoiled := {path: why for path, why in about.items() if path in self.held}:
                self._spoiled |= spoiled
                raise ChangedError(error.message) from None

    def _earlier(self, lost: Collection[str]) -> Iterator[bytes]:
        before = self.before
        if not lost or not before or self.part not in before.snapshots:
            return
        try:
            mark = json.loads(b"".join(self.restic.read(before.mark, MARK))) if before.mark else {}
            dates = mark.get(held_key(self.part))
            # A file that was lost long ago must not cost the reading of all images each night.
            if dates is not None and dates.keys().isdisjoint(lost):
                return
            archive = self.restic.read(before.snapshots[self.part], f"/{self.part}.tar")
            for name, _, data in members(archive):
                if path := _among(name, lost):
                    self.held[path] = (dates or {}).get(path) or before.date
                    yield from data
        except B2ctError as error:
            # Or each later backup would fail, and take the same damaged part.
            self.before = None
            raise ChangedError(error.message) from None


def _among(name: str, paths: Collection[str]) -> str:
    """Return the path that a member belongs to, if any. An image's snapshots are beside it."""
    for ancestor in (name, *map(str, PurePosixPath(name).parents)):
        for candidate in (ancestor, ancestor.removesuffix(".snap")):
            if candidate in paths:
                return candidate
    return ""
