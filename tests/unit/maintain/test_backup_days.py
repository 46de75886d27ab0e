"""`b2ct backup` on bad days, with the real restic and tar."""

from __future__ import annotations

import json
import os
import shutil
import subprocess
import time

import pytest

from b2ct.maintain.backups import backup
from b2ct.maintain.backups.restic import Restic
from tests.support.doubles.oned import attributes as at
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


def test_another_cloud_needs_a_consent_and_does_not_displace_the_first(backup_site, bench):
    backup_site.configure(keep={"last": 2, "daily": 0, "weekly": 0, "monthly": 0}, images=False)
    backup_site.add_image("os")
    bench.stage.add_vm("node1")
    backup_site.backup()
    assert "OpenNebula 7.4.0, machines: 1, images: 1" in bench.b2ct("backups").stdout
    (first,) = json.loads(bench.b2ct("backups", "--json").stdout)["backups"]
    bench.put("control1", ONE_KEY_FILE, "deployed by mistake\n")
    assert "another cloud" in backup_site.backup(code=2)
    bench.put("control1", ONE_KEY_FILE, "the first cloud\n")
    bench.oned.world.pool("vm").clear()
    assert "its database is new" in backup_site.backup(code=2)
    backup_site.backup("--consent")
    backup_site.backup()
    backup_site.backup()
    assert [one.about.machines for one in backup_site.complete_backups()] == [1, 0, 0]
    assert backup_site.complete_backups()[0].name == first["name"] and first["about"]["cloud"]


def test_a_new_authority_and_terminated_machines_make_no_other_cloud(backup_site, bench):
    number = bench.stage.add_vm("node1")
    backup_site.backup()
    bench.put("control1", "etc/b2ct/ca/key.pem", "rotated")
    bench.oned.world.get("vm", number).update(state=6, lcm=0)
    backup_site.backup()
    assert [one.about.machines for one in backup_site.complete_backups()] == [1, 0]


def test_the_backups_of_earlier_releases_count(backup_site, bench):
    backup_site.configure(keep={"last": 2, "daily": 0, "weekly": 0, "monthly": 0})
    backup_site.add_image("os")
    bench.put("control1", VERSION_FILE, "7.0.2\n")
    parts = {
        "opennebula": [ONE_KEY_FILE, VERSION_FILE],
        "database": ["etc/one"],
        "images": [f"{DATASTORES}/1/os"],
    }
    backup_site.save_legacy_backup("0ld", parts)
    assert "Ceph" in bench.b2ct("backups").stdout
    bench.put("control1", ONE_KEY_FILE, "deployed by mistake\n")
    assert "another cloud" in backup_site.backup(code=2)
    bench.put("control1", ONE_KEY_FILE, "the first cloud\n")
    bench.put("control1", VERSION_FILE, "7.4.0\n")
    (backup_site.control / DATASTORES / "1/os").unlink()
    backup_site.backup()
    backup_site.backup()
    assert backup_site.saved_files("images") == {"1/os": "data of os"}
    assert backup_site.complete_backups()[0].name == "0ld", "it is the last one before the upgrade"


def test_a_missing_file_is_named_and_comes_from_the_backup_before(backup_site, bench):
    long = "l" * 120
    lost, _, never = map(backup_site.add_image, (long, "stays", "never"))
    bench.put("control1", f"{DATASTORES}/1/{long}.snap/0", "a snapshot")
    with (backup_site.control / DATASTORES / "1" / long).open("ab") as file:
        for place in range(1, 40):  # more holes than one header can list
            file.truncate(place << 16)
            file.write(b"x")
            file.flush()
    (backup_site.control / DATASTORES / "1/never").unlink()
    assert f"image {never} is not saved" in backup_site.backup()
    before = backup_site.saved_files("images")
    (backup_site.control / DATASTORES / "1" / long).unlink()
    bench.put("control1", f"{DATASTORES}/1/stays", "newer")
    assert f"image {lost} is not saved" in backup_site.backup()
    assert backup_site.saved_files("images") == before | {"1/stays": "newer"} and len(before) == 3
    first, second = sorted(backup_site.complete_backups()[-1].about.missing)
    assert "has the copy of" in first and "copy" not in second


