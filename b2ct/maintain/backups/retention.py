"""Which backups stay. restic's own rules know neither upgrades nor the parts that backups share."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from datetime import datetime
from functools import partial
from typing import Final

from b2ct.errors import B2ctError
from b2ct.maintain.backups.backup_cloud import described
from b2ct.maintain.backups.restic import Restic
from b2ct.maintain.backups.saved import (
    DATABASE,
    WHOLE,
    About,
    Saved,
    backups_in,
    site_snapshots,
)
from b2ct.model.services.backup import Retention

_PERIODS: Final = {"daily": "%Y-%j", "weekly": "%G-%V", "monthly": "%Y-%m"}
#: So many IDs go into one command line.
_AT_ONCE: Final = 1000


def kept(backups: Sequence[Saved], keep: Retention, about: Callable[[Saved], About]) -> set[str]:
    """Return the names of the backups that stay. ``about`` may be slow, and is asked rarely."""
    with_database = [one for one in backups if DATABASE not in dict(one.lenders)]
    sound = [one for one in with_database if not one.is_doubtful]
    newest_backups = (*backups[-1:], *with_database[-keep.last :], *sound[-keep.last :])
    names = {backup.name for backup in newest_backups}
    for period, period_format in _PERIODS.items():
        last_of_period = {
            datetime.fromisoformat(backup.time).strftime(period_format): backup.name
            for backup in backups
        }
        newest_first = list(reversed(last_of_period.values()))
        names.update(newest_first[: getattr(keep, period)])
    for index, backup in enumerate(backups):
        if backup.name not in names and _ends_an_era(backup, backups[index + 1 :], about):
            names.add(backup.name)
    # A kept backup also keeps the earlier backups that hold data of its parts, transitively.
    dependencies = {}
    for backup in backups:
        lender_names = {name for _, name in backup.lenders}
        dependencies[backup.name] = lender_names | set(backup.emptied.values())
    while missing := {other for name in names for other in dependencies.get(name, ())} - names:
        names |= missing
    return names


def _ends_an_era(one: Saved, later: Sequence[Saved], about: Callable[[Saved], About]) -> bool:
    """Whether it is the last one before an upgrade, or the last one of its cloud."""
    try:
        for key in ("release", "cloud"):
            if own := getattr(about(one), key):
                known = filter(None, (getattr(about(other), key) for other in later))
                if next(known, None) != own:
                    return True
    except B2ctError:  # one of them cannot be read, so it may be
        return True
    return later[0].anew


def tidy(restic: Restic, site: str, keep: Retention, newest: str) -> None:
    """Remove the backups that were cut off or are not kept; tag the parts of the others.

    :param newest: stays even if a wrong clock makes it look old.
    """
    restic.unlock()
    snapshots = site_snapshots(restic, site)
    backups = sorted(backups_in(snapshots), key=lambda one: one.name == newest)
    names = kept(backups, keep, partial(described, restic))
    kept_backups = [backup for backup in backups if backup.name in names]
    needed_ids = {part_id for backup in kept_backups for part_id in backup.snapshots.values()}
    needed_ids |= {backup.mark for backup in kept_backups}
    # The tag is for admins who open a backup with restic alone, and for earlier b2ct releases.
    untagged_ids = [
        snapshot["id"]
        for snapshot in snapshots
        if snapshot["id"] in needed_ids and WHOLE not in snapshot["tags"]
    ]
    expired_ids = [snapshot["id"] for snapshot in snapshots if snapshot["id"] not in needed_ids]
    _run_in_batches(restic, ("tag", "--add", WHOLE), untagged_ids)
    _run_in_batches(restic, ("forget",), expired_ids)
    if expired_ids:
        restic.run("prune")


def _run_in_batches(restic: Restic, args: Sequence[str], snapshot_ids: Sequence[str]) -> None:
    """Run a restic command on snapshots, in batches that fit on a command line."""
    for start in range(0, len(snapshot_ids), _AT_ONCE):
        restic.run(*args, *snapshot_ids[start : start + _AT_ONCE])
