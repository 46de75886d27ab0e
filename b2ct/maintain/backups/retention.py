"""Apply the retention policy to backups.

restic's own policy knows neither upgrades nor the parts that backups share.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from datetime import datetime
from functools import partial
from typing import Final

from b2ct.errors import B2ctError
from b2ct.maintain.backups.backup_cloud import backup_metadata
from b2ct.maintain.backups.restic import Restic
from b2ct.maintain.backups.saved import (
    DATABASE,
    WHOLE_TAG,
    BackupMetadata,
    StoredBackup,
    backups_in,
    site_snapshots,
)
from b2ct.model.services.backup import Retention

_PERIOD_FORMATS: Final = {"daily": "%Y-%j", "weekly": "%G-%V", "monthly": "%Y-%m"}
#: The maximum number of snapshot IDs on one command line.
_IDS_PER_COMMAND: Final = 1000


def backups_to_keep(
    backups: Sequence[StoredBackup],
    keep: Retention,
    get_metadata: Callable[[StoredBackup], BackupMetadata],
) -> set[str]:
    """Return the names of the backups to keep.

    ``backups`` are oldest first. Kept are the newest ones, the last of each recent day, week and
    month, and the last before an upgrade or a new cloud. Backups with a reused database, or made
    while oned did not answer, cannot displace the newest good ones. ``lenders`` and ``emptied``
    name the earlier backups that hold data for a backup.

    ``get_metadata`` may be slow, so it is called only where needed.
    """
    with_own_database = [backup for backup in backups if DATABASE not in dict(backup.lenders)]
    trustworthy = [backup for backup in with_own_database if not backup.is_suspect]
    newest_backups = (*backups[-1:], *with_own_database[-keep.last :], *trustworthy[-keep.last :])
    names = {backup.name for backup in newest_backups}
    for period, period_format in _PERIOD_FORMATS.items():
        last_of_period = {
            datetime.fromisoformat(backup.time).strftime(period_format): backup.name
            for backup in backups
        }
        newest_first = list(reversed(last_of_period.values()))
        names.update(newest_first[: getattr(keep, period)])
    for index, backup in enumerate(backups):
        if backup.name not in names and _is_last_before_change(
            backup, backups[index + 1 :], get_metadata
        ):
            names.add(backup.name)
    # A kept backup also keeps the earlier backups that hold data of its parts, transitively.
    dependencies = {}
    for backup in backups:
        lender_names = {name for _, name in backup.lenders}
        dependencies[backup.name] = lender_names | set(backup.emptied.values())
    while missing := {other for name in names for other in dependencies.get(name, ())} - names:
        names |= missing
    return names


def _is_last_before_change(
    backup: StoredBackup,
    later_backups: Sequence[StoredBackup],
    get_metadata: Callable[[StoredBackup], BackupMetadata],
) -> bool:
    """Return whether a backup is the last before an upgrade, or the last of its cloud.

    Its release and cloud ID are each compared with the next later backup that has one. It is also
    the last of its cloud if the admin has confirmed the next backup as a new cloud (``anew``).
    """
    try:
        for key in ("release", "cloud"):
            if value := getattr(get_metadata(backup), key):
                later_values = filter(
                    None, (getattr(get_metadata(other), key) for other in later_backups)
                )
                if next(later_values, None) != value:
                    return True
    except B2ctError:  # a backup is unreadable, so keep this one to be safe
        return True
    return later_backups[0].anew


def prune_backups(restic: Restic, site: str, keep: Retention, newest: str) -> None:
    """Remove incomplete and expired backups; tag the parts of the remaining ones.

    :param newest: the name of a backup that stays even if a wrong clock makes it look old.
    """
    restic.unlock()
    snapshots = site_snapshots(restic, site)
    backups = sorted(backups_in(snapshots), key=lambda backup: backup.name == newest)
    kept_names = backups_to_keep(backups, keep, partial(backup_metadata, restic))
    kept_backups = [backup for backup in backups if backup.name in kept_names]
    needed_ids = {part_id for backup in kept_backups for part_id in backup.snapshots.values()}
    needed_ids |= {backup.mark for backup in kept_backups}
    # The tag is for admins who open a backup with restic alone, and for earlier b2ct releases.
    untagged_ids = [
        snapshot["id"]
        for snapshot in snapshots
        if snapshot["id"] in needed_ids and WHOLE_TAG not in snapshot["tags"]
    ]
    expired_ids = [snapshot["id"] for snapshot in snapshots if snapshot["id"] not in needed_ids]
    _run_in_batches(restic, ("tag", "--add", WHOLE_TAG), untagged_ids)
    _run_in_batches(restic, ("forget",), expired_ids)
    if expired_ids:
        restic.run("prune")


def _run_in_batches(restic: Restic, args: Sequence[str], snapshot_ids: Sequence[str]) -> None:
    """Run a restic command on snapshots, in batches that fit on a command line."""
    for start in range(0, len(snapshot_ids), _IDS_PER_COMMAND):
        restic.run(*args, *snapshot_ids[start : start + _IDS_PER_COMMAND])
