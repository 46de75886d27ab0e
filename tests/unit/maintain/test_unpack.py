"""Test the node program ``unpack`` with archives made by the real tar."""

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
from b2ct.shared.node.packing import script

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="it gives files to users")
USER_ID = 4242


@pytest.fixture
def homes(tmp_path):
    (tmp_path / "homes/anna/work").mkdir(parents=True)
    os.chown(tmp_path / "homes/anna", USER_ID, USER_ID)
    return tmp_path / "homes"


def tar_of(path):
    return subprocess.check_output(["tar", "-cSC/", str(path)[1:]])


def run_unpack(folder, archive, *survivors, user="root"):
    """Unpack an archive, keeping the files in ``survivors``, and return the JSON report."""
    state_paths = folder.parent / "survivors", folder.parent / "written", folder.parent / "aside"
    state_paths[0].write_bytes(b"".join(bytes(path) + b"\0" for path in survivors))
    argv = [sys.executable, "-ISc", script("unpack"), user, *state_paths]
    return json.loads(subprocess.check_output(argv, input=archive))


def test_sparse_holes_links_owners_and_modes_are_restored(homes):
    """Unpacking a second time replaces nothing, so the file keeps its inode."""
    disk = homes / "anna/disk"
    with disk.open("wb") as file:
        for offset in (1 << 20, 1 << 24):
            file.seek(offset)
            file.write(b"data" * 500_000)
        file.truncate(1 << 25)
    os.chown(disk, USER_ID, USER_ID)
    disk.chmod(0o640)
    os.link(disk, homes / "anna/same")
    (homes / "anna/link").symlink_to("disk")
    data = disk.read_bytes()
    archive = tar_of(homes)
    shutil.rmtree(homes)
    run_unpack(homes, archive)
    disk_stat = disk.stat()
    assert (homes / "anna/link").read_bytes() == data and disk_stat.st_blocks * 512 < 1 << 23
    assert (disk_stat.st_uid, disk_stat.st_mode & 0o777, disk_stat.st_nlink) == (USER_ID, 0o640, 2)
    assert not run_unpack(homes, archive)["replaced"] and disk.stat().st_ino == disk_stat.st_ino


def test_home_of_deleted_user_is_not_given_to_its_old_uid(homes):
    """Another user may have that UID now, so the files get the placeholder owner 65533."""
    (homes / "anna/thesis").write_text("private")
    owner_options = f"--owner=former-user:{USER_ID}", f"--group=former-group:{USER_ID}"
    archive = subprocess.check_output(["tar", *owner_options, "-cC/", str(homes / "anna")[1:]])
    shutil.rmtree(homes)
    report = run_unpack(homes, archive)
    owners = {(path.stat().st_uid, path.stat().st_gid) for path in homes.rglob("*")}
    assert owners == {(65533, 65533)}
    assert report["ownerless"] == [str(homes / "anna")]
    assert (homes / "anna").stat().st_mode & 0o777 == 0o700


def test_surviving_home_is_chowned_to_new_uid_of_its_owner(homes):
    """The owner "daemon" had UID 4242 in the backup; symlink targets and root's files are kept."""
    home = homes / "anna"
    outside = homes / "outside"
    (home / "thesis").touch()
    owner_options = f"--owner=daemon:{USER_ID}", f"--group=daemon:{USER_ID}"
    archive = subprocess.check_output(["tar", *owner_options, "-cC/", str(home)[1:]])
    for parent in (home, outside):
        (parent / "newer/deep").mkdir(parents=True)
    (home / "link").symlink_to(outside)
    for path in homes.rglob("*"):
        os.lchown(path, USER_ID, USER_ID)
    home_paths = [home, *home.rglob("*")]
    (home / "of-root").touch()
    run_unpack(homes, archive, home / "thesis")
    daemon = pwd.getpwnam("daemon")
    owners = {(path.lstat().st_uid, path.lstat().st_gid) for path in home_paths}
    assert owners == {(daemon.pw_uid, daemon.pw_gid)}
    untouched_paths = outside, outside / "newer", home / "of-root"
    assert [path.stat().st_uid for path in untouched_paths] == [USER_ID, USER_ID, 0]


