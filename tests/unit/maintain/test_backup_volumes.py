"""Backup and restore of logical volumes, with the real LVM on two loop devices."""

from __future__ import annotations

import fcntl
import io
import json
import os
import subprocess
import sys
import tarfile

import pytest

from b2ct.maintain.backups import backup
from b2ct.shared.node.packing import script
from tests.support.clusters.san_disks import san  # noqa: F401 - a fixture
from tests.support.doubles.oned import attributes as attrs
from tests.support.doubles.oned import images
from tests.support.maintain.backup import restic  # noqa: F401 - a fixture
from tests.support.maintain.dated_restores import run_restore, take_backup  # noqa: F401 - a fixture
from tests.support.maintain.nightly_backups import backup_site  # noqa: F401 - a fixture
from tests.support.maintain.restore import restore_site  # noqa: F401 - a fixture
from tests.support.maintain.san_backups import add_san, add_stored_vm, start_and_undeploy
from tests.support.maintain.volume_backups import GROUP, MIB, VolumeGroup

# ruff: noqa: F811 - the fixtures are imported

pytestmark = pytest.mark.slow


def tar_of_volumes(volumes, group=GROUP):
    """Return a backup archive with these volumes, given as {name: content}."""
    data = io.BytesIO()
    with tarfile.open(fileobj=data, mode="w") as tar:
        for name, content in volumes.items():
            member = tarfile.TarInfo(f"dev/{group}/{name}")
            member.size = len(content)
            tar.addfile(member, io.BytesIO(content))
    return data.getvalue()


@pytest.fixture
def volume_group(san):
    return VolumeGroup(san)


def test_failed_restore_leaves_all_volumes_unchanged(volume_group):
    """The archives are truncated, too large for the group, or of another volume group."""
    before = {"lv-one-1-0": volume_group.create("lv-one-1-0", (0, 1, b"a"))}
    full_archive = tar_of_volumes({"lv-one-2-0": b"b" * 6 * MIB})
    for bad_archive, reason in (
        (full_archive[: 5 * MIB], "unexpected end of data"),
        (tar_of_volumes({"lv-one-2-0": bytes(64 * MIB)}), "insufficient free space"),
        (tar_of_volumes({"lv-one-2-0": bytes(MIB)}, "vg-one-7"), "the SAN has the group vg-one-0"),
    ):
        result = volume_group.program("restore", bad_archive)
        assert result.returncode and reason in result.stderr.decode()
        assert volume_group.volumes() == before


def test_restore_keeps_existing_volumes_and_zero_pads_new_ones(volume_group):
    """The restore also removes ``b2ct-restoring``, the leftover of a killed restore.

    Each tuple for ``create`` is one 1 MiB extent: its LUN, its position and its fill byte.
    """
    newer = volume_group.create("lv-one-1-0", (0, 1, b"n"), (1, 3, b"w"))
    unchanged = volume_group.create("lv-one-1-1", (0, 4, b"s"))
    volume_group.create("b2ct-restoring", (0, 2, b"k"))
    lost = bytes(2 * MIB) + os.urandom(38 * MIB + 512)
    saved = {"lv-one-1-0": b"o" * 2 * MIB, "lv-one-1-1": unchanged, "lv-one-2-0": lost}
    result = volume_group.program("restore", tar_of_volumes(saved))
    assert json.loads(result.stdout)["differ"] == [f"/dev/{GROUP}/lv-one-1-0"]
    padded = lost.ljust(41 * MIB, b"\0")
    assert volume_group.volumes() == {
        "lv-one-1-0": newer,
        "lv-one-1-1": unchanged,
        "lv-one-2-0": padded,
    }


def test_a_volume_that_is_removed_while_it_is_read_is_reported(volume_group):
    """Reading one byte shows that saving has begun; the full pipe then holds it up."""
    volume_group.create("img-one-1", (0, 0, b"a"))
    argv = [sys.executable, "-ISc", script("volumes"), "save", GROUP]
    pipe = subprocess.PIPE
    with subprocess.Popen(argv, stdin=pipe, stdout=pipe, stderr=pipe) as save_process:
        save_process.stdin.write(f"/dev/{GROUP}/img-one-1\0".encode())
        save_process.stdin.close()
        save_process.stdout.read(1)
        volume_group.remove("img-one-1")
        save_process.stdout.read()
        assert b"img-one-1: the volume changed" in save_process.stderr.read()
    assert save_process.returncode == 1


