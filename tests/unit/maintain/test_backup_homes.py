"""The batch queue's home directories in `b2ct backup` and `b2ct restore`, with restic and tar."""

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
#: Shortens anna's sparse file once, while tar reads it.
SHRINKING_TAR = f"""#!/bin/sh
cat >/run/names
if grep -q {HOME_ROOT} /run/names && [ ! -e /run/once ]; then
    : >/run/once
    set -- "$@" --checkpoint=3 '--checkpoint-action=exec=truncate -s 100001 /{HOME_ROOT}/anna/output'
fi
exec /usr/bin/tar --sort=name "$@" </run/names
"""


def add_shrinking_file(bench):
    with bench.put("control1", f"{HOME_ROOT}/anna/output", "x" * 200_000).open("ab") as file:
        file.truncate(1 << 22)
    bench.program(bench.nodes / "bin/tar", SHRINKING_TAR)


@pytest.fixture
def nights(bench, restic, failing_checks, monkeypatch):  # noqa: F811 - the fixture
    add_batch_queue(bench)
    for file, text in FILES.items():
        bench.put("control1", f"{HOME_ROOT}/{file}", text)
    monkeypatch.setattr(RunningSite, "deploy", lambda *_, **__: [])
    return BackupSite(bench, restic, monkeypatch)


def lose_homes(nights):
    shutil.rmtree(nights.control / HOME_ROOT)
    (nights.control / HOME_ROOT).mkdir()


def has_homes(nights):
    return all(
        (nights.control / HOME_ROOT / file).read_text() == text for file, text in FILES.items()
    )


def backup_days_ago(nights, days):
    moment = time.strftime("%Y-%m-%d %H:%M:%S", time.localtime(time.time() - days * 86400))
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(backup.time, "strftime", lambda *_: moment)
        nights.backup()


def test_a_sparse_file_that_shrinks_costs_no_other_file(nights, bench):
    add_shrinking_file(bench)
    nights.backup()
    assert nights.saved_files("batch")[f"{HOME_ROOT}/anna/output"] == "x" * 100_001
    assert len(nights.restic.snapshots("--path=/batch.tar")) == 1, "the first attempt is removed"
    lose_homes(nights)
    assert "changed while" not in bench.b2ct("restore", "--only", "batch").output
    assert has_homes(nights)


def test_grid_jobs_are_not_saved_and_do_not_hold_up_a_restore(nights, bench):
    job_file = f"{HOME_ROOT}/.grid/job/proxy"
    bench.put("control1", job_file, "a credential")
    nights.backup()
    assert job_file not in nights.saved_files("batch")
    lose_homes(nights)
    bench.put("control1", job_file, "a credential")
    bench.b2ct("restore", "--only", "batch")
    assert has_homes(nights)


def test_a_damaged_archive_is_no_backup(nights, bench):
    script = '#!/bin/sh\n/usr/bin/tar "$@"; printf "%512s" surplus\n'
    bench.program(bench.nodes / "bin/tar", script)
    assert "the archive is damaged after" in nights.backup(code=1)
    assert not nights.complete_backups()


def test_a_part_that_cannot_be_read_makes_the_backup_overdue(nights, bench):
    away = nights.control / "srv/away"
    (nights.control / HOME_ROOT).rename(away)
    nights.backup(code=1)
    assert backup_problems(bench) == ["the last backup lacks the part batch: run b2ct backup"]
    away.rename(nights.control / HOME_ROOT)
    for snapshot in nights.restic.snapshots():
        nights.restic.run("forget", snapshot["id"])
    backup_days_ago(nights, 2)
    (nights.control / HOME_ROOT).rename(away)
    for _ in range(2):
        nights.backup(code=1)
    message = "the last backup of the part batch is 48 hours old: run b2ct backup"
    assert backup_problems(bench) == [message]
    assert message in bench.b2ct("verify", "control1", "--only", "backup").stdout
    assert "batch: last read on" in bench.b2ct("backup list").stdout


def test_images_that_are_all_missing_make_the_backup_overdue(nights, bench):
    nights.add_image("os")
    backup_days_ago(nights, 2)
    (nights.control / DATASTORES / "1/os").unlink()
    nights.backup()
    assert "the part images is 48 hours old" in backup_problems(bench)[0]


