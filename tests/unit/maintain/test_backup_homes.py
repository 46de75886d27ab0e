"""Test backup and restore of the batch queue's home directories, with real restic and tar."""

from __future__ import annotations

import shutil
import time

import pytest

from b2ct.maintain.backups import backup, saved
from b2ct.maintain.site import RunningSite
from tests.support.maintain.backup import restic  # noqa: F401 - a fixture
from tests.support.maintain.home_backups import FILES, HOME_ROOT, add_batch_queue, backup_problems
from tests.support.maintain.nightly_backups import DATASTORES, BackupSite
from tests.support.maintain.releases import give_nodes_own_etc

pytestmark = pytest.mark.slow
#: A tar wrapper that truncates anna's sparse file once, while tar reads it.
SHRINKING_TAR = f"""#!/bin/sh
cat >/run/names
if grep -q {HOME_ROOT} /run/names && [ ! -e /run/once ]; then
    : >/run/once
    set -- "$@" --checkpoint=3 \
'--checkpoint-action=exec=truncate -s 100001 /{HOME_ROOT}/anna/output'
fi
exec /usr/bin/tar --sort=name "$@" </run/names
"""


def add_shrinking_file(bench):
    """Add a sparse file to anna's home directory, and a tar that truncates it while reading."""
    with bench.put("control1", f"{HOME_ROOT}/anna/output", "x" * 200_000).open("ab") as file:
        file.truncate(1 << 22)
    bench.program(bench.nodes / "bin/tar", SHRINKING_TAR)


@pytest.fixture
def backup_site(bench, restic, failing_checks, monkeypatch):  # noqa: F811 - the fixture
    """Return the backup helper for a site with a batch queue and filled home directories."""
    add_batch_queue(bench)
    for file, text in FILES.items():
        bench.put("control1", f"{HOME_ROOT}/{file}", text)
    monkeypatch.setattr(RunningSite, "deploy", lambda *_, **__: [])
    return BackupSite(bench, restic, monkeypatch)


def lose_homes(backup_site):
    shutil.rmtree(backup_site.control / HOME_ROOT)
    (backup_site.control / HOME_ROOT).mkdir()


def homes_are_intact(backup_site):
    return all(
        (backup_site.control / HOME_ROOT / file).read_text() == text for file, text in FILES.items()
    )


def backup_days_ago(backup_site, days):
    """Make a backup whose timestamp is ``days`` days in the past."""
    timestamp = time.strftime("%Y-%m-%d %H:%M:%S", time.localtime(time.time() - days * 86400))
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(backup.time, "strftime", lambda *_: timestamp)
        backup_site.backup()


def test_sparse_file_shrinking_during_backup_loses_no_other_file(backup_site, bench):
    """The file shrinks while tar reads it, so the home directories are saved a second time."""
    add_shrinking_file(bench)
    backup_site.backup()
    assert backup_site.saved_files("batch")[f"{HOME_ROOT}/anna/output"] == "x" * 100_001
    assert len(backup_site.restic.snapshots("--path=/batch.tar")) == 1, (
        "the first attempt is removed"
    )
    lose_homes(backup_site)
    assert "changed while" not in bench.b2ct("restore", "--only", "batch").output
    assert homes_are_intact(backup_site)


def test_grid_job_files_are_not_saved_and_do_not_block_restore(backup_site, bench):
    """Files under .grid, such as a job's credentials, do not count as home directory content."""
    job_file = f"{HOME_ROOT}/.grid/job/proxy"
    bench.put("control1", job_file, "a credential")
    backup_site.backup()
    assert job_file not in backup_site.saved_files("batch")
    lose_homes(backup_site)
    bench.put("control1", job_file, "a credential")
    bench.b2ct("restore", "--only", "batch")
    assert homes_are_intact(backup_site)


def test_damaged_tar_archive_fails_the_backup(backup_site, bench):
    """The fake tar appends a block of junk to its archive."""
    script = '#!/bin/sh\n/usr/bin/tar "$@"; printf "%512s" surplus\n'
    bench.program(bench.nodes / "bin/tar", script)
    assert "the archive is damaged after" in backup_site.backup(code=1)
    assert not backup_site.complete_backups()


def test_a_part_that_cannot_be_read_makes_the_backup_overdue(backup_site, bench):
    """The home directories (part ``batch``) are moved away, so backups cannot read them.

    The backup check reports the part as lacking or, if an earlier backup has it, gives that copy's
    age.
    """
    moved_homes = backup_site.control / "srv/away"
    (backup_site.control / HOME_ROOT).rename(moved_homes)
    backup_site.backup(code=1)
    assert backup_problems(bench) == ["the last backup lacks the part batch: run b2ct backup"]
    moved_homes.rename(backup_site.control / HOME_ROOT)
    for snapshot in backup_site.restic.snapshots():
        backup_site.restic.run("forget", snapshot["id"])
    backup_days_ago(backup_site, 2)
    (backup_site.control / HOME_ROOT).rename(moved_homes)
    for _ in range(2):
        backup_site.backup(code=1)
    message = "the last backup of the part batch is 48 hours old: run b2ct backup"
    assert backup_problems(bench) == [message]
    assert message in bench.b2ct("verify", "control1", "--only", "backup").stdout
    assert "batch: last read on" in bench.b2ct("backup list").stdout


def test_images_that_are_all_missing_make_the_backup_overdue(backup_site, bench):
    """The new backup can only reuse the two-day-old copy, so the backup check reports its age."""
    backup_site.add_image("os")
    backup_days_ago(backup_site, 2)
    (backup_site.control / DATASTORES / "1/os").unlink()
    backup_site.backup()
    assert "the part images is 48 hours old" in backup_problems(bench)[0]


