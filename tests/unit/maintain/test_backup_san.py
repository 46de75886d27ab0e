"""Backup and restore of GFS2 datastores. A folder that only the members mount replaces GFS2."""

from __future__ import annotations

import shutil

import pytest

from b2ct.maintain.backups import backup
from tests.support.doubles.oned import attributes as at
from tests.support.doubles.oned import images
from tests.support.maintain.backup import restic  # noqa: F401 - a fixture
from tests.support.maintain.dated_restores import run_restore, take_backup  # noqa: F401 - a fixture
from tests.support.maintain.nightly_backups import DATASTORES, backup_site  # noqa: F401 - a fixture
from tests.support.maintain.restore import restore_site  # noqa: F401 - a fixture
from tests.support.maintain.san_backups import MEMBERS, add_san, add_stored_vm, start_and_undeploy

# ruff: noqa: F811 - the fixtures are imported

pytestmark = pytest.mark.slow
MOUNT = f"{{ [ ! -e mounts-san ] || mount -n --bind $NODES/san /{DATASTORES}; }} && PATH="


class Gfs2:
    def __init__(self, bench):
        self.bench = bench
        self.folder = bench.nodes / "san"
        self.folder.mkdir()
        add_san(bench, "qcow2")
        ssh = bench.nodes.parent / "bin/ssh"
        ssh.write_text(ssh.read_text().replace("PATH=", MOUNT))
        for name in MEMBERS:
            (bench.nodes / name / DATASTORES).mkdir(parents=True)
            bench.put(name, "mounts-san")

    def put(self, path, text):
        return self.bench.write(self.folder / path, text)

    def image(self, name, more=""):
        self.put(f"1/{name}", f"data of {name}")
        text = f"NAME={name}\nTYPE=DATABLOCK\nSIZE=1\nFORMAT=raw\nSOURCE=/{DATASTORES}//1/{name}"
        return images.image_allocate(self.bench.oned, self.bench.stage.admin, f"{text}\n{more}", 1)

    def vm(self, *image_ids, state="undeployed"):
        disks = "\n".join(f"DISK=[IMAGE_ID={number}]" for number in image_ids)
        number = add_stored_vm(self.bench, "qcow2", disks, state)
        self.put(f"0/{number}/disk.0", f"disk of {number}")
        return number

    def unmount(self, *names):
        for name in names:
            (self.bench.nodes / name / "mounts-san").unlink()

    def files(self):
        files = (file for file in self.folder.rglob("*") if file.is_file())
        return {str(file.relative_to(self.folder)): file.read_text() for file in files}


@pytest.fixture
def gfs2(backup_site, bench):
    return Gfs2(bench)


@pytest.fixture
def gfs2_day(restore_site):
    return Gfs2(restore_site.bench)


def test_a_stored_vm_is_saved_with_its_backing_and_persistent_images(backup_site, gfs2):
    stored = gfs2.vm(gfs2.image("base"), gfs2.image("data", "PERSISTENT=YES"))
    busy = gfs2.image("busy", "PERSISTENT=YES")
    gfs2.vm(busy, state="running")
    backup_site.backup()
    assert backup_site.saved_files("san") == {
        f"0/{stored}/disk.0": f"disk of {stored}",
        "1/base": "data of base",
        "1/data": "data of data",
    }
    (saved,) = backup_site.complete_backups()
    assert saved.about.missing == (f"the image {busy} is not saved: a VM writes to it",)
    backup_site.configure(images=False)
    backup_site.backup()
    assert "san" not in backup_site.complete_backups()[-1].snapshots


def test_a_system_datastore_without_bridges_is_read_from_a_member(backup_site, gfs2, bench):
    at.take(bench.oned.world.get("datastore", 0)["template"], "BRIDGE_LIST")
    stored = gfs2.vm()
    assert "not saved" not in backup_site.backup()
    assert backup_site.saved_files("san") == {f"0/{stored}/disk.0": f"disk of {stored}"}


def test_an_unreachable_or_unmounted_member_is_never_taken_for_empty(backup_site, gfs2, bench):
    gfs2.image("base")
    bench.put("node1", "down")
    gfs2.unmount("node2")
    output = backup_site.backup()
    assert "node2 cannot reach the SAN" in output and "it is saved from node3" in output
    assert backup_site.saved_files("san") == {"1/base": "data of base"}
    gfs2.unmount("node3")
    assert "it is taken from the backup" in backup_site.backup(code=1)
    assert backup_site.saved_files("san") == {"1/base": "data of base"}


def test_a_member_that_loses_its_mount_during_the_backup_is_replaced(backup_site, gfs2, bench):
    gfs2.image("base")
    script = f'[ "$(cat $NODE/name)" != node1 ] || {{ rm $NODE/mounts-san; umount /{DATASTORES}; }}'
    bench.program(bench.nodes / "bin/xargs", f'#!/bin/sh\n{script}\nexec /usr/bin/xargs "$@"\n')
    assert "it is saved from node2" in backup_site.backup()
    assert backup_site.saved_files("san") == {"1/base": "data of base"}


def test_a_vm_that_runs_while_it_is_read_keeps_its_earlier_copy(backup_site, gfs2, bench):
    woken = gfs2.vm()
    gfs2.image("lost")
    backup_site.backup()
    before = backup_site.saved_files("san")
    gfs2.put(f"0/{woken}/disk.0", "torn")
    (gfs2.folder / "1/lost").unlink()

    def progress(what, *_):
        if what == "saving san":
            start_and_undeploy(bench, woken)

    with bench.running() as running:
        work = backup.backup(running, backup_site.restic, progress, create=False)
        work.perform()
    assert work.good and backup_site.saved_files("san") == before
    missing = backup_site.complete_backups()[-1].about.missing
    assert len(missing) == 2 and all("has the copy of" in line for line in missing)