def test_users_go_on_while_the_images_are_read(backup_site, bench, monkeypatch):
    deleted = backup_site.add_image("deleted")
    _ = backup_site.add_image("stays")
    woken = bench.stage.add_vm("node1", state="undeployed")
    bench.put("control1", f"{DATASTORES}/0/{woken}/disk.0")
    backup_site.before_tar(f"rm -r /{DATASTORES}/1/deleted /{DATASTORES}/0/{woken}")

    def progress(what, *_):
        if what == "saving images":
            bench.oned.world.pool("image").pop(str(deleted), None)
            bench.oned.world.get("vm", woken).update(state=3, lcm=3)

    with bench.running() as running:
        work = backup.backup(running, backup_site.restic, progress, create=False)
        work.perform()
    assert work.good and len(work.notes) == 2
    assert backup_site.saved_files("images") == {"1/stays": "data of stays"}
    assert backup_site.complete_backups()[-1].about.missing == ()


def test_a_file_that_changes_while_it_is_read_is_not_kept(backup_site, bench):
    backup_site.add_image("torn")
    backup_site.add_image("stays")
    backup_site.backup()
    torn = f"/{DATASTORES}/1/torn"
    bench.put("control1", torn[1:], "x" * 100_000)
    backup_site.before_tar(f"set -- \"$@\" --checkpoint=2 '--checkpoint-action=exec=echo >>{torn}'")
    assert "changed as we read it" in backup_site.backup()
    assert backup_site.saved_files("images") == {
        "1/torn": "data of torn",
        "1/stays": "data of stays",
    }


def test_a_pair_without_its_first_node_is_saved(backup_site, bench):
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
    lender, _, last = backup_site.complete_backups()
    assert backup_site.saved_files("opennebula", last)["etc/one/oned.conf"] == "night 2"
    assert (
        backup_site.saved_files("authority", last)["etc/b2ct/ca/key.pem"]
        == FILES["etc/b2ct/ca/key.pem"]
    )
    assert last.snapshots["authority"] == lender.snapshots["authority"]
    assert "authority" in last.about.missing[0]


def test_another_member_of_the_database_stands_in(backup_site, bench):
    bench.data["mariadb"] = {"mode": "galera", "nodes": ["control1", "node2", "node3"]}
    bench.save()
    bench.program(backup_site.control / "bin/b2ct-database-backup", "#!/bin/sh\nexit 1\n")
    assert "it is saved from node2" in backup_site.backup()


@pytest.mark.parametrize("has_ended", [False, True])
def test_no_backup_is_marked_if_an_upgrade_began_meanwhile(backup_site, bench, has_ended):
    def progress(what, *_):
        if what == "reading database" and has_ended:
            bench.put("control1", VERSION_FILE, "7.6.0\n")
        elif what == "reading database":
            with bench.running() as other:
                other.job("upgrade").at("Migrate the database")

    with bench.running() as running:
        work = backup.backup(running, backup_site.restic, progress, create=False)
        work.perform()
    assert not work.good and not backup_site.complete_backups()


def test_database_and_keys_are_saved_without_oned(backup_site, bench):
    bench.put("control1", "var/lib/one/.one/one_auth", "oneadmin:wrong\n")
    backup_site.backup(code=1)
    (saved,) = backup_site.complete_backups()
    assert {"database", "opennebula", "authority"} == saved.snapshots.keys()
    assert saved.about.machines is None and "images" in saved.about.missing[0]


def test_without_a_new_database_the_backup_is_overdue(backup_site, bench):
    note = backup_site.control / "var/lib/b2ct/backup"
    dump = bench.nodes / "bin/b2ct-database-backup"
    works = dump.read_text()
    bench.program(dump, "#!/bin/sh\nexit 1\n")
    backup_site.backup(code=1)
    assert not backup_site.complete_backups()
    bench.program(dump, works)
    backup_site.backup()
    bench.program(dump, "#!/bin/sh\nexit 1\n")
    bench.stage.add_vm("node1")
    backup_site.backup(code=1)
    first, second = backup_site.complete_backups()
    assert first.about.machines == second.about.machines == 0
    assert second.older == {"database": first.time}
    assert json.loads(note.read_text())["oldest"] == "database"


