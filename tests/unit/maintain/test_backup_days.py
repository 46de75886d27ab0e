"""Test ``b2ct backup`` under failures and concurrent changes, with the real restic and tar."""

from __future__ import annotations

import json
import os
import shutil
import subprocess
import time

import pytest

from b2ct.maintain.backups import backup
from b2ct.maintain.backups.restic import Restic
from tests.support.doubles.oned import attributes as attrs
from tests.support.maintain.backup import FILES, PASSWORD, restic  # noqa: F401 - a fixture
from tests.support.maintain.control import make_ha_pair
from tests.support.maintain.nightly_backups import (
    DATASTORES,
    ONE_KEY_FILE,
    VERSION_FILE,
    BackupSite,
    backup_site,
)
from tests.support.maintain.restore import IMAGE_FILE, RestoreSite

__all__ = ["backup_site"]  # for pytest

pytestmark = pytest.mark.slow


def test_backup_of_new_cloud_needs_consent_and_keeps_old_backup(backup_site, bench):
    """Another ``one_key``, or a database without its VMs, looks like a redeployed cloud.

    The old cloud's last backup then outlives ``keep.last``. ``about`` is a backup's metadata, in
    which ``machines`` counts the VMs.
    """
    backup_site.configure(keep={"last": 2, "daily": 0, "weekly": 0, "monthly": 0}, images=False)
    backup_site.add_image("os")
    bench.stage.add_vm("node1")
    backup_site.backup()
    assert "OpenNebula 7.4.0, machines: 1, images: 1" in bench.b2ct("backup list").stdout
    (first,) = json.loads(bench.b2ct("backup list", "--json").stdout)["backups"]
    bench.put("control1", ONE_KEY_FILE, "deployed by mistake\n")
    assert "another cloud" in backup_site.backup(code=2)
    bench.put("control1", ONE_KEY_FILE, "the first cloud\n")
    bench.oned.world.pool("vm").clear()
    assert "its database is new" in backup_site.backup(code=2)
    backup_site.backup("--consent")
    backup_site.backup()
    backup_site.backup()
    assert [saved_backup.about.machines for saved_backup in backup_site.complete_backups()] == [
        1,
        0,
        0,
    ]
    assert backup_site.complete_backups()[0].name == first["name"] and first["about"]["cloud"]


def test_rotated_ca_and_terminated_vms_are_still_the_same_cloud(backup_site, bench):
    """No ``--consent`` is needed. State 6 is DONE, and ``about.machines`` is the saved VM count."""
    vm_id = bench.stage.add_vm("node1")
    backup_site.backup()
    bench.put("control1", "etc/b2ct/ca/key.pem", "rotated")
    bench.oned.world.get("vm", vm_id).update(state=6, lcm=0)
    backup_site.backup()
    assert [saved_backup.about.machines for saved_backup in backup_site.complete_backups()] == [
        1,
        0,
    ]


def test_backup_by_older_b2ct_is_listed_reused_and_retained(backup_site, bench):
    """A backup without metadata, named "0ld", is treated like any other.

    It identifies the cloud by its ``one_key``, supplies an image that has since been lost, and
    outlives ``keep.last`` as the last backup before an upgrade.
    """
    backup_site.configure(keep={"last": 2, "daily": 0, "weekly": 0, "monthly": 0})
    backup_site.add_image("os")
    bench.put("control1", VERSION_FILE, "7.0.2\n")
    parts = {
        "opennebula": [ONE_KEY_FILE, VERSION_FILE],
        "database": ["etc/one"],
        "images": [f"{DATASTORES}/1/os"],
    }
    backup_site.save_legacy_backup("0ld", parts)
    assert "Ceph" in bench.b2ct("backup list").stdout
    bench.put("control1", ONE_KEY_FILE, "deployed by mistake\n")
    assert "another cloud" in backup_site.backup(code=2)
    bench.put("control1", ONE_KEY_FILE, "the first cloud\n")
    bench.put("control1", VERSION_FILE, "7.4.0\n")
    (backup_site.control / DATASTORES / "1/os").unlink()
    backup_site.backup()
    backup_site.backup()
    assert backup_site.saved_files("images") == {"1/os": "data of os"}
    assert backup_site.complete_backups()[0].name == "0ld", "it is the last one before the upgrade"


