"""Test backup and restore of GFS2 datastores, faked by a folder that only members mount."""

from __future__ import annotations

import shutil

import pytest

from b2ct.maintain.backups import backup
from tests.support.doubles.oned import attributes as attrs
from tests.support.doubles.oned import images
from tests.support.maintain.backup import restic  # noqa: F401 - a fixture
from tests.support.maintain.dated_restores import run_restore, take_backup  # noqa: F401 - a fixture
from tests.support.maintain.nightly_backups import DATASTORES, backup_site  # noqa: F401 - a fixture
from tests.support.maintain.restore import restore_site  # noqa: F401 - a fixture
from tests.support.maintain.san_backups import MEMBERS, add_san, add_stored_vm, start_and_undeploy

# ruff: noqa: F811 - the fixtures are imported

pytestmark = pytest.mark.slow
MOUNT_SAN_PREFIX = (
    f"{{ [ ! -e mounts-san ] || mount -n --bind $NODES/san /{DATASTORES}; }} && PATH="
)


class FakeGfs2:
    """A folder that each member with a ``mounts-san`` file bind-mounts as its datastores."""

    def __init__(self, bench):
        self.bench = bench
        self.folder = bench.nodes / "san"
        self.folder.mkdir()
        add_san(bench, "qcow2")
        ssh = bench.nodes.parent / "bin/ssh"
        ssh.write_text(ssh.read_text().replace("PATH=", MOUNT_SAN_PREFIX))
        for name in MEMBERS:
            (bench.nodes / name / DATASTORES).mkdir(parents=True)
            bench.put(name, "mounts-san")

    def write_file(self, path, text):
        return self.bench.write(self.folder / path, text)

    def add_image(self, name, extra_attributes=""):
        """Create an image with its file on the SAN, and return its ID."""
        self.write_file(f"1/{name}", f"data of {name}")
        template = (
            f"NAME={name}\nTYPE=DATABLOCK\nSIZE=1\nFORMAT=raw\nSOURCE=/{DATASTORES}//1/{name}"
        )
        return images.image_allocate(
            self.bench.oned, self.bench.stage.admin, f"{template}\n{extra_attributes}", 1
        )

    def add_vm(self, *image_ids, state="undeployed"):
        """Create a VM with these images and a disk file on the SAN, and return its ID."""
        disks = "\n".join(f"DISK=[IMAGE_ID={image_id}]" for image_id in image_ids)
        vm_id = add_stored_vm(self.bench, "qcow2", disks, state)
        self.write_file(f"0/{vm_id}/disk.0", f"disk of {vm_id}")
        return vm_id

    def unmount(self, *names):
        for name in names:
            (self.bench.nodes / name / "mounts-san").unlink()

    def files(self):
        """Return the content of every file on the SAN, by relative path."""
        files = (file for file in self.folder.rglob("*") if file.is_file())
        return {str(file.relative_to(self.folder)): file.read_text() for file in files}


@pytest.fixture
def gfs2(backup_site, bench):
    """Return a fake GFS2 datastore for the backup tests."""
    return FakeGfs2(bench)


@pytest.fixture
def restore_gfs2(restore_site):
    """Return a fake GFS2 datastore for the restore tests."""
    return FakeGfs2(restore_site.bench)


def test_undeployed_vm_is_saved_with_backing_and_persistent_images(backup_site, gfs2):
    """A persistent image that its host cannot copy is missing; ``images: false`` skips the SAN."""
    vm_id = gfs2.add_vm(gfs2.add_image("base"), gfs2.add_image("data", "PERSISTENT=YES"))
    busy_image = gfs2.add_image("busy", "PERSISTENT=YES")
    gfs2.add_vm(busy_image, state="running")
    backup_site.backup(code=1)
    assert backup_site.saved_files("san") == {
        f"0/{vm_id}/disk.0": f"disk of {vm_id}",
        "1/base": "data of base",
        "1/data": "data of data",
    }
    (saved,) = backup_site.complete_backups()
    (message,) = saved.about.missing
    assert message.startswith(f"the image {busy_image} (busy) is not saved: node1: cannot read")
    backup_site.configure(images=False)
    backup_site.backup()
    assert "san" not in backup_site.complete_backups()[-1].snapshots


def test_datastore_without_bridge_list_is_read_from_a_member(backup_site, gfs2, bench):
    attrs.take(bench.oned.world.get("datastore", 0)["template"], "BRIDGE_LIST")
    vm_id = gfs2.add_vm()
    assert "not saved" not in backup_site.backup()
    assert backup_site.saved_files("san") == {f"0/{vm_id}/disk.0": f"disk of {vm_id}"}