def test_a_lost_front_end_is_restored_with_a_dead_member_and_the_san_stays(
    restore_site, gfs2_day, take_backup
):
    stored = gfs2_day.vm(gfs2_day.image("base"))
    take_backup()
    restore_site.lose_control_node()
    gfs2_day.put(f"0/{stored}/disk.0", "newer")
    survivors = gfs2_day.files()
    restore_site.bench.put("node1", "down")
    gfs2_day.unmount("node2")
    said = run_restore(restore_site, "--is-off", "node1")
    assert f"differ from the backup's: /{DATASTORES}/0/{stored}/disk.0" in said
    assert gfs2_day.files() == survivors and not restore_site.locked_vm_ids()
    assert not list((restore_site.bench.nodes / "node2" / DATASTORES).iterdir())


def test_a_lost_san_is_restored_alone_and_only_onto_a_mount(restore_site, gfs2_day, take_backup):
    stored = gfs2_day.vm(gfs2_day.image("base"))
    link = gfs2_day.folder / f"0/{stored}/disk.1"
    link.symlink_to("disk.0")
    files = gfs2_day.files()
    take_backup()
    for folder in gfs2_day.folder.iterdir():
        shutil.rmtree(folder)
    gfs2_day.unmount(*MEMBERS)
    assert "node3 cannot reach the SAN" in run_restore(restore_site, "--only", "san", code=1)
    assert "stop" not in restore_site.events
    restore_site.bench.put("node2", "mounts-san")
    run_restore(restore_site, "--only", "san")
    assert gfs2_day.files() == files and link.is_symlink()


def test_an_old_memory_image_is_not_restored_beside_newer_disks(
    restore_site, gfs2_day, take_backup
):
    resumed = gfs2_day.vm()
    unchanged = gfs2_day.vm()
    checkpoints = [gfs2_day.put(f"0/{vm}/checkpoint", "memory") for vm in (resumed, unchanged)]
    take_backup()
    for file in checkpoints:
        file.unlink()
    gfs2_day.put(f"0/{resumed}/disk.0", "newer")
    assert "the disks are newer" in run_restore(restore_site, "--only", "san")
    assert [file.exists() for file in checkpoints] == [False, True]


def test_an_old_memory_image_is_not_restored_beside_a_newer_persistent_image(
    restore_site, gfs2_day, take_backup
):
    gfs2_day.image("persistent")
    stopped = gfs2_day.vm()
    (gfs2_day.folder / f"0/{stopped}/disk.1").symlink_to(f"/{DATASTORES}/1/persistent")
    checkpoint = gfs2_day.put(f"0/{stopped}/checkpoint", "memory")
    take_backup()
    checkpoint.unlink()
    gfs2_day.put("1/persistent", "newer")
    assert "the disks are newer" in run_restore(restore_site, "--only", "san")
    assert not checkpoint.exists()


def test_the_reconciliation_does_not_take_a_bare_mount_point_for_an_empty_san(
    restore_site, gfs2_day
):
    vms = {gfs2_day.vm(), gfs2_day.vm(state="off")}
    lost = gfs2_day.image("b" * 32)
    (gfs2_day.folder / "1" / ("b" * 32)).unlink()
    for name in MEMBERS:
        (restore_site.bench.nodes / name / DATASTORES).chmod(0o500)
        users = "root:x:0:0::/:/bin/sh\noneadmin:x:9869:9869::/:/bin/sh\n"
        restore_site.bench.put(name, "etc/passwd", users)
    restore_site.save()
    gfs2_day.unmount("node1")
    assert (
        f"these images are missing: {lost}\n" in restore_site.reconcile()
        and not restore_site.locked_vm_ids()
    )
    gfs2_day.unmount("node2", "node3")
    said = restore_site.reconcile()
    assert "recover --delete" not in said and "are missing" not in said
    assert restore_site.locked_vm_ids() == vms


def test_a_site_that_check_rejects_is_still_backed_up_and_drained(backup_site, gfs2, bench):
    datastores = {"default": {"attributes": {"BRIDGE_LIST": "node1 nod2"}}}
    bench.data.setdefault("opennebula", {})["datastores"] = datastores
    bench.save()
    assert "'nod2' is not a member" in bench.b2ct("check", code=2).output
    gfs2.image("base")
    backup_site.backup()
    assert backup_site.saved_files("san") == {"1/base": "data of base"}
    vm = gfs2.vm(state="running")
    bench.b2ct("node drain", "node1")
    assert bench.stage.vm_placements()[vm][0] != "node1"


def test_a_site_that_check_rejects_gets_its_lost_san_back(restore_site, gfs2_day, take_backup):
    datastores = {"default": {"attributes": {"BRIDGE_LIST": "node1 nod2"}}}
    restore_site.bench.data.setdefault("opennebula", {})["datastores"] = datastores
    restore_site.bench.save()
    assert "'nod2' is not a member" in restore_site.bench.b2ct("check", code=2).output
    gfs2_day.image("base")
    take_backup()
    shutil.rmtree(gfs2_day.folder / "1")
    run_restore(restore_site, "--only", "san")
    assert gfs2_day.files() == {"1/base": "data of base"}