def test_missing_image_is_reported_and_taken_from_last_backup(backup_site, bench):
    """The lost image is sparse and has a long name; the image ``never`` is in no backup.

    ``about.missing`` holds a message for each item that the backup could not read from a node.
    """
    long_name = "l" * 120
    lost_id, _, never_saved_id = map(backup_site.add_image, (long_name, "stays", "never"))
    bench.put("control1", f"{DATASTORES}/1/{long_name}.snap/0", "a snapshot")
    with (backup_site.control / DATASTORES / "1" / long_name).open("ab") as file:
        for index in range(1, 40):  # more holes than one tar header can list
            file.truncate(index << 16)
            file.write(b"x")
            file.flush()
    (backup_site.control / DATASTORES / "1/never").unlink()
    assert f"image {never_saved_id} is not saved" in backup_site.backup()
    files_before = backup_site.saved_files("images")
    (backup_site.control / DATASTORES / "1" / long_name).unlink()
    bench.put("control1", f"{DATASTORES}/1/stays", "newer")
    assert f"image {lost_id} is not saved" in backup_site.backup()
    assert (
        backup_site.saved_files("images") == files_before | {"1/stays": "newer"}
        and len(files_before) == 3
    )
    lost_message, never_saved_message = sorted(backup_site.complete_backups()[-1].about.missing)
    assert "has the copy of" in lost_message and "copy" not in never_saved_message


def test_image_deleted_and_vm_resumed_during_backup_are_skipped(backup_site, bench, monkeypatch):
    """Their files vanish just before tar runs; each gets a note, but is not listed as missing."""
    deleted_image = backup_site.add_image("deleted")
    _ = backup_site.add_image("stays")
    resumed_vm = bench.stage.add_vm("node1", state="undeployed")
    bench.put("control1", f"{DATASTORES}/0/{resumed_vm}/disk.0")
    backup_site.before_tar(f"rm -r /{DATASTORES}/1/deleted /{DATASTORES}/0/{resumed_vm}")

    def progress(phase, *_):
        if phase == "saving images":
            bench.oned.world.pool("image").pop(str(deleted_image), None)
            bench.oned.world.get("vm", resumed_vm).update(state=3, lcm=3)

    with bench.running() as running_site:
        backup_run = backup.backup(running_site, backup_site.restic, progress, create=False)
        backup_run.perform()
    assert backup_run.good and len(backup_run.notes) == 2
    assert backup_site.saved_files("images") == {"1/stays": "data of stays"}
    assert backup_site.complete_backups()[-1].about.missing == ()


def test_image_that_changes_while_read_keeps_its_previous_copy(backup_site, bench):
    """A tar checkpoint action appends to the image "torn" while tar reads it."""
    backup_site.add_image("torn")
    backup_site.add_image("stays")
    backup_site.backup()
    changing_file = f"/{DATASTORES}/1/torn"
    bench.put("control1", changing_file[1:], "x" * 100_000)
    backup_site.before_tar(
        f"set -- \"$@\" --checkpoint=2 '--checkpoint-action=exec=echo >>{changing_file}'"
    )
    assert "changed as we read it" in backup_site.backup()
    assert backup_site.saved_files("images") == {
        "1/torn": "data of torn",
        "1/stays": "data of stays",
    }


def test_ha_pair_with_first_node_down_reuses_ca_of_older_backup(backup_site, bench):
    """Only control1 has the CA, which is the backup part ``authority``.

    While it is down, each backup refers to the older copy and lists the part as missing. Retention
    must keep the backup that holds that copy.
    """
    backup_site.configure(keep={"last": 2, "daily": 0, "weekly": 0, "monthly": 0})
    make_ha_pair(bench, "pacemaker")
    bench.data["mariadb"] = {"mode": "galera", "arbitrator": "node1"}
    bench.save()
    shutil.copytree(backup_site.control / "var/lib/one", bench.nodes / "control2/var/lib/one",
                    dirs_exist_ok=True)  # fmt: skip
    bench.put("control2", "etc/one/oned.conf")
    backup_site.backup()
    bench.put("control1", "down")
    for night in range(3):
        bench.put("control2", "etc/one/oned.conf", f"night {night}")
        assert "it is taken from the backup" in backup_site.backup(code=1)
    backup_with_ca, _, last = backup_site.complete_backups()
    assert backup_site.saved_files("opennebula", last)["etc/one/oned.conf"] == "night 2"
    assert (
        backup_site.saved_files("authority", last)["etc/b2ct/ca/key.pem"]
        == FILES["etc/b2ct/ca/key.pem"]
    )
    assert last.snapshots["authority"] == backup_with_ca.snapshots["authority"]
    assert "authority" in last.about.missing[0]


