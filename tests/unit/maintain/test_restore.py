"""Test ``b2ct restore`` with real tar and SQLite, after hosts have changed since the backup."""

from __future__ import annotations

import contextlib
import itertools
import json

import pytest

from b2ct.errors import B2ctError
from b2ct.maintain.backups import restore
from b2ct.maintain.backups.restore_choice import RestoreOptions
from b2ct.maintain.work import Step
from iso_builder.progress import silent
from tests.support.doubles.oned import database
from tests.support.doubles.oned.core import RefusalError
from tests.support.maintain.fixtures import Killed
from tests.support.maintain.restore import (
    DATASTORES,
    IMAGE_FILE,
    InMemoryBackup,
    assert_files_restored,
    restore_site,
)

__all__ = ["restore_site"]  # for pytest

pytestmark = pytest.mark.integration


def test_unreconciled_old_dump_reuses_ids_and_macs(restore_site):
    """Show why reconciling is needed: the old dump also lets a moved VM start a second time."""
    moved_vm = restore_site.add_vm("node1", "off")
    restore_site.save()
    newer_vm = restore_site.add_vm("node2")
    used_mac = restore_site.mac_of(newer_vm)
    database.load(restore_site.oned, restore_site.file)
    assert (restore_site.allocate_held_vm(), restore_site.mac_of(newer_vm)) == (newer_vm, used_mac)
    restore_site.vm_action("resume", moved_vm)


def test_reconcile_locks_changed_vms_and_skips_used_ids_and_macs(restore_site):
    """Reconciling adapts the restored database to what the nodes have now.

    After the backup, VMs move, end (state 6) and are created, and node3 cannot be surveyed. VMs
    whose records may be wrong are locked. New IDs start above those seen in volume names.
    """
    unchanged = restore_site.add_vm("node1")
    on_lost_host = restore_site.add_vm("node3")
    terminated = restore_site.add_vm("node1")
    moved_vm = restore_site.add_vm("node1", "off")
    moved_off = restore_site.add_vm("node1", "off")
    undeployed_vm = restore_site.add_vm("node1", "undeployed")
    resumed = restore_site.add_vm("node1", "undeployed")
    due_to_terminate = restore_site.add_vm("node1")
    busy = restore_site.add_vm("node1", "backup")
    pending = restore_site.add_vm("node1", "off")
    restore_site.oned.world.get("vm", pending).update(state=1, history=[])
    restore_site.place_vm(pending, "")
    overdue_action = {"ID": 0, "ACTION": "terminate", "TIME": 5, "DONE": -1}
    restore_site.oned.world.get("vm", due_to_terminate)["scheduled"].append(overdue_action)
    restore_site.save()

    restore_site.place_vm(moved_vm, "node2")
    restore_site.place_vm(moved_off, "node2", is_running=False)
    restore_site.place_vm(resumed, "node2", is_running=False)
    restore_site.place_vm(terminated, "")
    restore_site.oned.world.get("vm", terminated)["state"] = 6
    reuses_mac = restore_site.add_vm("node2")
    off_vm = restore_site.add_vm("node2", "off")
    newer_vm = restore_site.add_vm("node1")
    restore_site.place_vm(newer_vm, "node1", disk=f"/{IMAGE_FILE}")
    used_macs = {restore_site.mac_of(vm_id) for vm_id in (reuses_mac, off_vm, newer_vm)}
    assert restore_site.mac_of(reuses_mac) == restore_site.mac_of(terminated)
    restore_site.bench.put("node1", "volumes", "vg-one-104 lv-one-5000-0\nvg-one-104 img-one-300\n")

    output = restore_site.reconcile(unreachable_node="node3")
    assert restore_site.locked_vm_ids() - {terminated} == {
        on_lost_host,
        moved_vm,
        moved_off,
        resumed,
        due_to_terminate,
        busy,
        pending,
    }
    assert not {unchanged, undeployed_vm} & restore_site.locked_vm_ids()
    with pytest.raises(RefusalError, match="Not authorized"):
        restore_site.vm_action("resume", moved_vm)
    restore_site.oned.world.get("vm", terminated)["state"] = 6
    new_vms = [restore_site.allocate_held_vm() for _ in range(5)]
    assert min(new_vms) > 5000 and not used_macs & {restore_site.mac_of(vm_id) for vm_id in new_vms}
    assert (
        restore_site.oned.world.next_id("image") > 300
        and restore_site.oned.world.next_id("datastore") > 104
    )
    assert restore_site.oned.world.get("image", 0)["lock"] == 1
    assert "missing" not in output
    for message in (
        f"VM {moved_vm} is locked: it runs on node2, and OpenNebula has it on node1",
        f"VM {newer_vm} is unknown to OpenNebula: it runs on node1",
        f"VM {off_vm} is unknown to OpenNebula: it is off, and has files on node2",
        "VM 5000 is unknown to OpenNebula: it has volumes",
        f"VM {terminated} is locked: it may have moved to node3, which was not asked",
        "these images are unknown to OpenNebula: 300",
    ):
        assert message in output


