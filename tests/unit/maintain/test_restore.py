"""`b2ct restore` with the real tar and SQLite, after the hosts have gone on without the backup."""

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


def test_an_old_dump_alone_gives_out_id_and_address_again_and_starts_a_machine_twice(restore_site):
    moved = restore_site.add_vm("node1", "off")
    restore_site.save()
    newer = restore_site.add_vm("node2")
    taken = restore_site.mac_of(newer)
    database.load(restore_site.oned, restore_site.file)
    assert (restore_site.allocate_held_vm(), restore_site.mac_of(newer)) == (newer, taken)
    restore_site.vm_action("resume", moved)


def test_nothing_is_given_out_or_started_twice(restore_site):
    stays = restore_site.add_vm("node1")
    on_lost = restore_site.add_vm("node3")
    ended = restore_site.add_vm("node1")
    moved = restore_site.add_vm("node1", "off")
    moved_off = restore_site.add_vm("node1", "off")
    stored = restore_site.add_vm("node1", "undeployed")
    resumed = restore_site.add_vm("node1", "undeployed")
    doomed = restore_site.add_vm("node1")
    busy = restore_site.add_vm("node1", "backup")
    waiting = restore_site.add_vm("node1", "off")
    restore_site.oned.world.get("vm", waiting).update(state=1, history=[])
    restore_site.place_vm(waiting, "")
    overdue = {"ID": 0, "ACTION": "terminate", "TIME": 5, "DONE": -1}
    restore_site.oned.world.get("vm", doomed)["scheduled"].append(overdue)
    restore_site.save()

    restore_site.place_vm(moved, "node2")
    restore_site.place_vm(moved_off, "node2", is_running=False)
    restore_site.place_vm(resumed, "node2", is_running=False)
    restore_site.place_vm(ended, "")
    restore_site.oned.world.get("vm", ended)["state"] = 6
    heir = restore_site.add_vm("node2")
    off = restore_site.add_vm("node2", "off")
    newer = restore_site.add_vm("node1")
    restore_site.place_vm(newer, "node1", disk=f"/{IMAGE_FILE}")
    taken = {restore_site.mac_of(one) for one in (heir, off, newer)}
    assert restore_site.mac_of(heir) == restore_site.mac_of(ended)
    restore_site.bench.put("node1", "volumes", "vg-one-104 lv-one-5000-0\nvg-one-104 img-one-300\n")

    said = restore_site.reconcile(unreachable_node="node3")
    assert restore_site.locked_vm_ids() - {ended} == {
        on_lost,
        moved,
        moved_off,
        resumed,
        doomed,
        busy,
        waiting,
    }
    assert not {stays, stored} & restore_site.locked_vm_ids()
    with pytest.raises(RefusalError, match="Not authorized"):
        restore_site.vm_action("resume", moved)
    restore_site.oned.world.get("vm", ended)["state"] = 6
    fresh = [restore_site.allocate_held_vm() for _ in range(5)]
    assert min(fresh) > 5000 and not taken & {restore_site.mac_of(one) for one in fresh}
    assert (
        restore_site.oned.world.next_id("image") > 300
        and restore_site.oned.world.next_id("datastore") > 104
    )
    assert restore_site.oned.world.get("image", 0)["lock"] == 1
    assert "missing" not in said
    for words in (
        f"VM {moved} is locked: it runs on node2, and OpenNebula has it on node1",
        f"VM {newer} is unknown to OpenNebula: it runs on node1",
        f"VM {off} is unknown to OpenNebula: it is off, and has files on node2",
        "VM 5000 is unknown to OpenNebula: it has volumes",
        f"VM {ended} is locked: it may have moved to node3, which was not asked",
        "these images are unknown to OpenNebula: 300",
    ):
        assert words in said


def test_shared_folders_lock_only_the_machine_that_has_moved(restore_site):
    restore_site.stage.share_disks()
    both = off, moved = restore_site.add_vm("node1", "off"), restore_site.add_vm("node1")
    restore_site.save()
    restore_site.place_vm(moved, "node2")
    for host, number in itertools.product(("node1", "node2", "node3"), both):
        restore_site.bench.put(host, f"{DATASTORES}/0/{number}/disk.0")
    (restore_site.control / IMAGE_FILE).unlink()
    restore_site.bench.put("control1", "var/lib/one/vms/3000/deployment.0")
    said = restore_site.reconcile()
    assert "and move" not in said and "the files of these images are missing: 0\n" in said
    assert restore_site.locked_vm_ids() == {moved}
    restore_site.vm_action("resume", off)
    assert restore_site.allocate_held_vm() > 3000


def test_a_file_disk_beside_ceph_is_not_taken_for_shared(restore_site):
    """Resuming the undeployed VM on node2 would replace its newer folder there."""
    restore_site.stage.share_disks()
    both = moved, undeployed = (
        restore_site.add_vm("node1"),
        restore_site.add_vm("node1", "undeployed"),
    )
    for number in both:
        restore_site.stage.set_drivers(number, "ceph", "local")
    restore_site.save()
    restore_site.place_vm(moved, "node2")
    restore_site.place_vm(undeployed, "node2", is_running=False)
    assert f"/0/{moved} to node1" in restore_site.reconcile()
    assert restore_site.locked_vm_ids() == set(both)


def test_the_advice_for_a_vm_without_files_deletes_none_that_were_overlooked(restore_site):
    number = restore_site.add_vm("node1", "off")
    restore_site.save()
    restore_site.place_vm(number, "")
    assert "onevm recover --delete-db ID" in restore_site.reconcile()