def test_unreachable_or_unmounted_member_is_not_saved_as_empty(backup_site, gfs2, bench):
    """The backup tries the next cluster member, and reuses the last copy if none has the mount."""
    gfs2.add_image("base")
    bench.put("node1", "down")
    gfs2.unmount("node2")
    output = backup_site.backup()
    assert "node2 cannot reach the SAN" in output and "it is saved from node3" in output
    assert backup_site.saved_files("san") == {"1/base": "data of base"}
    gfs2.unmount("node3")
    assert "it is taken from the backup" in backup_site.backup(code=1)
    assert backup_site.saved_files("san") == {"1/base": "data of base"}


def test_backup_switches_member_if_mount_is_lost_midway(backup_site, gfs2, bench):
    """A wrapper around xargs unmounts the SAN on node1 when the backup is under way."""
    gfs2.add_image("base")
    script = f'[ "$(cat $NODE/name)" != node1 ] || {{ rm $NODE/mounts-san; umount /{DATASTORES}; }}'
    bench.program(bench.nodes / "bin/xargs", f'#!/bin/sh\n{script}\nexec /usr/bin/xargs "$@"\n')
    assert "it is saved from node2" in backup_site.backup()
    assert backup_site.saved_files("san") == {"1/base": "data of base"}


def test_a_vm_that_runs_while_it_is_read_keeps_its_earlier_copy(backup_site, gfs2, bench):
    """So does a lost image; the backup's metadata (``about.missing``) reports both."""
    vm_id = gfs2.add_vm()
    gfs2.add_image("lost")
    backup_site.backup()
    files_before = backup_site.saved_files("san")
    gfs2.write_file(f"0/{vm_id}/disk.0", "torn")
    (gfs2.folder / "1/lost").unlink()

    def progress(phase, *_):
        if phase == "saving san":
            start_and_undeploy(bench, vm_id)

    with bench.running() as running_site:
        backup_run = backup.backup(running_site, backup_site.restic, progress, create=False)
        backup_run.perform()
    assert backup_run.good and backup_site.saved_files("san") == files_before
    missing = backup_site.complete_backups()[-1].about.missing
    assert len(missing) == 2 and all("has the copy of" in line for line in missing)


def test_front_end_restore_with_dead_member_leaves_san_untouched(
    restore_site, restore_gfs2, take_backup
):
    """node1 is dead and node2 lacks the mount; the newer disk is reported, not overwritten."""
    vm_id = restore_gfs2.add_vm(restore_gfs2.add_image("base"))
    take_backup()
    restore_site.lose_control_node()
    restore_gfs2.write_file(f"0/{vm_id}/disk.0", "newer")
    files_before = restore_gfs2.files()
    restore_site.bench.put("node1", "down")
    restore_gfs2.unmount("node2")
    output = run_restore(restore_site, "--is-off", "node1")
    assert f"differ from the backup's: /{DATASTORES}/0/{vm_id}/disk.0" in output
    assert restore_gfs2.files() == files_before and not restore_site.locked_vm_ids()
    assert not list((restore_site.bench.nodes / "node2" / DATASTORES).iterdir())


def test_restore_only_san_requires_a_member_with_the_mount(restore_site, restore_gfs2, take_backup):
    """Without one, ``--only san`` fails before it stops any service; with one, it restores all."""
    vm_id = restore_gfs2.add_vm(restore_gfs2.add_image("base"))
    link = restore_gfs2.folder / f"0/{vm_id}/disk.1"
    link.symlink_to("disk.0")
    files = restore_gfs2.files()
    take_backup()
    for folder in restore_gfs2.folder.iterdir():
        shutil.rmtree(folder)
    restore_gfs2.unmount(*MEMBERS)
    assert "node3 cannot reach the SAN" in run_restore(restore_site, "--only", "san", code=1)
    assert "stop" not in restore_site.events
    restore_site.bench.put("node2", "mounts-san")
    run_restore(restore_site, "--only", "san")
    assert restore_gfs2.files() == files and link.is_symlink()


def test_copy_from_a_vms_host_is_restored_as_its_persistent_image(
    restore_site, restore_gfs2, take_backup
):
    """The VM writes to a sparse copy of the image."""
    vm_id = restore_gfs2.add_vm(restore_gfs2.add_image("own", "PERSISTENT=YES"), state="off")
    attrs.get(restore_site.oned.world.get("vm", vm_id)["machine"], "DISK")["TM_MAD_SYSTEM"] = "ssh"
    content = b"new".ljust(1 << 20, b"\0")
    (restore_gfs2.folder / f"0/{vm_id}/disk.0").write_bytes(content)
    take_backup()
    (restore_gfs2.folder / "1/own").unlink()
    run_restore(restore_site, "--only", "san")
    assert (restore_gfs2.folder / "1/own").read_bytes() == content


