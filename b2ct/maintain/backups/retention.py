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
    names = {
        one.name for one in (*backups[-1:], *with_database[-keep.last :], *sound[-keep.last :])
    }
    for kind, form in _PERIODS.items():
        last = {datetime.fromisoformat(one.time).strftime(form): one.name for one in backups}
        names.update([*last.values()][::-1][: getattr(keep, kind)])
    for place, one in enumerate(backups):
        if one.name not in names and _ends_an_era(one, backups[place + 1 :], about):
            names.add(one.name)
    lenders = {
        backup.name: {name for _, name in (*backup.lenders, *backup.emptied.items())}
        for backup in backups
    }
    while needed := {lender for name in names for lender in lenders.get(name, ())} - names:
        names |= needed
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
    needed = {it for one in backups if one.name in names for it in one.snapshots.values()}
    needed |= {one.mark for one in backups if one.name in names}
    # For who opens a backup with restic alone, and for earlier releases of b2ct.
    bare = [one["id"] for one in snapshots if one["id"] in needed and WHOLE not in one["tags"]]
    old = [one["id"] for one in snapshots if one["id"] not in needed]
    for words, ids in ((("tag", "--add", WHOLE), bare), (("forget",), old)):
        for first in range(0, len(ids), _AT_ONCE):
            restic.run(*words, *ids[first : first + _AT_ONCE])
    if old:
        restic.run("prune")