def test_symlink_or_newline_in_name_cannot_affect_other_files(homes):
    """anna must not be able to redirect or block the restore of other files.

    She replaces a folder by a symlink, and has a surviving file whose name contains bert's path.
    """
    (homes / "anna/work/file").write_text("saved")
    berts_file = homes / "bert"
    berts_file.write_text("saved")
    archive = tar_of(homes)
    shutil.rmtree(homes / "anna/work")
    (homes.parent / "elsewhere").mkdir()
    (homes / "anna/work").symlink_to(homes.parent / "elsewhere")
    berts_file.write_text("of the deployment")
    report = run_unpack(homes, archive, homes / f"anna/x\n{berts_file}")
    assert not list((homes.parent / "elsewhere").iterdir())
    assert str(homes / "anna/work/file") in report["blocked"]
    assert berts_file.read_text() == "saved"


@pytest.mark.parametrize("surplus", [bytes(512), bytes(2048), b"data" * 128 + bytes(512)])
def test_files_after_surplus_blocks_are_restored_and_damage_named(homes, surplus):
    """tar can write such blocks after a sparse file that shrinks while it is read."""
    archive = b""
    for name in ("torn", "later"):
        (homes / name).write_text(name)
        archive += tar_of(homes / name)[:1024] + surplus * (name == "torn")
        (homes / name).unlink()
    assert run_unpack(homes, archive + bytes(1024))["damaged"] == [str(homes / "torn")]
    assert (homes / "later").read_text() == "later"
    with pytest.raises(DamagedArchiveError, match=r"damaged after .*torn"):
        scan_archive([archive + bytes(1024)])


def test_truncation_trailing_data_and_fifos_are_reported(homes):
    os.mkfifo(pipe := homes / "pipe")
    archive = tar_of(pipe)
    report = run_unpack(homes, archive + b"data" * 128 + bytes(1024))
    assert report["damaged"] == report["special"] == [str(pipe)]
    with pytest.raises(subprocess.CalledProcessError):
        run_unpack(homes, archive[:512])
    with pytest.raises(DamagedArchiveError, match="cut off"):
        scan_archive([archive[:512]])


def test_file_archived_without_sparse_option_is_restored_sparse(homes):
    with (disk := homes / "disk").open("wb") as file:
        file.seek(1 << 23)
        file.write(b"data")
    data = disk.read_bytes()
    archive = subprocess.check_output(["tar", "-cC/", str(disk)[1:]])
    disk.unlink()
    run_unpack(homes, archive)
    assert disk.read_bytes() == data and disk.stat().st_blocks * 512 < 1 << 20


def test_list_of_restored_files_in_newer_format_is_refused(homes):
    """The file ``written`` is where ``unpack`` records the files that it has restored."""
    (record := homes.parent / "written").write_bytes(b"format 2\0")
    with pytest.raises(subprocess.CalledProcessError):
        run_unpack(homes, tar_of(homes))
    assert record.read_bytes() == b"format 2\0"


def test_non_root_unpack_keeps_replaced_file_next_to_new_one():
    with tempfile.TemporaryDirectory() as name:
        Path(name).chmod(0o755)
        (store := Path(name, "store")).mkdir()
        shutil.chown(store, "nobody")
        (store / "image").write_text("saved")
        archive = tar_of(store)
        (store / "image").write_text("other")
        run_unpack(store, archive, user="nobody")
        assert {file.name: (file.read_text(), file.owner()) for file in store.iterdir()} == {
            "image": ("saved", "nobody"),
            "image.before-aside": ("other", "root"),
        }


def test_blocked_files_of_one_user_do_not_stop_other_files(homes):
    """anna has a folder with the name of the temporary file, which blocks a file and its link."""
    (homes / "anna/work/.b2ct-restore.part").mkdir()
    (homes / "anna/work/first").write_text("saved")
    os.link(homes / "anna/work/first", homes / "anna/zlink")
    (homes / "bert").write_text("saved")
    archive = subprocess.check_output(["tar", "-cSC/", "--sort=name", str(homes)[1:]])
    shutil.rmtree(homes)
    report = run_unpack(homes, archive)
    assert (homes / "bert").read_text() == "saved" and len(report["blocked"]) == 2
