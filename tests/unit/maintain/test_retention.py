"""Which backups stay."""

from __future__ import annotations

from b2ct.errors import B2ctError
from b2ct.maintain.backups.retention import backups_to_keep
from b2ct.maintain.backups.saved import BackupMetadata, StoredBackup
from b2ct.model.services.backup import Retention

FEW = Retention(last=2, daily=0, weekly=0, monthly=0)


def made(*backups, keep=FEW):
    """Each is a release, or the keys of a backup; its name is its place."""
    every = []
    for place, one in enumerate(backups):
        keys = one if isinstance(one, dict) else {"about": BackupMetadata("a", one)}
        every.append(
            StoredBackup(str(place), snapshots={}, **{"time": "2026-12-01T01:30:00Z"} | keys)
        )
    return "".join(sorted(backups_to_keep(every, keep, lambda one: one.about)))


def test_the_last_few_stay_even_on_one_day():
    assert made(*["7.4.0"] * 7, keep=Retention()) == "23456"


def test_the_last_one_of_each_period_stays():
    days = ("10-30", "10-31", "11-20", "11-21", "11-23", "11-24", "11-25", "11-26", "11-26")
    backups = [{"time": f"2026-{day}T01:30:00.123456789+01:00"} for day in days]
    assert made(*backups, keep=Retention(last=2, daily=3, weekly=2, monthly=2)) == "135678"


def test_the_last_one_before_each_upgrade_stays():
    assert made("7.0.1", "7.0.1", "7.0.2", None, "7.0.2", None, "7.4.0", "7.4.0", "7.4.0") == "1478"


def test_the_last_one_of_a_cloud_stays():
    other = {"about": BackupMetadata("b", "7.4.0")}
    assert made("7.4.0", "7.4.0", other, other, other) == "134"


def test_what_a_kept_backup_needs_stays():
    needs = [{"lenders": (("images", "1"),)}, {}, {"lenders": (("batch", "2"),)}, {}]
    assert made({}, {}, *needs) == "1245"


def test_backups_without_a_database_of_their_own_displace_none():
    assert made({}, {}, {}, *[{"lenders": (("database", "2"),)}] * 3) == "125"


def test_a_backup_that_cannot_be_read_stays_with_the_one_before_and_others_go():
    def about(one):
        if one.name == "2":
            raise B2ctError("a pack is damaged")
        return BackupMetadata("a", "7.4.0")

    every = [
        StoredBackup(str(place), snapshots={}, time="2026-12-01T01:30:00Z") for place in range(6)
    ]
    assert backups_to_keep(every, FEW, about) == {"1", "2", "4", "5"}