def test_any_number_of_names_and_any_driver(backup_site, bench):
    names = [f"{number:0200}" for number in range(700)] + ["a line\nbreak"]
    for number, name in enumerate(names):
        bench.oned.world.get("image", backup_site.add_image(f"i{number}"))["source"] = (
            f"/{DATASTORES}/1/{name}"
        )
        bench.put("control1", f"{DATASTORES}/1/{name}")
    store = bench.oned.world.get("datastore", 0)
    store["tm_mad"] = "ceph"
    at.put(store["template"], "TM_MAD", "ceph")
    number = bench.stage.add_vm("node1", state="undeployed")
    bench.put("control1", f"{DATASTORES}/0/{number}/deployment.0")
    assert "only the folders" in backup_site.backup()
    expected = {f"0/{number}/deployment.0", *(f"1/{name}" for name in names)}
    assert backup_site.saved_files("images").keys() == expected


def test_the_lock_of_a_killed_restic_stops_nothing(backup_site, tmp_path):
    argv = ["restic", "-r", backup_site.restic.repository, "backup", "--stdin"]
    environment = os.environ | {"RESTIC_PASSWORD": PASSWORD}
    with subprocess.Popen(argv, stdin=subprocess.PIPE, env=environment) as killed:
        while not list((tmp_path / "repository/locks").glob("?" * 64)):
            assert killed.poll() is None
            time.sleep(0.05)
        killed.kill()
    backup_site.backup()
    assert len(backup_site.complete_backups()) == 1


def test_a_repository_that_only_appends(backup_site, bench, tmp_path):
    def files():
        return {one for one in (tmp_path / "repository").rglob("*") if one.is_file()}

    backup_site.configure(prune=False, keep={"last": 2, "daily": 0, "weekly": 0, "monthly": 0})
    for _ in range(2):
        before = files()
        backup_site.backup()
        assert before < files()
    backup_site.backup("--prune")
    assert len(backup_site.complete_backups()) == 2
    assert all("whole" in one["tags"] for one in backup_site.restic.snapshots())


def test_reading_writes_nothing(backup_site, tmp_path):
    backup_site.save_legacy_backup("0ld", {"database": ["etc/one"]})
    locks = tmp_path / "repository/locks"
    locks.rmdir()
    locks.touch()
    assert backup_site.saved_files("database")


def test_a_backup_that_took_from_earlier_ones_is_restored(bench, failing_checks, monkeypatch):
    day = RestoreSite(bench, monkeypatch)
    repository = Restic(bench.data["backup"]["repository"], PASSWORD)
    nights = BackupSite(bench, repository, monkeypatch)
    lost = {file: (day.control / file).read_text() for file in (IMAGE_FILE, "etc/b2ct/ca/key.pem")}
    day.save()
    nights.backup()
    (day.control / IMAGE_FILE).unlink()
    shutil.rmtree(day.control / "etc/b2ct/ca")
    nights.backup(code=1)
    day.lose_control_node()
    assert "it is taken from the backup" in bench.b2ct("restore").output
    assert {file: (day.control / file).read_text() for file in lost} == lost


def test_images_are_saved_from_a_file_server_that_refuses_root(backup_site, bench):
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


def test_backups_made_without_oned_displace_no_sound_one(backup_site, bench):
    """With its old keys and a new database, oned does not start (src/um/UserPool.cc)."""
    backup_site.configure(keep={"last": 2, "daily": 0, "weekly": 0, "monthly": 0}, images=False)
    bench.stage.add_vm("node1")
    backup_site.backup()
    bench.put("control1", "var/lib/one/.one/one_auth", "oneadmin:wrong\n")
    backup_site.backup()
    backup_site.backup()
    assert [one.about.machines for one in backup_site.complete_backups()][:1] == [1]
    assert "oned did not answer" in bench.b2ct("restore", "--replace", "--dry-run", code=1).output
