"""The part with images and the folders of stored machines, which users change while it is read."""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Collection, Iterator, Sequence
from dataclasses import dataclass, field
from pathlib import PurePosixPath
from typing import Final

from b2ct.errors import B2ctError
from b2ct.maintain.backups.archive import END, TarError, members
from b2ct.maintain.backups.restic import Restic
from b2ct.maintain.backups.saved import MARK, Saved
from b2ct.maintain.backups.stores import IMAGES
from b2ct.maintain.site import RunningSite
from b2ct.node.machines import Machine
from b2ct.opennebula.machines.state import STORED

#: States of an image whose file is whole, and does not change (include/Image.h).
_RESTING: Final = {"1", "2", "3", "6"}
_DELETED, _USED_PERSISTENT = "7", "8"
#: With these transfer drivers, the disks of a machine are in its folder.
_OF_FILES: Final = {"local", "ssh", "shared", "qcow2"}
_LAST_LINE: Final = "Exiting with failure status"


@dataclass
class Listing:
    """What oned has on the front-end. Paths are written as in an archive."""

    #: The image or machine of each path.
    owners: dict[str, str] = field(default_factory=dict)
    #: Why some of the paths cannot be read now.
    unfit: dict[str, str] = field(default_factory=dict)
    #: A sentence for each thing that has no path there.
    elsewhere: list[str] = field(default_factory=list)

    def add(self, path: str, owner: str, unfit: str = "") -> None:
        """Add a path as oned writes it, with double slashes."""
        path = re.sub("/+", "/", path).strip("/")
        self.owners[path] = owner
        if unfit:
            self.unfit[path] = unfit

    def left_out(self) -> list[str]:
        """Return a sentence for each thing that will not be read."""
        unfit = (f"{self.owners[path]} is not saved: {why}" for path, why in self.unfit.items())
        return [*unfit, *self.elsewhere]


def listing(running: RunningSite) -> Listing:
    """Ask oned for the files of images and stored machines."""
    found = Listing()

    def leave_out(_number: int, why: str) -> None:
        found.elsewhere.append(why)

    with running.oned() as oned:
        images = oned.pool("one.imagepool.info", leave_out)
        stored = [it for one in STORED for it in oned.pool("one.vmpool.info", leave_out, state=one)]
        stores = {one.findtext("ID"): one for one in oned.info("one.datastorepool.info")}
    for image in images:
        store, state = stores.get(image.findtext("DATASTORE_ID")), image.findtext("STATE")
        if store is None or state == _DELETED:
            continue
        if store.findtext("DS_MAD") != "fs" or store.findtext("TEMPLATE/BRIDGE_LIST"):
            name = store.findtext("NAME")
            found.elsewhere.append(f"the datastore {name} is not saved: it is elsewhere")
        elif source := image.findtext("SOURCE"):
            why = "a machine writes to it" if state == _USED_PERSISTENT else "it is not ready"
            found.add(source, f"the image {image.findtext('ID')}", why * (state not in _RESTING))
    for machine in map(Machine, stored):
        store = stores.get(machine.last.findtext("DS_ID"))
        if store is None:
            found.elsewhere.append(f"{machine} is not saved: its datastore does not exist")
            continue
        # Ceph's and LVM's drivers move the folder to the front-end, too (src/tm_mad/*/mv).
        found.add(f"{store.findtext('BASE_PATH')}/{machine.number}", f"machine {machine.number}")
        if store.findtext("TM_MAD") not in _OF_FILES:
            found.elsewhere.append(
                f"of the machines in the datastore {store.findtext('NAME')}, only the folders are"
                " saved: their disks are elsewhere"
            )
    found.elsewhere = list(dict.fromkeys(found.elsewhere))
    return found


class ChangedError(B2ctError):
    """The archive has a file that is not whole. The next one leaves it out."""


@dataclass
class Images:
    """Makes the archive; what it cannot read comes from that of the backup ``before``."""

    running: RunningSite
    restic: Restic
    before: Saved | None
    #: Returns the node's archive of some paths.
    read: Callable[[Sequence[str]], Iterator[bytes]]
    #: The paths in the archive; with a date, if the copy is of an earlier backup.
    held: dict[str, str] = field(default_factory=dict)
    missing: list[str] = field(default_factory=list)
    notes: list[str] = field(default_factory=list)
    _spoiled: dict[str, str] = field(default_factory=dict)

    def archive(self, listed: Listing) -> Iterator[bytes]:
        """Iterate over the bytes of the archive."""
        self.held, unfit = {}, listed.unfit | self._spoiled
        yield from self._fresh([path for path in listed.owners if path not in unfit], unfit)
        lost = {path: who for path, who in listed.owners.items() if path not in self.held}
        try:
            still = listing(self.running).owners if lost else {}
        except B2ctError:
            still = lost
        gone = [lost.pop(path) for path in list(lost) if path not in still]
        self.notes = [f"{who} is not saved: it was deleted or started meanwhile" for who in gone]
        yield from self._earlier(lost)
        yield END
        self.missing = [
            f"{who} is not saved: {unfit.get(path, f'/{path} is missing')}"
            + (f"; the backup has the copy of {self.held[path]}" if path in self.held else "")
            for path, who in lost.items()
        ] + listed.elsewhere

    def _fresh(self, paths: list[str], unfit: dict[str, str]) -> Iterator[bytes]:
        wanted = set(paths)
        try:
            for name, data in members(self.read([f"/{path}" for path in paths])):
                self.held[_among(name, wanted)] = ""
                yield from data
        except TarError as error:
            about = {
                _among(line.partition(": ")[0], wanted): line.split(": ")[-1]
                for line in reversed(error.lines)
                if not line.startswith(_LAST_LINE)
            }
            if error.code not in (1, 2) or not about or "" in about:
                raise
            unfit |= about
            if spoiled := {path: why for path, why in about.items() if path in self.held}:
                self._spoiled |= spoiled
                raise ChangedError(error.message) from None

    def _earlier(self, lost: Collection[str]) -> Iterator[bytes]:
        before = self.before
        if not lost or not before or IMAGES not in before.snapshots:
            return
        try:
            mark = json.loads(b"".join(self.restic.read(before.mark, MARK))) if before.mark else {}
            dates = mark.get("held")
            # A file that was lost long ago must not cost the reading of all images each night.
            if dates is not None and dates.keys().isdisjoint(lost):
                return
            for name, data in members(self.restic.read(before.snapshots[IMAGES], f"/{IMAGES}.tar")):
                if path := _among(name, lost):
                    self.held[path] = (dates or {}).get(path) or before.date
                    yield from data
        except B2ctError as error:
            # Or each later backup would fail, and take the same damaged part.
            self.before = None
            raise ChangedError(error.message) from None


def _among(name: str, paths: Collection[str]) -> str:
    """Return the path that a member belongs to, if any. An image's snapshots are beside it."""
    places = (name, *map(str, PurePosixPath(name).parents))
    return next(
        (it for one in places for it in (one, one.removesuffix(".snap")) if it in paths), ""
    )