def test_thick_disks_are_saved_and_unsaved_disks_are_reported(backup_site, bench, volume_group):
    """Of four VMs, two have no volume and one is started during the backup.

    The backup's metadata (``about.missing``) lists those three. LVM fails on node1, so another
    cluster member reads the volumes.
    """
    add_san(bench, "fs_lvm_ssh", driver="lvm", volume_group=GROUP)
    disk = f"DISK=[IMAGE_ID={backup_site.add_image('os')}]"
    thick_vm, started_vm, diskless_vm = (add_stored_vm(bench, "fs_lvm_ssh", disk) for _ in range(3))
    thin_vm = add_stored_vm(bench, "fs_lvm_ssh", disk.replace("]", ",LVM_THIN_ENABLE=YES]"))
    content = volume_group.create(f"lv-one-{thick_vm}-0", (1, 9, b"a"), (0, 7, b"b"), (0, 2, b"c"))
    volume_group.create(f"lv-one-{started_vm}-0", (0, 0, b"w"))
    bench.program(bench.nodes / "node1/bin/lvm", "#!/bin/sh\necho no such group >&2; exit 5\n")

    def progress(phase, *_):
        if phase == "saving volumes":
            start_and_undeploy(bench, started_vm)

    with bench.running() as running_site:
        backup_run = backup.backup(running_site, backup_site.restic, progress, create=False)
        backup_run.perform()
    assert backup_run.good and "node1 cannot reach the SAN: no such group" in "".join(
        backup_run.notes
    )
    assert backup_site.saved_files("volumes") == {
        f"dev/{GROUP}/lv-one-{thick_vm}-0": content.decode()
    }
    missing = "\n".join(backup_site.complete_backups()[-1].about.missing)
    assert f"/dev/{GROUP}/lv-one-{thin_vm}-0 is missing" in missing
    assert f"disk 0 of machine {started_vm} is not saved: the VM was started" in missing
    assert f"/dev/{GROUP}/lv-one-{diskless_vm}-0 is missing" in missing


def test_restore_of_lvm_driver_image_needs_the_drivers_lock(
    restore_site, take_backup, san, monkeypatch
):
    """The restore fails while the lock of OpenNebula's LVM driver is held, and then works.

    The restored volume has LVM's flag to skip activation.
    """
    bench = restore_site.bench
    group = VolumeGroup(san, "vg-one-1")
    add_san(bench, "lvm", driver="lvm", volume_group=group.name)
    attrs.put(bench.oned.world.get("datastore", 1)["template"], "DS_MAD", "lvm")
    template = "NAME=os\nTYPE=DATABLOCK\nSIZE=1\nFORMAT=raw\nSOURCE=vg-one-1/img-one-1"
    name = f"img-one-{images.image_allocate(bench.oned, bench.stage.admin, template, 1)}"
    content = group.create(name, (1, 5, b"i"))
    take_backup()
    group.remove(name)
    lock = bench.put("control1", "var/lock/one/tm-onelvm-vg-one-1.lock")
    lock.parent.chmod(0o777)
    lock.chmod(0o666)
    with lock.open() as lock_file, monkeypatch.context() as patch:
        fcntl.flock(lock_file, fcntl.LOCK_EX)
        patch.setattr("b2ct.maintain.backups.volumes.LOCK_S", 2)
        assert "cannot lock the volume group" in run_restore(
            restore_site, "--only", "volumes", code=1
        )
    assert group.volumes() == {}
    run_restore(restore_site, "--only", "volumes")
    assert group.volumes() == {name: content}
    assert "skip" in group.lvm("lvs", "--noheadings", "-o", "lv_skip_activation")


def test_full_group_gets_volumes_that_fit_and_allows_give_up(
    restore_site, take_backup, volume_group
):
    """Only the small volume fits again; ``b2ct give-up`` then ends the unfinished restore."""
    add_san(restore_site.bench, "fs_lvm_ssh", driver="lvm", volume_group=GROUP)
    vm = add_stored_vm(
        restore_site.bench, "fs_lvm_ssh", "DISK=[TYPE=FS,SIZE=2]\nDISK=[TYPE=FS,SIZE=1]"
    )
    large, small = (f"lv-one-{vm}-{disk}" for disk in (0, 1))
    volume_group.create(large, (0, 1, b"a"), (0, 2, b"b"))
    content = volume_group.create(small, (0, 3, b"c"))
    take_backup()
    volume_group.remove(large)
    volume_group.lvm("lvcreate", "-an", "-Zn", "-l100%FREE", "-n", "newer", GROUP)
    volume_group.remove(small)
    before = volume_group.volumes()
    output = run_restore(restore_site, "--only", "volumes", code=1)
    assert volume_group.volumes() == before | {small: content}
    assert f"not restored (1): {large};" in output
    restore_site.bench.b2ct("give-up")
    assert restore_site.bench.unfinished() == []
