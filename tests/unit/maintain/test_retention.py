"""Test which backups the retention policy keeps."""

from __future__ import annotations

from b2ct.errors import B2ctError
from b2ct.maintain.backups.retention import backups_to_keep
from b2ct.maintain.backups.saved import BackupMetadata, StoredBackup
from b2ct.model.services.backup import Retention

KEEP_LAST_TWO = Retention(last=2, daily=0, weekly=0, monthly=0)


def kept_indexes(*backups, keep=KEEP_LAST_TWO):
    """Apply retention to these backups, and return the indexes of those kept, as digits.

    Each backup is given as its OpenNebula release, or as a dict of its fields.
    """
    all_backups = []
    for index, spec in enumerate(backups):
        fields = spec if isinstance(spec, dict) else {"about": BackupMetadata("a", spec)}
        all_backups.append(
            StoredBackup(str(index), snapshots={}, **{"time": "2026-12-01T01:30:00Z"} | fields)
        )
    return "".join(sorted(backups_to_keep(all_backups, keep, lambda backup: backup.about)))


def test_last_five_backups_are_kept_by_default_even_on_one_day():
    assert kept_indexes(*["7.4.0"] * 7, keep=Retention()) == "23456"


def test_last_backup_of_each_day_week_and_month_is_kept():
    """The digits index ``days``: 1 ends October, 3 ends a week, and 5 to 8 are the last days."""
    days = ("10-30", "10-31", "11-20", "11-21", "11-23", "11-24", "11-25", "11-26", "11-26")
    backups = [{"time": f"2026-{day}T01:30:00.123456789+01:00"} for day in days]
    assert kept_indexes(*backups, keep=Retention(last=2, daily=3, weekly=2, monthly=2)) == "135678"


def test_last_backup_before_each_upgrade_is_kept():
    """Backups 1 and 4 end their releases (None is unknown); 7 and 8 are the last two."""
    assert (
        kept_indexes("7.0.1", "7.0.1", "7.0.2", None, "7.0.2", None, "7.4.0", "7.4.0", "7.4.0")
        == "1478"
    )


def test_last_backup_of_a_replaced_cloud_is_kept():
    """Backup 1 is the last of the first cloud; 3 and 4 are the last two."""
    other_cloud = {"about": BackupMetadata("b", "7.4.0")}
    assert kept_indexes("7.4.0", "7.4.0", other_cloud, other_cloud, other_cloud) == "134"


def test_backup_whose_parts_a_kept_backup_reuses_is_kept():
    """Backups 4 and 5 are the last two; 4 needs backup 2, which needs backup 1.

    ``lenders`` pairs each reused part with the name of the backup that has its data.
    """
    later_backups = [{"lenders": (("images", "1"),)}, {}, {"lenders": (("batch", "2"),)}, {}]
    assert kept_indexes({}, {}, *later_backups) == "1245"


def test_backups_reusing_old_database_do_not_displace_others():
    """Backups 3 to 5 only reuse the database of backup 2, as ``lenders`` records.

    They do not count towards the last two, so 1 and 2 are kept, as well as the newest.
    """
    assert kept_indexes({}, {}, {}, *[{"lenders": (("database", "2"),)}] * 3) == "125"


def test_unreadable_backup_and_its_predecessor_are_kept():
    """Without backup 2's metadata, either could be the last one before an upgrade."""

    def read_metadata(backup):
        if backup.name == "2":
            raise B2ctError("a pack is damaged")
        return BackupMetadata("a", "7.4.0")

    all_backups = [
        StoredBackup(str(index), snapshots={}, time="2026-12-01T01:30:00Z") for index in range(6)
    ]
    assert backups_to_keep(all_backups, KEEP_LAST_TWO, read_metadata) == {"1", "2", "4", "5"}
