"""The program unpack, with archives of the real tar."""

from __future__ import annotations

import json
import os
import pwd
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

import pytest

from b2ct.maintain.backups.archive import DamagedArchiveError, scan_archive
from b2ct.node.packing import script

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="it gives files to users")
USER = 4242


@pytest.fixture
def homes(tmp_path):
    (tmp_path / "homes/anna/work").mkdir(parents=True)
    os.chown(tmp_path / "homes/anna", USER, USER)
    return tmp_path / "homes"


def pack(homes):
    return subprocess.check_output(["tar", "-cSC/", str(homes)[1:]])


def unpack(homes, archive, *survivors, user="root"):
    lists = homes.parent / "survivors", homes.parent / "written", homes.parent / "aside"
    lists[0].write_bytes(b"".join(bytes(one) + b"\0" for one in survivors))
    argv = [sys.executable, "-ISc", script("unpack"), user, *lists]
    return json.loads(subprocess.check_output(argv, input=archive))


def test_holes_links_owners_and_modes_come_back(homes):
    disk = homes / "anna/disk"
    with disk.open("wb") as file:
        for place in (1 << 20, 1 << 24):
            file.seek(place)
            file.write(b"data" * 500_000)
        file.truncate(1 << 25)
    os.chown(disk, USER, USER)
    disk.chmod(0o640)
    os.link(disk, homes / "anna/same")
    (homes / "anna/link").symlink_to("disk")
    data = disk.read_bytes()
    archive = pack(homes)
    shutil.rmtree(homes)
    unpack(homes, archive)
    status = disk.stat()
    assert (homes / "anna/link").read_bytes() == data and status.st_blocks * 512 < 1 << 23
    assert (status.st_uid, status.st_mode & 0o777, status.st_nlink) == (USER, 0o640, 2)
    assert not unpack(homes, archive)["replaced"] and disk.stat().st_ino == status.st_ino


def test_a_former_users_home_does_not_pass_to_the_next_owner_of_the_id(homes):
    (homes / "anna/thesis").write_text("private")
    owner = f"--owner=former-user:{USER}", f"--group=former-group:{USER}"
    archive = subprocess.check_output(["tar", *owner, "-cC/", str(homes / "anna")[1:]])
    shutil.rmtree(homes)
    done = unpack(homes, archive)
    owners = {(path.stat().st_uid, path.stat().st_gid) for path in homes.rglob("*")}
    assert owners == {(65533, 65533)}
    assert done["ownerless"] == [str(homes / "anna")]
    assert (homes / "anna").stat().st_mode & 0o777 == 0o700


def test_a_surviving_home_gets_the_new_id_of_its_owner(homes):
    home = homes / "anna"
    outside = homes / "outside"
    (home / "thesis").touch()
    owner = f"--owner=daemon:{USER}", f"--group=daemon:{USER}"
    archive = subprocess.check_output(["tar", *owner, "-cC/", str(home)[1:]])
    for parent in (home, outside):
        (parent / "newer/deep").mkdir(parents=True)
    (home / "link").symlink_to(outside)
    for path in homes.rglob("*"):
        os.lchown(path, USER, USER)
    own = [home, *home.rglob("*")]
    (home / "of-root").touch()
    unpack(homes, archive, home / "thesis")
    daemon = pwd.getpwnam("daemon")
    owners = {(path.lstat().st_uid, path.lstat().st_gid) for path in own}
    assert owners == {(daemon.pw_uid, daemon.pw_gid)}
    others = outside, outside / "newer", home / "of-root"
    assert [path.stat().st_uid for path in others] == [USER, USER, 0]


def test_a_users_link_is_not_followed_and_a_line_break_is_part_of_a_name(homes):
    (homes / "anna/work/file").write_text("saved")
    other = homes / "bert"
    other.write_text("saved")
    archive = pack(homes)
    shutil.rmtree(homes / "anna/work")
    (homes.parent / "elsewhere").mkdir()
    (homes / "anna/work").symlink_to(homes.parent / "elsewhere")
    other.write_text("of the deployment")
    done = unpack(homes, archive, homes / f"anna/x\n{other}")
    assert not list((homes.parent / "elsewhere").iterdir())
    assert str(homes / "anna/work/file") in done["blocked"]
    assert other.read_text() == "saved"


@pytest.mark.parametrize("surplus", [bytes(512), bytes(2048), b"data" * 128 + bytes(512)])
def test_files_after_surplus_blocks_come_back_and_the_damage_is_named(homes, surplus):
    archive = b""
    for name in ("torn", "later"):
        (homes / name).write_text(name)
        archive += pack(homes / name)[:1024] + surplus * (name == "torn")
        (homes / name).unlink()
    assert unpack(homes, archive + bytes(1024))["damaged"] == [str(homes / "torn")]
    assert (homes / "later").read_text() == "later"
    with pytest.raises(DamagedArchiveError, match=r"damaged after .*torn"):
        scan_archive([archive + bytes(1024)])


def test_neither_a_cut_nor_data_after_the_end_nor_a_pipe_goes_unnoticed(homes):
    os.mkfifo(pipe := homes / "pipe")
    archive = pack(pipe)
    done = unpack(homes, archive + b"data" * 128 + bytes(1024))
    assert done["damaged"] == done["special"] == [str(pipe)]
    with pytest.raises(subprocess.CalledProcessError):
        unpack(homes, archive[:512])
    with pytest.raises(DamagedArchiveError, match="cut off"):
        scan_archive([archive[:512]])


def test_a_file_that_was_saved_with_its_holes_gets_them_back(homes):
    with (disk := homes / "disk").open("wb") as file:
        file.seek(1 << 23)
        file.write(b"data")
    data = disk.read_bytes()
    archive = subprocess.check_output(["tar", "-cC/", str(disk)[1:]])
    disk.unlink()
    unpack(homes, archive)
    assert disk.read_bytes() == data and disk.stat().st_blocks * 512 < 1 << 20


def test_a_newer_list_of_restored_files_is_refused(homes):
    (record := homes.parent / "written").write_bytes(b"format 2\0")
    with pytest.raises(subprocess.CalledProcessError):
        unpack(homes, pack(homes))
    assert record.read_bytes() == b"format 2\0"


def test_a_user_keeps_what_it_replaces_beside_it():
    with tempfile.TemporaryDirectory() as name:
        Path(name).chmod(0o755)
        (store := Path(name, "store")).mkdir()
        shutil.chown(store, "nobody")
        (store / "image").write_text("saved")
        archive = pack(store)
        (store / "image").write_text("other")
        unpack(store, archive, user="nobody")
        assert {file.name: (file.read_text(), file.owner()) for file in store.iterdir()} == {
            "image": ("saved", "nobody"),
            "image.before-aside": ("other", "root"),
        }


def test_one_users_odd_files_do_not_keep_the_others_away(homes):
    (homes / "anna/work/.b2ct-restore.part").mkdir()
    (homes / "anna/work/first").write_text("saved")
    os.link(homes / "anna/work/first", homes / "anna/zlink")
    (homes / "bert").write_text("saved")
    archive = subprocess.check_output(["tar", "-cSC/", "--sort=name", str(homes)[1:]])
    shutil.rmtree(homes)
    done = unpack(homes, archive)
    assert (homes / "bert").read_text() == "saved" and len(done["blocked"]) == 2
