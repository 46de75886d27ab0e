"""The backups in a repository: a snapshot for each part, and one more that marks them as whole.

restic cannot tell an archive that was cut off from a whole one, hence the mark. It is a snapshot
because changing a tag needs the right to delete. Its tags repeat the description, so that one call
of restic lists all. Earlier releases made no mark: they gave each part the tag :data:`WHOLE`.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field, replace
from datetime import datetime
from pathlib import Path
from typing import Any, Final
from urllib.parse import quote, unquote

from b2ct.errors import B2ctError
from b2ct.maintain.backups.archive import Contents
from b2ct.maintain.backups.restic import Restic
from iso_builder.formats import refuse_newer

FORMAT: Final = 1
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


class NewerBackupError(B2ctError):
    """The repository has a backup in the format of a newer b2ct."""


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
        values = {
            "cloud": self.cloud,
            "OpenNebula": self.release,
            "machines:": self.machines,
            "images:": self.images,
        }
        return ", ".join(f"{label} {value}" for label, value in values.items() if value is not None)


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
    #: What each part holds. Earlier releases did not count that.
    contents: dict[str, Contents] = field(default_factory=dict)
    #: For each part that has become empty, the name of the last backup with its data.
    emptied: dict[str, str] = field(default_factory=dict)
    #: For each part whose data are older than the backup, when they were last read from a node.
    older: dict[str, str] = field(default_factory=dict)

    def time_of(self, part: str) -> str:
        """Return when a part's data were last read from a node."""
        return self.older.get(part, self.time)

    @property
    def date(self) -> str:
        """Its time, for people."""
        return date_of(self.time)

    @property
    def is_doubtful(self) -> bool:
        """Whether oned did not answer when it was made: the database may be empty or damaged."""
        return bool(self.mark) and self.about.machines is None

    def __str__(self) -> str:
        return f"{self.name}  {self.date}  {', '.join(sorted(self.snapshots))}"


def date_of(time: str) -> str:
    """Return the time of a snapshot for people."""
    return time[:16].replace("T", " ")


def mark_tags(backup: Saved, snapshots: list[Snapshot]) -> Iterator[str]:
    """Iterate over the tags of a backup's mark; its parts are among the ``snapshots``."""
    about = backup.about
    parts = backup.snapshots
    lasting = {one["id"][:_DIGITS]: _lasting_id(one) for one in snapshots}
    missing = list(about.missing[:_NAMED])
    if more := len(about.missing[_NAMED:]):
        missing.append(f"and {more} more: see the file {MARK} of this backup")
    values = vars(about) | {"missing": None, "anew": "yes" if backup.anew else None}
    values |= {"format": FORMAT}
    values |= {f"files.{part}": contents.files for part, contents in backup.contents.items()}
    values |= {f"size.{part}": contents.size for part, contents in backup.contents.items()}
    values |= {f"emptied.{part}": name for part, name in backup.emptied.items()}
    values |= {f"older.{part}": time for part, time in backup.older.items()}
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
        by_id[_lasting_id(one)] = one
        runs.setdefault(run_of(one), {})[one["paths"][0]] = one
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
    said = {}
    for tag in sorted(mark["tags"]):
        key, _, value = tag.partition("=")
        said[key] = unquote(value)
    refuse_newer(said, f"the backup {name}", NewerBackupError, FORMAT)
    missing = list(_section(said, "missing").values())
    parts = {}
    lenders = []
    older = _section(said, "older")
    for key, lasting_id in said.items():
        if not key.startswith("part."):
            continue
        part = key.removeprefix("part.")
        if snapshot := by_id.get(lasting_id):
            parts[part] = snapshot["id"]
            if run_of(snapshot) != name:
                lenders.append((part, run_of(snapshot)))
                older.setdefault(part, snapshot["time"])
        elif part == DATABASE:
            return []
        else:
            missing.append(f"the part {part} was removed from the repository")
    machines = int(said["machines"]) if "machines" in said else None
    images = int(said["images"]) if "images" in said else None
    about = About(said.get("cloud"), said.get("release"), machines, images, tuple(missing))
    contents = {
        part: Contents(int(files), int(said[f"size.{part}"]))
        for part, files in _section(said, "files").items()
        if part in parts
    }
    saved = Saved(name, mark["time"], parts, about, mark["id"], tuple(lenders), "anew" in said)
    return [replace(saved, contents=contents, emptied=_section(said, "emptied"), older=older)]


def _section(tags: Mapping[str, str], name: str) -> dict[str, str]:
    """Return the values of the tags ``name.KEY`` by their keys."""
    prefix = f"{name}."
    return {key.removeprefix(prefix): text for key, text in tags.items() if key.startswith(prefix)}