def test_failed_dump_is_taken_from_another_galera_member(backup_site, bench):
    bench.data["mariadb"] = {"mode": "galera", "nodes": ["control1", "node2", "node3"]}
    bench.save()
    bench.program(backup_site.control / "bin/b2ct-database-backup", "#!/bin/sh\nexit 1\n")
    assert "it is saved from node2" in backup_site.backup()


@pytest.mark.parametrize("upgrade_finished", [False, True])
def test_backup_is_not_marked_complete_if_upgrade_overlaps_it(backup_site, bench, upgrade_finished):
    """While the database is read, an OpenNebula upgrade either finishes or is in progress."""

    def progress(phase, *_):
        if phase == "reading database" and upgrade_finished:
            bench.put("control1", VERSION_FILE, "7.6.0\n")
        elif phase == "reading database":
            with bench.running() as other_session:
                other_session.job("upgrade").at("Migrate the database")

    with bench.running() as running_site:
        backup_run = backup.backup(running_site, backup_site.restic, progress, create=False)
        backup_run.perform()
    assert not backup_run.good and not backup_site.complete_backups()


def test_database_and_keys_are_saved_without_oned(backup_site, bench):
    """A wrong password locks b2ct out of oned, so it can neither count VMs nor list images."""
    bench.put("control1", "var/lib/one/.one/one_auth", "oneadmin:wrong\n")
    backup_site.backup(code=1)
    (saved,) = backup_site.complete_backups()
    assert {"database", "opennebula", "authority"} == saved.snapshots.keys()
    assert saved.about.machines is None and "images" in saved.about.missing[0]


def test_failed_dump_reuses_older_database_and_records_its_age(backup_site, bench):
    """With no earlier dump, the backup is incomplete; with one, that dump is reused.

    The VM count (``about.machines``) then stays that of the old dump, and ``older`` holds its time.
    """
    status_file = backup_site.control / "var/lib/b2ct/backup"
    dump_program = bench.nodes / "bin/b2ct-database-backup"
    working_script = dump_program.read_text()
    bench.program(dump_program, "#!/bin/sh\nexit 1\n")
    backup_site.backup(code=1)
    assert not backup_site.complete_backups()
    bench.program(dump_program, working_script)
    backup_site.backup()
    bench.program(dump_program, "#!/bin/sh\nexit 1\n")
    bench.stage.add_vm("node1")
    backup_site.backup(code=1)
    first, second = backup_site.complete_backups()
    assert first.about.machines == second.about.machines == 0
    assert second.older == {"database": first.time}
    assert json.loads(status_file.read_text())["oldest"] == "database"


def test_backup_handles_many_odd_file_names_and_ceph_datastore(backup_site, bench):
    """700 names of 200 characters, one with a newline, and a VM's folder on Ceph are saved."""
    names = [f"{number:0200}" for number in range(700)] + ["a line\nbreak"]
    for number, name in enumerate(names):
        bench.oned.world.get("image", backup_site.add_image(f"i{number}"))["source"] = (
            f"/{DATASTORES}/1/{name}"
        )
        bench.put("control1", f"{DATASTORES}/1/{name}")
    datastore = bench.oned.world.get("datastore", 0)
    datastore["tm_mad"] = "ceph"
    attrs.put(datastore["template"], "TM_MAD", "ceph")
    number = bench.stage.add_vm("node1", state="undeployed")
    bench.put("control1", f"{DATASTORES}/0/{number}/deployment.0")
    assert "only the folders" in backup_site.backup()
    expected = {f"0/{number}/deployment.0", *(f"1/{name}" for name in names)}
    assert backup_site.saved_files("images").keys() == expected


