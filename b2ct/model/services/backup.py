"""Section ``backup``: where `b2ct backup` saves what cannot be rebuilt."""

from __future__ import annotations

from typing import Annotated, Final

from pydantic import Field

from b2ct.model.marks import DAYS, HOURS, MONTHS, WEEKS
from b2ct.model.types import NOT_A_BOOLEAN, Model, matching, section

#: The control nodes have this file; its time is that of the last backup of the database.
BACKUP_NOTE: Final = "/var/lib/b2ct/backup"
_Count = Annotated[int, Field(ge=0, le=10000), NOT_A_BOOLEAN]


class Retention(Model):
    """For how many days, weeks and months the last backup of each is kept."""

    last: Annotated[int, Field(ge=2, le=10000), NOT_A_BOOLEAN] = Field(
        5, description="So many of the last backups are kept, even if they are of one day"
    )
    daily: Annotated[_Count, DAYS] = Field(14, description="Days")
    weekly: Annotated[_Count, WEEKS] = Field(8, description="Weeks")
    monthly: Annotated[_Count, MONTHS] = Field(12, description="Months")


class Backup(Model):
    """A repository of restic, outside of the site. Its password is vault_backup_password."""

    repository: Annotated[
        str,
        matching(
            r"^(/|(sftp|rest|s3|swift|b2|azure|gs|rclone):)[^\x00-\x1f]+$",
            "a folder of the workstation from /, or an address such as sftp:HOST:/FOLDER",
        ),
    ] = Field(description="A folder of the workstation, or an address such as sftp:HOST:/FOLDER")
    keep: Retention = section(Retention, "Which backups are kept")
    prune: bool = Field(
        True, description="Whether to remove old backups; false for a repository that only appends"
    )
    images: bool = Field(
        True, description="Whether to save images and undeployed machines on the front-end, too"
    )
    hours: Annotated[int, Field(ge=1, le=8760), NOT_A_BOOLEAN, HOURS] = Field(
        26, description="The last backup is too old after so many hours"
    )


def overdue(backup: Backup | None, hours: int | None) -> str:
    """Say what is wrong with a last backup of this age; None means that there is none."""
    if backup is None:
        return "the site has no backup: see docs/how-to/back-up-and-restore.md"
    if hours is None:
        return "no backup was made yet: run b2ct backup"
    return f"the last backup is {hours} hours old: run b2ct backup" if hours >= backup.hours else ""