@pytest.mark.parametrize("skeleton_files", [(), (".profile",)])
def test_emptied_homes_fail_backup_and_restore_names_full_backup(
    backup_site, bench, skeleton_files
):
    """Home directories also count as empty if they hold only a file from the deployment.

    The last backup with their data outlives ``keep.last``. The restore refuses the empty backups,
    and says which one to use.
    """
    backup_site.configure(keep={"last": 2, "daily": 0, "weekly": 0, "monthly": 0})
    for index in range(20):
        bench.put("control1", f"{HOME_ROOT}/anna/{index}", "data" * 2000)
    backup_days_ago(backup_site, 2)
    (full_backup,) = backup_site.complete_backups()
    lose_homes(backup_site)
    for name in skeleton_files:
        bench.put("control1", f"{HOME_ROOT}/anna/{name}", "of the deployment")
    for _ in range(2):
        assert f"empty{' (1 file' * len(skeleton_files)}" in backup_site.backup(code=1)
    assert backup_site.complete_backups()[0].name == full_backup.name, "retention keeps it"
    assert "the part batch is 48 hours old" in backup_problems(bench)[0]
    assert "batch: 22 files" in bench.b2ct("backup list").stdout
    restore_args = "restore", "--only", "batch", "--consent"
    assert f"--backup {full_backup.name}" in bench.b2ct(*restore_args, code=2).output
    bench.b2ct(*restore_args, "--backup", full_backup.name)
    assert homes_are_intact(backup_site)


def test_consent_to_empty_homes_is_needed_only_once(backup_site):
    backup_site.backup()
    lose_homes(backup_site)
    backup_site.backup("--consent")
    backup_site.backup()
    assert not backup_site.complete_backups()[-1].emptied


def test_empty_homes_in_backup_by_older_b2ct_are_detected(backup_site, bench):
    """Old backups record no file counts; "fu11" and "empty" are the names of two of them."""
    backup_site.save_legacy_backup("fu11", {"batch": [HOME_ROOT]})
    lose_homes(backup_site)
    backup_site.save_legacy_backup("empty", {"batch": [HOME_ROOT]}, day="2020-01-02")
    assert "--backup fu11" in bench.b2ct("restore", "--only", "batch", code=2).output
    assert "has no files" in bench.b2ct("restore", "--only", "batch", "--backup", "empty").output
    assert "the backup fu11 has its data" in backup_site.backup(code=1)


def test_batch_restore_loads_bursting_hours_and_names_lost_ca(backup_site, bench):
    """The hours used in a remote cloud are saved and restored with the home directories.

    The fake b2ct-overflow reports them for the backup, and logs what the restore loads.
    """
    bench.data["vpn"] = {"endpoint": "10.20.0.11"}
    cloud = {"kind": "opennebula", "endpoint": "https://cloud.example.org/RPC2", "user": "ada"}
    cloud |= {"type": "small", "overflow_of": "jobs", "number": 3, "hours_per_month": 100}
    bench.data["clouds"] = {"padova": cloud | {"operator_can_read_all_jobs_and_homes": True}}
    bench.save()
    give_nodes_own_etc(bench)
    program = "#!/bin/sh\ncase $1 in report) echo the hours ;; load) cat >>$NODES/log ;; esac\n"
    bench.program(bench.nodes / "sbin/b2ct-overflow", program)
    bench.program(bench.nodes / "bin/systemctl", "#!/bin/sh\n")
    backup_site.backup()
    lose_homes(backup_site)
    shutil.rmtree(backup_site.control / "etc/b2ct/ca")
    output = bench.b2ct("restore", "--only", "batch").output
    assert homes_are_intact(backup_site) and bench.log() == ["the hours"]
    assert "no node has the certificate authority" in output and "--only authority" in output


def test_repeated_restore_check_fails_if_homes_are_lost_again(
    backup_site, bench, failing_checks, monkeypatch
):
    """After a failed final check, running the restore again repeats only that check.

    If the home directories are lost meanwhile, the admin must give up that restore and start a new
    one.
    """
    monkeypatch.setattr("b2ct.maintain.backups.restore._CHECKS_S", 0)
    restore_args = "restore", "--only", "batch"
    backup_site.backup()
    lose_homes(backup_site)
    failing_checks.add("node1")
    bench.b2ct(*restore_args, code=1)
    assert "only its check is repeated" in bench.b2ct(*restore_args, code=1).output
    failing_checks.clear()
    lose_homes(backup_site)
    assert "no node has the homes of the batch queue" in bench.b2ct(*restore_args, code=2).output
    bench.b2ct("give-up", "restore", "check")
    bench.b2ct(*restore_args)
    assert homes_are_intact(backup_site)


def test_a_backup_of_a_newer_b2ct_is_neither_read_nor_removed(backup_site, bench, monkeypatch):
    with monkeypatch.context() as patch:
        patch.setattr(saved, "FORMAT", 2)
        backup_site.backup()
    # The parts of a backup have the same time, so restic lists them in any order.
    before = {snapshot["id"] for snapshot in backup_site.restic.snapshots()}
    for command, *options in (("backup", "--init"), ("backup list",), ("restore",)):
        assert "newer b2ct: it has format '2'" in bench.b2ct(command, *options, code=2).output
    assert {snapshot["id"] for snapshot in backup_site.restic.snapshots()} == before