@pytest.mark.main_path
def test_from_the_backup_to_a_cloud_that_goes_on(restore_site, monkeypatch):
    moved = restore_site.add_vm("node1", "off")
    restore_site.save()
    with restore_site.bench.running() as running:
        shelf = InMemoryBackup(running)
    monkeypatch.setattr("b2ct.maintain.backups.restic.open_restic", lambda *_: shelf)
    newer = restore_site.add_vm("node2")
    restore_site.place_vm(moved, "node2")
    restore_site.lose_control_node()
    done = json.loads(restore_site.bench.b2ct("restore", "--backup", "1", "--json").stdout)
    assert_files_restored(restore_site)
    assert restore_site.locked_vm_ids() == {moved} and restore_site.allocate_held_vm() > newer
    assert any(f"VM {newer} is unknown" in note for note in done["notes"])


@pytest.mark.slow
def test_what_lives_or_cannot_be_asked_is_in_the_way(restore_site):
    restore_site.save()
    with restore_site.bench.running() as running:
        shelf = InMemoryBackup(running)

        def obstacles(**choice):
            return "\n".join(
                restore.restore(running, shelf, silent, RestoreOptions(**choice)).obstacles
            )

        assert "control1 still has OpenNebula's database (part database)" in obstacles()
        (restore_site.bench.nodes / "node2/domains").rmdir()
        assert "node2 cannot be asked: virsh: " in obstacles(replace=True)
        assert "--is-off" not in obstacles(replace=True)
        assert "--is-off is refused: node2 answers" in obstacles(replace=True, lost=["node2"])
        restore_site.bench.put("node2", "down")
        assert "No route to host; if it is off, and stays off, add --is-off node2" in obstacles()
        assert not obstacles(replace=True, lost=["node2"])
        shelf.parts["opennebula"] = shelf.parts["opennebula"].replace(b"7.4.0\n", b"8.0.2\n")
        assert "one of OpenNebula 8.0.2, and site.yml has 7.4" in obstacles(
            replace=True, lost=["node2"]
        )
        with pytest.raises(B2ctError, match="no whole backup 2"):
            obstacles(backup="2")


@pytest.mark.slow
def test_killed_after_each_step_it_goes_on_and_keeps_what_has_survived(
    restore_site, failing_checks, monkeypatch
):
    stored = restore_site.add_vm("node1", "undeployed")
    restore_site.save()
    with restore_site.bench.running() as running:
        shelf = InMemoryBackup(running)
        restore_site.lose_control_node()
        # As on shared storage, where the machine has been started since.
        survivor = restore_site.bench.put(
            "control1", f"{DATASTORES}/0/{stored}/deployment.0", "newer"
        )

        def plan():
            work = restore.restore(running, shelf, silent, RestoreOptions())
            assert not work.obstacles
            return work

        def kill():
            raise Killed

        shelf.failing_part = "images"
        work = plan()
        work.perform()
        assert (
            "the connection has broken" in work.problems[0] and "start" not in restore_site.events
        )
        assert not (restore_site.control / IMAGE_FILE).exists()
        assert "restore is not finished" in restore_site.bench.b2ct("backup", code=2).output
        shelf.failing_part = ""
        used = None
        for title in [step.title for step in work.steps][work.done : -3]:
            work = plan()
            work.steps.insert([one.title for one in work.steps].index(title) + 1, Step("", kill))
            with contextlib.suppress(Killed):
                work.perform()
            if used is None and "start" in restore_site.events:
                used = restore_site.allocate_held_vm()
        failing_checks.add("node1")
        monkeypatch.setattr(restore, "_CHECKS_S", 0)
        work = plan()
        work.perform()
        assert "their IDs begin at 1001" in work.as_text()
        assert "the restore is complete" in work.problems[-1]
        failing_checks.clear()
        again = restore.restore(running, shelf, silent, RestoreOptions(replace=True))
        assert [step.title for step in again.steps] == ["Check the site"]
        again.perform()
        assert again.good and not running.record.entries
    assert_files_restored(restore_site)
    assert survivor.read_text() == "newer"
    assert restore_site.oned.world.get("vm", used), "the dump was loaded over a cloud in use"


@pytest.mark.parametrize("volume", ["one-3-{}-0", "one-sys-{}-1", "lv-one-{}-0", "vm-one-{}-0"])
def test_a_machine_with_a_volume_is_not_taken_for_terminated(restore_site, volume):
    stored = restore_site.add_vm("node1", "undeployed")
    off = restore_site.add_vm("node1", "off")
    restore_site.save()
    for number in (stored, off):
        restore_site.place_vm(number, "")
    restore_site.bench.put("node2", "volumes", f"{volume.format(stored)} {volume.format(off)}")
    said = restore_site.reconcile()
    assert "--delete" not in said
    assert f"VM {stored} has its volumes, but no folder" in said
    assert f"mkdir -p /{DATASTORES}/0/{off} on node1" in said


def test_while_a_node_was_not_asked_no_deletion_is_advised(restore_site):
    moved = restore_site.add_vm("node1")
    restore_site.save()
    restore_site.place_vm(moved, "node3")
    assert "--delete" not in restore_site.reconcile(unreachable_node="node3")
    assert restore_site.locked_vm_ids() == {moved}
    restore_site.place_vm(moved, "")
    assert f"may have been terminated since: {moved};" in restore_site.reconcile()