@pytest.mark.parametrize("skeleton", [(), (".profile",)])
def test_homes_that_have_become_empty_are_reported_and_not_restored_unasked(
    nights, bench, skeleton
):
    nights.configure(keep={"last": 2, "daily": 0, "weekly": 0, "monthly": 0})
    for number in range(20):
        bench.put("control1", f"{HOME_ROOT}/anna/{number}", "data" * 2000)
    backup_days_ago(nights, 2)
    (full,) = nights.complete_backups()
    lose_homes(nights)
    for name in skeleton:
        bench.put("control1", f"{HOME_ROOT}/anna/{name}", "of the deployment")
    for _ in range(2):
        assert f"empty{' (1 file' * len(skeleton)}" in nights.backup(code=1)
    assert nights.complete_backups()[0].name == full.name, "retention keeps it"
    assert "the part batch is 48 hours old" in backup_problems(bench)[0]
    assert "batch: 22 files" in bench.b2ct("backup list").stdout
    restore = "restore", "--only", "batch", "--consent"
    assert f"--backup {full.name}" in bench.b2ct(*restore, code=2).output
    bench.b2ct(*restore, "--backup", full.name)
    assert has_homes(nights)


def test_an_admin_accepts_empty_homes_once(nights):
    nights.backup()
    lose_homes(nights)
    nights.backup("--consent")
    nights.backup()
    assert not nights.complete_backups()[-1].emptied


def test_homes_that_an_earlier_release_saved_empty_are_noticed(nights, bench):
    nights.save_legacy_backup("fu11", {"batch": [HOME_ROOT]})
    lose_homes(nights)
    nights.save_legacy_backup("empty", {"batch": [HOME_ROOT]}, day="2020-01-02")
    assert "--backup fu11" in bench.b2ct("restore", "--only", "batch", code=2).output
    assert "has no files" in bench.b2ct("restore", "--only", "batch", "--backup", "empty").output
    assert "the backup fu11 has its data" in nights.backup(code=1)


def test_a_lost_controller_gets_its_hours_back_and_other_lost_parts_are_named(nights, bench):
    bench.data["vpn"] = {"endpoint": "10.20.0.11"}
    cloud = {"kind": "opennebula", "endpoint": "https://cloud.example.org/RPC2", "user": "ada"}
    cloud |= {"type": "small", "overflow_of": "jobs", "number": 3, "hours_per_month": 100}
    bench.data["clouds"] = {"padova": cloud | {"operator_can_read_all_jobs_and_homes": True}}
    bench.save()
    give_nodes_own_etc(bench)
    program = "#!/bin/sh\ncase $1 in report) echo the hours ;; load) cat >>$NODES/log ;; esac\n"
    bench.program(bench.nodes / "sbin/b2ct-overflow", program)
    bench.program(bench.nodes / "bin/systemctl", "#!/bin/sh\n")
    nights.backup()
    lose_homes(nights)
    shutil.rmtree(nights.control / "etc/b2ct/ca")
    said = bench.b2ct("restore", "--only", "batch").output
    assert has_homes(nights) and bench.log() == ["the hours"]
    assert "no node has the certificate authority" in said and "--only authority" in said


def test_a_repeated_final_check_does_not_pass_for_homes_that_are_lost_again(
    nights, bench, failing_checks, monkeypatch
):
    monkeypatch.setattr("b2ct.maintain.backups.restore._CHECKS_S", 0)
    restore = "restore", "--only", "batch"
    nights.backup()
    lose_homes(nights)
    failing_checks.add("node1")
    bench.b2ct(*restore, code=1)
    assert "only its check is repeated" in bench.b2ct(*restore, code=1).output
    failing_checks.clear()
    lose_homes(nights)
    assert "no node has the homes of the batch queue" in bench.b2ct(*restore, code=2).output
    bench.b2ct("give-up", "restore", "check")
    bench.b2ct(*restore)
    assert has_homes(nights)


def test_a_backup_of_a_newer_b2ct_is_neither_read_nor_removed(nights, bench, monkeypatch):
    with monkeypatch.context() as patch:
        patch.setattr(saved, "FORMAT", 2)
        nights.backup()
    before = nights.restic.snapshots()
    for command, *words in (("backup", "--init"), ("backup list",), ("restore",)):
        assert "newer b2ct: it has format '2'" in bench.b2ct(command, *words, code=2).output
    assert nights.restic.snapshots() == before
