"""The backups in a repository: a snapshot for each part, and a marker snapshot.

restic cannot tell a truncated archive from a complete one, so the marker declares a backup
complete. The marker is a snapshot because changing a tag needs the right to delete. Its tags repeat
the metadata, so that one restic call lists all backups. Earlier releases wrote no marker: they gave
each part the tag :data:`WHOLE_TAG`.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field, replace
from datetime import datetime
from pathlib import Path
from typing import Any, Final
from urllib.parse import quote, unquote

from b2ct.errors import B2ctError
from b2ct.maintain.backups.archive import ArchiveStats
from b2ct.maintain.backups.restic import Restic
from iso_builder.formats import refuse_newer

FORMAT: Final = 1
B2CT_TAG: Final = "b2ct"
WHOLE_TAG: Final = "whole"
#: The tag of a part's snapshot, which is valid only together with a marker.
PART_TAG: Final = "part"
#: The prefix of the tag that all snapshots of one backup share.
RUN_TAG_PREFIX: Final = "run-"
#: The only file in a marker snapshot.
MARKER_FILE: Final = "/about.json"
DATABASE: Final = "database"
#: At most this many "missing" messages go into the tags; the marker file has all of them.
_MAX_MISSING_TAGS: Final = 20
#: The length of the ID that restic 0.14 prints for a new snapshot.
_SHORT_ID_DIGITS: Final = 8
_LEGACY_BACKUP_NOTE: Final = (
    "an earlier b2ct made it, and left out the folders of undeployed machines on Ceph or LVM, and"
    " persistent images that were in use"
)
Snapshot = dict[str, Any]


class NewerBackupError(B2ctError):
    """The repository has a backup in the format of a newer b2ct."""


@dataclass(frozen=True)
class BackupMetadata:
    """The metadata of a backup. None means unknown, as in backups of earlier releases."""

    #: The cloud's ID. It never changes; a cloud that is deployed from scratch gets a new one.
    cloud: str | None = None
    #: The OpenNebula release, such as 7.4.0.
    release: str | None = None
    machines: int | None = None
    images: int | None = None
    #: A message for each item that the backup lacks, or has only from an earlier backup.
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
class StoredBackup:
    """A complete backup, with each part's snapshot ID; some may belong to earlier backups."""

    name: str
    time: str
    snapshots: dict[str, str]
    about: BackupMetadata = BackupMetadata()
    #: The ID of the marker snapshot; empty for backups of earlier releases.
    mark: str = ""
    #: For each part that is reused from an earlier backup: the part, and that backup's name.
    lenders: tuple[tuple[str, str], ...] = ()
    #: The admin has confirmed that this is a different cloud than in the previous backup.
    anew: bool = False
    #: The file count and size of each part. Earlier releases did not record them.
    contents: dict[str, ArchiveStats] = field(default_factory=dict)
    #: For each part that has become empty, the name of the last backup with its data.
    emptied: dict[str, str] = field(default_factory=dict)
    #: For each part whose data are older than the backup, when they were last read from a node.
    older: dict[str, str] = field(default_factory=dict)

    def time_of(self, part: str) -> str:
        """Return when a part's data were last read from a node."""
        return self.older.get(part, self.time)

    @property
    def date(self) -> str:
        """The time of the backup, formatted for display."""
        return date_of(self.time)

    @property
    def is_suspect(self) -> bool:
        """Whether oned did not answer during the backup: the database may be empty or damaged.

        Such a backup has a marker snapshot (``mark``), but no VM count. Backups of earlier b2ct
        releases have neither, and are not suspect.
        """
        return bool(self.mark) and self.about.machines is None

    def __str__(self) -> str:
        return f"{self.name}  {self.date}  {', '.join(sorted(self.snapshots))}"


def date_of(time: str) -> str:
    """Format a snapshot's ISO timestamp as date, hours and minutes."""
    return time[:16].replace("T", " ")


def marker_tags(backup: StoredBackup, snapshots: list[Snapshot]) -> Iterator[str]:
    """Yield the restic tags that encode a backup's metadata on its marker snapshot.

    The marker snapshot declares a backup complete, and its ``key=value`` tags let one restic call
    list all backups. ``snapshots`` must include the snapshots of the backup's parts.
    """
    metadata = backup.about
    parts = backup.snapshots
    original_ids = {
        snapshot["id"][:_SHORT_ID_DIGITS]: _original_id(snapshot) for snapshot in snapshots
    }
    missing = list(metadata.missing[:_MAX_MISSING_TAGS])
    if omitted_count := len(metadata.missing[_MAX_MISSING_TAGS:]):
        missing.append(f"and {omitted_count} more: see the file {MARKER_FILE} of this backup")
    values = vars(metadata) | {"missing": None, "anew": "yes" if backup.anew else None}
    values |= {"format": FORMAT}
    values |= {f"files.{part}": contents.files for part, contents in backup.contents.items()}
    values |= {f"size.{part}": contents.size for part, contents in backup.contents.items()}
    values |= {f"emptied.{part}": name for part, name in backup.emptied.items()}
    values |= {f"older.{part}": time for part, time in backup.older.items()}
    values |= {
        f"part.{part}": original_ids.get(snapshot_id[:_SHORT_ID_DIGITS], snapshot_id)
        for part, snapshot_id in parts.items()
    }
    values |= {f"missing.{index:02}": text for index, text in enumerate(missing)}
    yield WHOLE_TAG
    for key, value in values.items():
        if value is not None:
            yield f"{key}={quote(str(value), safe=' :;/()')}"  # restic splits at commas


