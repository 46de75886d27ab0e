"""The backups in a repository: a snapshot for each part, and one more that marks them as whole.

restic cannot tell an archive that was cut off from a whole one, hence the mark. It is a snapshot
because changing a tag needs the right to delete. Its tags repeat the description, so that one call
of restic lists all. Earlier releases made no mark: they gave each part the tag :data:`WHOLE`.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from datetime import datetime
from pathlib import Path
from typing import Any, Final
from urllib.parse import quote, unquote

from b2ct.maintain.backups.restic import Restic

OURS: Final = "b2ct"
WHOLE: Final = "whole"
#: The tag of a snapshot that counts only with a mark.
PART: Final = "part"
#: The beginning of the tag that the snapshots of one backup share.
RUN: Final = "run-"
#: The file of a mark.
MARK: Final = "/about.json"
DATABASE: Final = "database"
#: So many of the missing things are in the tags; the mark's file has all.
_NAMED: Final = 20
#: The length of the ID that restic 0.14 prints for a new snapshot.
_DIGITS: Final = 8
_EARLIER: Final = (
    "an earlier b2ct made it, and left out the folders of undeployed machines on Ceph or LVM, and"
    " persistent images that were in use"
)
Snapshot = dict[str, Any]


@dataclass(frozen=True)
class About:
    """What a backup says of itself. None is unknown, as in the backups of earlier releases."""

    #: Stays the same for the life of a cloud; one that is deployed anew has another.
    cloud: str | None = None
    #: Of OpenNebula, such as 7.4.0.
    release: str | None = None
    machines: int | None = None
    images: int | None = None
    #: A sentence for each thing that it lacks, or has only from an earlier backup.
    missing: tuple[str, ...] = ()

    def __str__(self) -> str:
        known = {"cloud": self.cloud, "OpenNebula": self.release}
        counts = {"machines:": self.machines, "images:": self.images}
        return ", ".join(f"{key} {it}" for key, it in (known | counts).items() if it is not None)


@dataclass(frozen=True)
class Saved:
    """A whole backup, with the snapshot of each part; some may be those of earlier backups."""

    name: str
    time: str
    snapshots: dict[str, str]
    about: About = About()
    #: The snapshot of its mark, if it has one.
    mark: str = ""
    #: For each part of an earlier backup, the name of that backup.
    lenders: tuple[tuple[str, str], ...] = ()
    #: The admin has consented that it is not of the same cloud as the backup before.
    anew: bool = False

    @property
    def date(self) -> str:
        """Its time, for people."""
        return self.time[:16].replace("T", " ")

    @property
    def is_doubtful(self) -> bool:
        """Whether oned did not answer when it was made: the database may be empty or damaged."""
        return bool(self.mark) and self.about.machines is None

    def __str__(self) -> str:
        return f"{self.name}  {self.date}  {', '.join(sorted(self.snapshots))}"


def mark_tags(
    about: About, parts: Mapping[str, str], snapshots: list[Snapshot], *, anew: bool
) -> Iterator[str]:
    """Iterate over the tags of a mark; ``parts`` has the IDs of some of the ``snapshots``."""
    lasting = {one["id"][:_DIGITS]: _lasting_id(one) for one in snapshots}
    missing = list(about.missing[:_NAMED])
    if more := len(about.missing[_NAMED:]):
        missing.append(f"and {more} more: see the file {MARK} of this backup")
    values = vars(about) | {"missing": None, "anew": "yes" if anew else None}
    values |= {f"part.{part}": lasting.get(it[:_DIGITS], it) for part, it in parts.items()}
    values |= {f"missing.{number:02}": text for number, text in enumerate(missing)}
    yield WHOLE
    for key, value in values.items():
        if value is not None:
            yield f"{key}={quote(str(value), safe=' :;/()')}"  # restic splits at commas


def _lasting_id(snapshot: Snapshot) -> str:
    """Return its first ID: restic gives a new one to a snapshot that it tags or copies."""
    return str(snapshot.get("original") or snapshot["id"])[: 2 * _DIGITS]


def run_of(snapshot: Snapshot) -> str:
    """Return the name of the backup that has made a snapshot."""
    return next((tag.removeprefix(RUN) for tag in snapshot["tags"] if tag.startswith(RUN)), "")


def site_snapshots(restic: Restic, site: str) -> list[Snapshot]:
    """Return the snapshots that backups of a site have made."""
    return [one for one in restic.snapshots("--host", site, "--tag", OURS) if run_of(one)]


def whole_backups(restic: Restic, site: str) -> list[Saved]:
    """Return the whole backups of a site, the oldest first."""
    return backups_in(site_snapshots(restic, site))


def backups_in(snapshots: list[Snapshot]) -> list[Saved]:
    """Return the whole backups that some snapshots make up, the oldest first."""
    runs: dict[str, dict[str, Snapshot]] = {}
    by_id = {}
    # If restic could not delete a snapshot whose tags it changed, both are there.
    for one in sorted(snapshots, key=lambda one: WHOLE in one["tags"]):
        runs.setdefault(run_of(one), {})[one["paths"][0]] = by_id[_lasting_id(one)] = one
    found = []
    for name, files in runs.items():
        if MARK in files:
            found += _marked(name, files[MARK], by_id)
        elif all(WHOLE in one["tags"] and PART not in one["tags"] for one in files.values()):
            parts = {Path(file).stem: one["id"] for file, one in files.items()}
            time = min(one["time"] for one in files.values())
            found.append(Saved(name, time, parts, About(missing=(_EARLIER,))))
    return sorted(found, key=lambda it: datetime.fromisoformat(it.time))


def _marked(name: str, mark: Snapshot, by_id: Mapping[str, Snapshot]) -> list[Saved]:
    said = {key: unquote(it) for key, _, it in (tag.partition("=") for tag in sorted(mark["tags"]))}
    missing = [text for key, text in said.items() if key.startswith("missing.")]
    parts, lenders = {}, []
    for key, lasting_id in said.items():
        if (part := key.removeprefix("part.")) == key:
            continue
        if snapshot := by_id.get(lasting_id):
            parts[part] = snapshot["id"]
            lenders += [(part, run_of(snapshot))] * (run_of(snapshot) != name)
        elif part == DATABASE:
            return []
        else:
            missing.append(f"the part {part} was removed from the repository")
    machines, images = (int(said[key]) if key in said else None for key in ("machines", "images"))
    about = About(said.get("cloud"), said.get("release"), machines, images, tuple(missing))
    return [Saved(name, mark["time"], parts, about, mark["id"], tuple(lenders), "anew" in said)]