def test_on_shared_storage_only_the_moved_vm_is_locked(restore_site):
    """Every host sees both VMs' folders, which must not be mistaken for a move.

    The lost image is reported, and new VM IDs start above the leftover folder of VM 3000.
    """
    restore_site.stage.share_disks()
    vm_ids = off_vm, moved_vm = restore_site.add_vm("node1", "off"), restore_site.add_vm("node1")
    restore_site.save()
    restore_site.place_vm(moved_vm, "node2")
    for host, vm_id in itertools.product(("node1", "node2", "node3"), vm_ids):
        restore_site.bench.put(host, f"{DATASTORES}/0/{vm_id}/disk.0")
    (restore_site.control / IMAGE_FILE).unlink()
    restore_site.bench.put("control1", "var/lib/one/vms/3000/deployment.0")
    output = restore_site.reconcile()
    assert "and move" not in output and "the files of these images are missing: 0\n" in output
    assert restore_site.locked_vm_ids() == {moved_vm}
    restore_site.vm_action("resume", off_vm)
    assert restore_site.allocate_held_vm() > 3000


def test_vm_with_ceph_and_local_disk_is_not_treated_as_shared(restore_site):
    """Resuming the undeployed VM on node2 would replace its newer folder there."""
    restore_site.stage.share_disks()
    vm_ids = moved_vm, undeployed = (
        restore_site.add_vm("node1"),
        restore_site.add_vm("node1", "undeployed"),
    )
    for vm_id in vm_ids:
        restore_site.stage.set_drivers(vm_id, "ceph", "local")
    restore_site.save()
    restore_site.place_vm(moved_vm, "node2")
    restore_site.place_vm(undeployed, "node2", is_running=False)
    assert f"/0/{moved_vm} to node1" in restore_site.reconcile()
    assert restore_site.locked_vm_ids() == set(vm_ids)


def test_advice_for_vm_without_files_deletes_only_its_record(restore_site):
    """No host has the VM any more; ``--delete-db`` removes its record and touches no files."""
    vm_id = restore_site.add_vm("node1", "off")
    restore_site.save()
    restore_site.place_vm(vm_id, "")
    assert "onevm recover --delete-db ID" in restore_site.reconcile()


@pytest.mark.main_path
def test_restore_locks_moved_vm_and_reports_newer_vm(restore_site, monkeypatch):
    moved_vm = restore_site.add_vm("node1", "off")
    restore_site.save()
    with restore_site.bench.running() as running_site:
        repository = InMemoryBackup(running_site)
    monkeypatch.setattr("b2ct.maintain.backups.restic.open_restic", lambda *_: repository)
    newer_vm = restore_site.add_vm("node2")
    restore_site.place_vm(moved_vm, "node2")
    restore_site.lose_control_node()
    report = json.loads(restore_site.bench.b2ct("restore", "--backup", "1", "--json").stdout)
    assert_files_restored(restore_site)
    assert restore_site.locked_vm_ids() == {moved_vm} and restore_site.allocate_held_vm() > newer_vm
    assert any(f"VM {newer_vm} is unknown" in note for note in report["notes"])


@pytest.mark.slow
def test_live_database_unreachable_node_or_version_blocks_restore(restore_site):
    """``replace`` allows overwriting the database, and ``lost`` is the option ``--is-off``."""
    restore_site.save()
    with restore_site.bench.running() as running_site:
        repository = InMemoryBackup(running_site)

        def obstacles(**choice):
            return "\n".join(
                restore.restore(
                    running_site, repository, silent, RestoreOptions(**choice)
                ).obstacles
            )

        assert "control1 still has OpenNebula's database (part database)" in obstacles()
        (restore_site.bench.nodes / "node2/domains").rmdir()
        assert "node2 cannot be asked: virsh: " in obstacles(replace=True)
        assert "--is-off" not in obstacles(replace=True)
        assert "--is-off is refused: node2 answers" in obstacles(replace=True, lost=["node2"])
        restore_site.bench.put("node2", "down")
        assert "No route to host; if it is off, and stays off, add --is-off node2" in obstacles()
        assert not obstacles(replace=True, lost=["node2"])
        repository.parts["opennebula"] = repository.parts["opennebula"].replace(
            b"7.4.0\n", b"8.0.2\n"
        )
        assert "one of OpenNebula 8.0.2, and site.yml has 7.4" in obstacles(
            replace=True, lost=["node2"]
        )
        with pytest.raises(B2ctError, match="no whole backup 2"):
            obstacles(backup="2")


