"""Section ``backup``: the restic repository and retention policy of `b2ct backup`."""

from __future__ import annotations

import json
import shlex
from collections.abc import Mapping, Sequence
from pathlib import PurePosixPath
from typing import Annotated, Final

from pydantic import Field

from b2ct.model.marks import DAYS, HOURS, MONTHS, WEEKS
from b2ct.model.opennebula.cloud import CloudName
from b2ct.model.types import NOT_A_BOOLEAN, Model, matching, section

#: A file on the control nodes whose mtime is the time of the last backup's oldest part.
BACKUP_NOTE: Final = "/var/lib/b2ct/backup"
_MAX_NAMED = 5
_Count = Annotated[int, Field(ge=0, le=10000), NOT_A_BOOLEAN]


class Retention(Model):
    """How many daily, weekly and monthly backups to keep."""

    last: Annotated[int, Field(ge=2, le=10000), NOT_A_BOOLEAN] = Field(
        5, description="Number of most recent backups to keep, even from one day"
    )
    daily: Annotated[_Count, DAYS] = Field(14, description="Days whose last backup is kept")
    weekly: Annotated[_Count, WEEKS] = Field(8, description="Weeks whose last backup is kept")
    monthly: Annotated[_Count, MONTHS] = Field(12, description="Months whose last backup is kept")


class Backup(Model):
    """An off-site restic repository. Its password is vault_backup_password."""

    repository: Annotated[
        str,
        matching(
            r"^(/|(sftp|rest|s3|swift|b2|azure|gs|rclone):)[^\x00-\x1f]+$",
            "an absolute path on the workstation, or an address such as sftp:HOST:/FOLDER",
        ),
    ] = Field(description="A directory on the workstation, or a location such as sftp:HOST:/FOLDER")
    keep: Retention = section(Retention, "Retention policy")
    prune: bool = Field(
        True, description="Whether to delete old backups; false for an append-only repository"
    )
    images: bool = Field(
        True, description="Whether to include images and undeployed VMs, also on the SAN"
    )
    omit_datastores: tuple[CloudName, ...] = Field(
        (), description="Datastores whose images are left out on purpose, even persistent ones"
    )
    hours: Annotated[int, Field(ge=1, le=8760), NOT_A_BOOLEAN, HOURS] = Field(
        26, description="Hours after which the latest backup is overdue"
    )


def backup_note_command(
    backup: Backup, ages_s: Mapping[str, float | None], lacking: Sequence[str] = ()
) -> str:
    """Return the command that records a finished backup in a control node's note file.

    The file's mtime is set back to the age of the oldest part, by the node's own clock. ``ages_s``
    has the age of each part that is not up to date. None stands for a part without any copy, and
    makes the backup overdue at once. So does any message about a ``lacking`` persistent image.
    """
    overdue_s = backup.hours * 3600
    effective_ages = {part: overdue_s if age is None else age for part, age in ages_s.items()}
    oldest_s = int(max([overdue_s if lacking else 0, *effective_ages.values()]))
    oldest_part = max(effective_ages, key=effective_ages.__getitem__, default=None)
    unsaved = [part for part, age in ages_s.items() if age is None]
    note = {"format": 1, "oldest": oldest_part, "unsaved": unsaved}
    if lacking:
        more = [f"and {len(lacking) - _MAX_NAMED} more"] if len(lacking) > _MAX_NAMED else []
        note["lacking"] = [*(line[:300] for line in lacking[:_MAX_NAMED]), *more]
    text = json.dumps(note)
    temp_file = f"{BACKUP_NOTE}.part"
    return (
        f"mkdir -p {PurePosixPath(BACKUP_NOTE).parent}"
        f" && printf '%s\\n' {shlex.quote(text)} >{temp_file}"
        f" && touch -d '{oldest_s} seconds ago' {temp_file} && mv {temp_file} {BACKUP_NOTE}"
    )


def backup_problem(backup: Backup | None, hours: int | None, note: str = "") -> str:
    """Return the problem with a last backup that is ``hours`` old, or "" if there is none.

    ``hours`` is None if no backup was made. ``note`` is the text of :data:`BACKUP_NOTE`: JSON that
    names the ``oldest`` part and the ``unsaved`` ones. Earlier releases wrote a date there, which
    is ignored.
    """
    if backup is None:
        return "the site has no backup: see docs/core/operate-the-site.md, Take a first backup"
    if hours is None:
        return "no backup was made since the front-end was installed: run b2ct backup"
    try:
        note_data = json.loads(note) if note.startswith("{") else {}
    except ValueError:
        note_data = {}
    if note_data.get("format", 1) != 1:
        return f"{BACKUP_NOTE} was written by a newer b2ct: update b2ct"
    gaps = []
    if unsaved := note_data.get("unsaved"):
        gaps.append(f"the last backup lacks the part {', '.join(unsaved)}: run b2ct backup")
    if lacking := note_data.get("lacking"):
        gaps.append(f"the last backup is incomplete: {'; '.join(lacking)}")
    if gaps:
        return "; ".join(gaps)
    overdue_item = (
        f"backup of the part {note_data['oldest']}" if note_data.get("oldest") else "backup"
    )
    if hours >= backup.hours:
        return f"the last {overdue_item} is {hours} hours old: run b2ct backup"
    return ""