def test_stale_lock_of_killed_restic_does_not_block_backup(backup_site, tmp_path):
    argv = ["restic", "-r", backup_site.restic.repository, "backup", "--stdin"]
    environment = os.environ | {"RESTIC_PASSWORD": PASSWORD}
    with subprocess.Popen(argv, stdin=subprocess.PIPE, env=environment) as restic_process:
        while not list((tmp_path / "repository/locks").glob("?" * 64)):
            assert restic_process.poll() is None
            time.sleep(0.05)
        restic_process.kill()
    backup_site.backup()
    assert len(backup_site.complete_backups()) == 1


def test_append_only_repository_loses_no_file_until_prune(backup_site, bench, tmp_path):
    """With ``prune: false``, backups only add files; ``--prune`` then applies the retention."""

    def repository_files():
        return {path for path in (tmp_path / "repository").rglob("*") if path.is_file()}

    backup_site.configure(prune=False, keep={"last": 2, "daily": 0, "weekly": 0, "monthly": 0})
    for _ in range(2):
        before = repository_files()
        backup_site.backup()
        assert before < repository_files()
    backup_site.backup("--prune")
    assert len(backup_site.complete_backups()) == 2
    assert all("whole" in snapshot["tags"] for snapshot in backup_site.restic.snapshots())


def test_reading_a_backup_needs_no_repository_lock(backup_site, tmp_path):
    """The locks folder is replaced by a file, so restic could not create a lock."""
    backup_site.save_legacy_backup("0ld", {"database": ["etc/one"]})
    locks = tmp_path / "repository/locks"
    locks.rmdir()
    locks.touch()
    assert backup_site.saved_files("database")


def test_restore_includes_data_reused_from_earlier_backups(bench, failing_checks, monkeypatch):
    """An image and the CA are lost before the last backup, but the restore brings both back."""
    restore_site = RestoreSite(bench, monkeypatch)
    repository = Restic(bench.data["backup"]["repository"], PASSWORD)
    backup_site = BackupSite(bench, repository, monkeypatch)
    lost_files = {
        file: (restore_site.control / file).read_text()
        for file in (IMAGE_FILE, "etc/b2ct/ca/key.pem")
    }
    restore_site.save()
    backup_site.backup()
    (restore_site.control / IMAGE_FILE).unlink()
    shutil.rmtree(restore_site.control / "etc/b2ct/ca")
    backup_site.backup(code=1)
    restore_site.lose_control_node()
    assert "it is taken from the backup" in bench.b2ct("restore").output
    assert {file: (restore_site.control / file).read_text() for file in lost_files} == lost_files


def test_images_are_saved_from_file_server_with_root_squash(backup_site, bench):
    """tar loses root's right to read any file, as on NFS, so oneadmin (UID 9869) must read it."""
    backup_site.add_image("os")
    file = backup_site.control / DATASTORES / "1/os"
    os.chown(file, 9869, 9869)
    file.chmod(0o660)
    programs = {
        "runuser": 'shift 3; exec setpriv --reuid 9869 --regid 9869 --clear-groups "$@"',
        "tar": 'exec setpriv --bounding-set -dac_override,-dac_read_search /usr/bin/tar "$@"',
    }
    for name, text in programs.items():
        bench.program(bench.nodes / "bin" / name, f"#!/bin/sh\n{text}\n")
    (bench.nodes / "bin/tar").chmod(0o700)
    backup_site.backup()
    assert backup_site.saved_files("images") == {"1/os": "data of os"}


def test_retention_keeps_good_backup_over_those_without_oned(backup_site, bench):
    """The backup with one VM outlives two later ones during which oned did not answer.

    Those may be of an empty database: with its old keys and a new database, oned does not start
    (src/um/UserPool.cc). A wrong password simulates that here.
    """
    backup_site.configure(keep={"last": 2, "daily": 0, "weekly": 0, "monthly": 0}, images=False)
    bench.stage.add_vm("node1")
    backup_site.backup()
    bench.put("control1", "var/lib/one/.one/one_auth", "oneadmin:wrong\n")
    backup_site.backup()
    backup_site.backup()
    assert [saved_backup.about.machines for saved_backup in backup_site.complete_backups()][:1] == [
        1
    ]
    assert "oned did not answer" in bench.b2ct("restore", "--consent", "--dry-run", code=1).output