def test_old_checkpoint_is_not_restored_beside_newer_disks(restore_site, restore_gfs2, take_backup):
    """A checkpoint is a stopped VM's saved memory, which fits only the disks of that time."""
    resumed_vm = restore_gfs2.add_vm()
    unchanged_vm = restore_gfs2.add_vm()
    checkpoints = [
        restore_gfs2.write_file(f"0/{vm}/checkpoint", "memory") for vm in (resumed_vm, unchanged_vm)
    ]
    take_backup()
    for file in checkpoints:
        file.unlink()
    restore_gfs2.write_file(f"0/{resumed_vm}/disk.0", "newer")
    assert "the disks are newer" in run_restore(restore_site, "--only", "san")
    assert [file.exists() for file in checkpoints] == [False, True]


def test_old_checkpoint_is_skipped_if_persistent_image_is_newer(
    restore_site, restore_gfs2, take_backup
):
    """The VM's saved memory no longer fits its disk 1, a link to the changed image."""
    restore_gfs2.add_image("persistent")
    stopped_vm = restore_gfs2.add_vm()
    (restore_gfs2.folder / f"0/{stopped_vm}/disk.1").symlink_to(f"/{DATASTORES}/1/persistent")
    checkpoint = restore_gfs2.write_file(f"0/{stopped_vm}/checkpoint", "memory")
    take_backup()
    checkpoint.unlink()
    restore_gfs2.write_file("1/persistent", "newer")
    assert "the disks are newer" in run_restore(restore_site, "--only", "san")
    assert not checkpoint.exists()


def test_reconcile_does_not_mistake_unmounted_san_for_empty(restore_site, restore_gfs2):
    """Reconciling compares the restored database with the files on the SAN.

    If some member has the mount, only the lost image is reported. If none has it, nothing is called
    missing, and the VMs are locked instead.
    """
    vms = {restore_gfs2.add_vm(), restore_gfs2.add_vm(state="off")}
    lost_image = restore_gfs2.add_image("b" * 32)
    (restore_gfs2.folder / "1" / ("b" * 32)).unlink()
    for name in MEMBERS:
        (restore_site.bench.nodes / name / DATASTORES).chmod(0o500)
        passwd = "root:x:0:0::/:/bin/sh\noneadmin:x:9869:9869::/:/bin/sh\n"
        restore_site.bench.put(name, "etc/passwd", passwd)
    restore_site.save()
    restore_gfs2.unmount("node1")
    assert (
        f"these images are missing: {lost_image}\n" in restore_site.reconcile()
        and not restore_site.locked_vm_ids()
    )
    restore_gfs2.unmount("node2", "node3")
    output = restore_site.reconcile()
    assert "recover --delete" not in output and "are missing" not in output
    assert restore_site.locked_vm_ids() == vms


def test_backup_and_drain_work_despite_invalid_bridge_list(backup_site, gfs2, bench):
    """A typo in BRIDGE_LIST fails ``b2ct check``, but must not block maintenance commands."""
    datastores = {"default": {"attributes": {"BRIDGE_LIST": "node1 nod2"}}}
    bench.data.setdefault("opennebula", {})["datastores"] = datastores
    bench.save()
    assert "'nod2' is not a member" in bench.b2ct("check", code=2).output
    gfs2.add_image("base")
    backup_site.backup()
    assert backup_site.saved_files("san") == {"1/base": "data of base"}
    vm = gfs2.add_vm(state="running")
    bench.b2ct("node drain", "node1")
    assert bench.stage.vm_placements()[vm][0] != "node1"


def test_san_restore_works_despite_invalid_bridge_list(restore_site, restore_gfs2, take_backup):
    """A typo in BRIDGE_LIST fails ``b2ct check``, but must not block a restore."""
    datastores = {"default": {"attributes": {"BRIDGE_LIST": "node1 nod2"}}}
    restore_site.bench.data.setdefault("opennebula", {})["datastores"] = datastores
    restore_site.bench.save()
    assert "'nod2' is not a member" in restore_site.bench.b2ct("check", code=2).output
    restore_gfs2.add_image("base")
    take_backup()
    shutil.rmtree(restore_gfs2.folder / "1")
    run_restore(restore_site, "--only", "san")
    assert restore_gfs2.files() == {"1/base": "data of base"}