@pytest.mark.slow
def test_restore_killed_after_each_step_keeps_surviving_files(
    restore_site, failing_checks, monkeypatch
):
    """The restore first loses its connection, is then killed, and then fails its check.

    No rerun may overwrite the newer file, or reload the database once oned has started: a VM that
    is created after that start must survive.
    """
    undeployed_vm = restore_site.add_vm("node1", "undeployed")
    restore_site.save()
    with restore_site.bench.running() as running_site:
        repository = InMemoryBackup(running_site)
        restore_site.lose_control_node()
        # As on shared storage, where the VM has been started since the backup.
        survivor = restore_site.bench.put(
            "control1", f"{DATASTORES}/0/{undeployed_vm}/deployment.0", "newer"
        )

        def plan():
            operation = restore.restore(running_site, repository, silent, RestoreOptions())
            assert not operation.obstacles
            return operation

        def kill():
            raise Killed

        repository.failing_part = "images"
        operation = plan()
        operation.perform()
        assert (
            "the connection has broken" in operation.problems[0]
            and "start" not in restore_site.events
        )
        assert not (restore_site.control / IMAGE_FILE).exists()
        assert "restore is not finished" in restore_site.bench.b2ct("backup", code=2).output
        repository.failing_part = ""
        vm_after_start = None
        for title in [step.title for step in operation.steps][operation.done : -3]:
            operation = plan()
            operation.steps.insert(
                [step.title for step in operation.steps].index(title) + 1, Step("", kill)
            )
            with contextlib.suppress(Killed):
                operation.perform()
            if vm_after_start is None and "start" in restore_site.events:
                vm_after_start = restore_site.allocate_held_vm()
        failing_checks.add("node1")
        monkeypatch.setattr(restore, "_CHECKS_S", 0)
        operation = plan()
        operation.perform()
        assert "their IDs begin at 1001" in operation.as_text()
        assert "the restore is complete" in operation.problems[-1]
        failing_checks.clear()
        rerun = restore.restore(running_site, repository, silent, RestoreOptions(replace=True))
        assert [step.title for step in rerun.steps] == ["Check the site"]
        rerun.perform()
        assert rerun.good and not running_site.record.entries
    assert_files_restored(restore_site)
    assert survivor.read_text() == "newer"
    assert restore_site.oned.world.get("vm", vm_after_start), (
        "the dump was loaded over a cloud in use"
    )


@pytest.mark.parametrize("volume", ["one-3-{}-0", "one-sys-{}-1", "lv-one-{}-0", "vm-one-{}-0"])
def test_vm_with_a_volume_is_not_considered_terminated(restore_site, volume):
    """The VMs' folders are gone, but their volumes remain, named as by each storage driver."""
    undeployed_vm = restore_site.add_vm("node1", "undeployed")
    off_vm = restore_site.add_vm("node1", "off")
    restore_site.save()
    for vm_id in (undeployed_vm, off_vm):
        restore_site.place_vm(vm_id, "")
    restore_site.bench.put(
        "node2", "volumes", f"{volume.format(undeployed_vm)} {volume.format(off_vm)}"
    )
    output = restore_site.reconcile()
    assert "--delete" not in output
    assert f"VM {undeployed_vm} has its volumes, but no folder" in output
    assert f"mkdir -p /{DATASTORES}/0/{off_vm} on node1" in output


def test_no_deletion_is_advised_while_a_node_was_not_surveyed(restore_site):
    """The VM may be on the unreachable node3; only a full survey can call it terminated."""
    moved_vm = restore_site.add_vm("node1")
    restore_site.save()
    restore_site.place_vm(moved_vm, "node3")
    assert "--delete" not in restore_site.reconcile(unreachable_node="node3")
    assert restore_site.locked_vm_ids() == {moved_vm}
    restore_site.place_vm(moved_vm, "")
    assert f"may have been terminated since: {moved_vm};" in restore_site.reconcile()