def _original_id(snapshot: Snapshot) -> str:
    """Return a snapshot's first ID; restic assigns a new one when it tags or copies it."""
    return str(snapshot.get("original") or snapshot["id"])[: 2 * _SHORT_ID_DIGITS]


def backup_name_of(snapshot: Snapshot) -> str:
    """Return the name of the backup that created a snapshot, or "" if there is none."""
    return next(
        (
            tag.removeprefix(RUN_TAG_PREFIX)
            for tag in snapshot["tags"]
            if tag.startswith(RUN_TAG_PREFIX)
        ),
        "",
    )


def site_snapshots(restic: Restic, site: str) -> list[Snapshot]:
    """Return the restic snapshots that belong to backups of a site."""
    return [
        snapshot
        for snapshot in restic.snapshots("--host", site, "--tag", B2CT_TAG)
        if backup_name_of(snapshot)
    ]


def complete_backups(restic: Restic, site: str) -> list[StoredBackup]:
    """Return the complete backups of a site, oldest first."""
    return backups_in(site_snapshots(restic, site))


def backups_in(snapshots: list[Snapshot]) -> list[StoredBackup]:
    """Group snapshots into complete backups, and return these oldest first.

    A backup is complete if it has a marker snapshot. Earlier b2ct releases wrote none, and gave
    each part's snapshot the tag "whole" instead.
    """
    snapshots_by_backup: dict[str, dict[str, Snapshot]] = {}
    by_id = {}
    # If restic could not delete a snapshot after retagging it, both versions exist; the tagged one
    # wins.
    for snapshot in sorted(snapshots, key=lambda snapshot: WHOLE_TAG in snapshot["tags"]):
        by_id[_original_id(snapshot)] = snapshot
        snapshots_by_backup.setdefault(backup_name_of(snapshot), {})[snapshot["paths"][0]] = (
            snapshot
        )
    backups = []
    for name, snapshots_by_file in snapshots_by_backup.items():
        if MARKER_FILE in snapshots_by_file:
            backups += _backup_from_marker(name, snapshots_by_file[MARKER_FILE], by_id)
        elif all(
            WHOLE_TAG in snapshot["tags"] and PART_TAG not in snapshot["tags"]
            for snapshot in snapshots_by_file.values()
        ):
            parts = {
                Path(file).stem: snapshot["id"] for file, snapshot in snapshots_by_file.items()
            }
            time = min(snapshot["time"] for snapshot in snapshots_by_file.values())
            backups.append(
                StoredBackup(name, time, parts, BackupMetadata(missing=(_LEGACY_BACKUP_NOTE,)))
            )
    return sorted(backups, key=lambda backup: datetime.fromisoformat(backup.time))


def _backup_from_marker(
    name: str, marker: Snapshot, by_id: Mapping[str, Snapshot]
) -> list[StoredBackup]:
    """Return a list with the backup that a marker describes; empty if its database is gone.

    This decodes the tags of :func:`marker_tags`. ``by_id`` has all snapshots by their original ID.
    Any other part whose snapshot is gone is listed as missing.
    """
    tags = {}
    for tag in sorted(marker["tags"]):
        key, _, value = tag.partition("=")
        tags[key] = unquote(value)
    refuse_newer(tags, f"the backup {name}", NewerBackupError, FORMAT)
    missing = list(_tags_with_prefix(tags, "missing").values())
    parts = {}
    reused_from = []
    older_times = _tags_with_prefix(tags, "older")
    for key, original_id in tags.items():
        if not key.startswith("part."):
            continue
        part = key.removeprefix("part.")
        if snapshot := by_id.get(original_id):
            parts[part] = snapshot["id"]
            if backup_name_of(snapshot) != name:
                reused_from.append((part, backup_name_of(snapshot)))
                older_times.setdefault(part, snapshot["time"])
        elif part == DATABASE:
            return []
        else:
            missing.append(f"the part {part} was removed from the repository")
    vm_count = int(tags["machines"]) if "machines" in tags else None
    image_count = int(tags["images"]) if "images" in tags else None
    metadata = BackupMetadata(
        tags.get("cloud"), tags.get("release"), vm_count, image_count, tuple(missing)
    )
    contents = {
        part: ArchiveStats(int(files), int(tags[f"size.{part}"]))
        for part, files in _tags_with_prefix(tags, "files").items()
        if part in parts
    }
    backup = StoredBackup(
        name, marker["time"], parts, metadata, marker["id"], tuple(reused_from), "anew" in tags
    )
    return [
        replace(
            backup, contents=contents, emptied=_tags_with_prefix(tags, "emptied"), older=older_times
        )
    ]


def _tags_with_prefix(tags: Mapping[str, str], name: str) -> dict[str, str]:
    """Return the values of the tags ``name.KEY`` by their keys."""
    prefix = f"{name}."
    return {key.removeprefix(prefix): text for key, text in tags.items() if key.startswith(prefix)}
