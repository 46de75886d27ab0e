"""Archive images and the disks of stored VMs, which users may change during the backup."""

from __future__ import annotations

import json
from collections.abc import Callable, Collection, Iterator, Sequence
from dataclasses import dataclass, field
from functools import partial
from pathlib import PurePosixPath
from typing import Final
from xml.etree.ElementTree import Element

from b2ct.errors import B2ctError
from b2ct.maintain.backups.archive import END_OF_ARCHIVE, TarError, members
from b2ct.maintain.backups.backup_attached import read_attached
from b2ct.maintain.backups.backup_listing import (
    PartListing,
    is_still_stored,
    is_unchanged,
    list_part,
)
from b2ct.maintain.backups.restic import Restic
from b2ct.maintain.backups.saved import MARKER_FILE, StoredBackup
from b2ct.maintain.backups.stores import IMAGES
from b2ct.maintain.site import RunningSite
from b2ct.shared.node.user_text import number_of

_TAR_EXIT_MESSAGE: Final = "Exiting with failure status"
_REASON_USED: Final = "a VM used it during the backup"
_REASON_STARTED: Final = "the VM was started during the backup"


def paths_key(part: str) -> str:
    """Return the key under which a backup's marker file lists the paths of a part."""
    return "held" if part == IMAGES else f"held.{part}"


class FileChangedError(B2ctError):
    """The archive has an inconsistent file. The next attempt leaves that file out."""


@dataclass(frozen=True)
class _WriteGuard:
    """Paths that a VM may start to write to, with a check that asks oned whether one has.

    ``owner`` names the VM or image in messages. ``is_at_rest`` returns False once the paths may
    have been written to; ``reason`` then explains why they are not saved.
    """

    owner: str
    paths: list[str]
    is_at_rest: Callable[[], bool]
    reason: str


def _write_guards(running: RunningSite, part_listing: PartListing) -> Iterator[_WriteGuard]:
    """Yield a guard for each group of paths that a VM could write to during the backup.

    These are the disks that a VM would use in place when it resumes, and then each idle image that
    a VM would use in place.
    """
    for vm in dict.fromkeys(part_listing.writers.values()):
        paths = [path for path, writer in part_listing.writers.items() if writer is vm]
        yield _WriteGuard(str(vm), paths, partial(is_still_stored, running, vm), _REASON_STARTED)
    for path, image in part_listing.idle_images.items():
        yield _WriteGuard(
            part_listing.owners[path], [path], partial(is_unchanged, running, image), _REASON_USED
        )


@dataclass
class ImageArchiver:
    """Builds a part's archive; unreadable paths are copied from the ``previous`` backup."""

    running: RunningSite
    restic: Restic
    previous: StoredBackup | None
    part: str
    #: Streams a tar archive of the given paths from the node.
    read: Callable[[Sequence[str]], Iterator[bytes]]
    #: The paths in the archive, each with a date if it was copied from an earlier backup.
    held: dict[str, str] = field(default_factory=dict)
    missing: list[str] = field(default_factory=list)
    #: Those of ``missing`` that are about persistent images, and so make the backup fail.
    lacking: list[str] = field(default_factory=list)
    notes: list[str] = field(default_factory=list)
    #: None of the files existed, as happens when the datastores are not mounted.
    all_missing: bool = False
    _changed_paths: dict[str, str] = field(default_factory=dict)
    #: For each VM whose copies broke off in an earlier attempt, the reason.
    _failed_vms: dict[int, str] = field(default_factory=dict)

    def archive(self, part_listing: PartListing) -> Iterator[bytes]:
        """Stream the archive of a listing, and record which items could not be saved.

        A path that cannot be read is copied from the previous backup, unless oned no longer lists
        it. Afterwards, ``held`` has the paths in the archive, and ``missing`` and ``notes`` have
        the messages for the admin.
        """
        self.held = {}
        unreadable = part_listing.unreadable | self._changed_paths
        readable_paths = [path for path in part_listing.owners if path not in unreadable]
        for guard in _write_guards(self.running, part_listing):
            yield from self._read_guarded(guard, unreadable)
        guarded_paths = {*part_listing.writers, *part_listing.idle_images, *part_listing.attached}
        if unguarded_paths := [path for path in readable_paths if path not in guarded_paths]:
            yield from self._read_from_node(unguarded_paths, unreadable)
        yield from self._read_from_hosts(part_listing, unreadable)
        unsaved = {
            path: owner for path, owner in part_listing.owners.items() if path not in self.held
        }
        try:
            still_listed = list_part(self.running, self.part).owners if unsaved else {}
        except B2ctError:
            still_listed = unsaved
        self.notes = []
        for path in [path for path in unsaved if path not in still_listed]:
            if path in part_listing.persistent_copies:
                unreadable[path] = "it has a persistent disk, and was started or ended meanwhile"
            else:
                owner = unsaved.pop(path)
                self.notes.append(f"{owner} is not saved: it was deleted or started meanwhile")
        self.all_missing = not self.held and any(path not in unreadable for path in unsaved)
        yield from self._copy_from_previous(unsaved)
        yield END_OF_ARCHIVE
        messages = []
        self.lacking = list(part_listing.lacking)
        for path, owner in unsaved.items():
            reason = unreadable.get(path, f"/{path} is missing")
            message = f"{owner} is not saved: {reason}"
            if path in self.held:
                message += f"; the backup has the copy of {self.held[path]}"
            messages.append(message)
            if path in part_listing.persistent_images | part_listing.persistent_copies:
                self.lacking.append(message)
        self.missing = messages + part_listing.lacking + part_listing.unsaved_notes

    def _read_from_hosts(self, listing: PartListing, unreadable: dict[str, str]) -> Iterator[bytes]:
        """Stream the persistent images that deployed VMs use, also VMs that have just started."""
        images_by_vm: dict[int, dict[str, Element]] = {}
        for path, image in listing.attached.items():
            if path not in listing.writers or unreadable.get(path) == _REASON_STARTED:
                images_by_vm.setdefault(number_of(image, "VMS/ID"), {})[path] = image
        for vm_id, images in images_by_vm.items():
            if vm_id not in self._failed_vms:
                yield from self._read_from_host(vm_id, images)
            if vm_id in self._failed_vms:
                unreadable |= dict.fromkeys(images, self._failed_vms[vm_id])

    def _read_from_host(self, vm_id: int, images: dict[str, Element]) -> Iterator[bytes]:
        """Stream one VM's images. If they break off, raise FileChangedError to retry without."""
        try:
            archives = read_attached(self.running, vm_id, images)
            for name, kind, data in members(archives, concatenated=True):
                # A hypervisor must not be able to put other files into a restored front-end.
                if name not in images or name in self.held or kind not in (b"0", b"S"):
                    raise B2ctError(f"the host of VM {vm_id} has sent another file")
                self.held[name] = ""
                yield from data
        except B2ctError as error:
            self._failed_vms[vm_id] = error.message
            if not self.held.keys().isdisjoint(images):
                raise FileChangedError(error.message) from None

    def _read_guarded(self, guard: _WriteGuard, unreadable: dict[str, str]) -> Iterator[bytes]:
        """Stream a guard's paths, checking with oned before and after that no VM uses them.

        Paths that are in use beforehand are added to ``unreadable``. If they came into use during
        the read, raise FileChangedError, so that the next attempt leaves them out.
        """
        paths = [path for path in guard.paths if path not in unreadable]
        if not paths:
            return
        if not guard.is_at_rest():
            unreadable |= dict.fromkeys(paths, guard.reason)
            return
        yield from self._read_from_node(paths, unreadable)
        if not guard.is_at_rest():
            self._changed_paths |= dict.fromkeys(paths, guard.reason)
            raise FileChangedError(f"{guard.owner} is not saved: {guard.reason}")

    def _read_from_node(self, paths: list[str], unreadable: dict[str, str]) -> Iterator[bytes]:
        """Stream the tar members of some paths; add those tar rejects to ``unreadable``.

        A tar failure is tolerated only if its exit code is 1 or 2, and each message is about a
        requested path. If such a path is already partly in the archive (``held``), raise
        FileChangedError, so that the next attempt leaves it out.
        """
        requested = set(paths)
        try:
            for name, _, data in members(self.read([f"/{path}" for path in paths])):
                self.held[_owning_path(name, requested)] = ""
                yield from data
        except TarError as error:
            errors_by_path = {}
            # In reverse, so that tar's first message about a path wins.
            for line in reversed(error.lines):
                if not line.startswith(_TAR_EXIT_MESSAGE):
                    file_name = line.partition(": ")[0]
                    errors_by_path[_owning_path(file_name, requested)] = line.split(": ")[-1]
            if error.code not in (1, 2) or not errors_by_path or "" in errors_by_path:
                raise
            unreadable |= errors_by_path
            if changed := {
                path: reason for path, reason in errors_by_path.items() if path in self.held
            }:
                self._changed_paths |= changed
                raise FileChangedError(error.message) from None

    def _copy_from_previous(self, unsaved: Collection[str]) -> Iterator[bytes]:
        """Stream the tar members of unsaved paths from the previous backup.

        Each copied path is recorded in ``held`` with the date on which it was last read from a
        node. If the previous backup is unreadable, raise FileChangedError to retry without it.
        """
        previous = self.previous
        if not unsaved or not previous or self.part not in previous.snapshots:
            return
        try:
            marker = (
                json.loads(b"".join(self.restic.read(previous.mark, MARKER_FILE)))
                if previous.mark
                else {}
            )
            dates = marker.get(paths_key(self.part))
            # Skip the old archive if it has none of the paths; otherwise a file that was lost long
            # ago would cause all images to be read every night.
            if dates is not None and dates.keys().isdisjoint(unsaved):
                return
            archive = self.restic.read(previous.snapshots[self.part], f"/{self.part}.tar")
            for name, _, data in members(archive):
                if path := _owning_path(name, unsaved):
                    self.held[path] = (dates or {}).get(path) or previous.date
                    yield from data
        except B2ctError as error:
            # Give up on the previous backup; otherwise each later backup would fail and reuse the
            # same damaged part.
            self.previous = None
            raise FileChangedError(error.message) from None


def _owning_path(name: str, paths: Collection[str]) -> str:
    """Return the path in ``paths`` that a tar member belongs to, or "".

    The snapshots of an image are next to it, in ``PATH.snap``.
    """
    for ancestor in (name, *map(str, PurePosixPath(name).parents)):
        for candidate in (ancestor, ancestor.removesuffix(".snap")):
            if candidate in paths:
                return candidate
    return ""
