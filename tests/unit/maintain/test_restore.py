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
from tests.support.maintain.restore import IMAGE, STORES, Shelf, day, restored

__all__ = ["day"]  # for pytest

pytestmark = pytest.mark.integration


def test_an_old_dump_alone_gives_out_id_and_address_again_and_starts_a_machine_twice(day):
    moved = day.machine("node1", "off")
    day.save()
    newer = day.machine("node2")
    taken = day.mac(newer)
    database.load(day.oned, day.file)
    assert (day.new(), day.mac(newer)) == (newer, taken)
    day.act("resume", moved)


def test_nothing_is_given_out_or_started_twice(day):
    stays = day.machine("node1")
    on_lost = day.machine("node3")
    ended = day.machine("node1")
    moved = day.machine("node1", "off")
    moved_off = day.machine("node1", "off")
    stored = day.machine("node1", "undeployed")
    resumed = day.machine("node1", "undeployed")
    doomed = day.machine("node1")
    busy = day.machine("node1", "backup")
    waiting = day.machine("node1", "off")
    day.oned.world.get("vm", waiting).update(state=1, history=[])
    day.place(waiting, "")
    overdue = {"ID": 0, "ACTION": "terminate", "TIME": 5, "DONE": -1}
    day.oned.world.get("vm", doomed)["scheduled"].append(overdue)
    day.save()

    day.place(moved, "node2")
    day.place(moved_off, "node2", runs=False)
    day.place(resumed, "node2", runs=False)
    day.place(ended, "")
    day.oned.world.get("vm", ended)["state"] = 6
    heir = day.machine("node2")
    off = day.machine("node2", "off")
    newer = day.machine("node1")
    day.place(newer, "node1", disk=f"/{IMAGE}")
    taken = {day.mac(one) for one in (heir, off, newer)}
    assert day.mac(heir) == day.mac(ended)
    day.bench.put("node1", "volumes", "vg-one-104 lv-one-5000-0\nvg-one-104 img-one-300\n")

    said = day.reconcile(without="node3")
    assert day.locked() - {ended} == {on_lost, moved, moved_off, resumed, doomed, busy, waiting}
    assert not {stays, stored} & day.locked()
    with pytest.raises(RefusalError, match="Not authorized"):
        day.act("resume", moved)
    day.oned.world.get("vm", ended)["state"] = 6
    fresh = [day.new() for _ in range(5)]
    assert min(fresh) > 5000 and not taken & {day.mac(one) for one in fresh}
    assert day.oned.world.next_id("image") > 300 and day.oned.world.next_id("datastore") > 104
    assert day.oned.world.get("image", 0)["lock"] == 1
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


def test_shared_folders_lock_only_the_machine_that_has_moved(day):
    day.stage.share_disks()
    both = off, moved = day.machine("node1", "off"), day.machine("node1")
    day.save()
    day.place(moved, "node2")
    for host, number in itertools.product(("node1", "node2", "node3"), both):
        day.bench.put(host, f"{STORES}/0/{number}/disk.0")
    (day.control / IMAGE).unlink()
    day.bench.put("control1", "var/lib/one/vms/3000/deployment.0")
    said = day.reconcile()
    assert "and move" not in said and "the files of these images are missing: 0\n" in said
    assert day.locked() == {moved}
    day.act("resume", off)
    assert day.new() > 3000


def test_a_file_disk_beside_ceph_is_not_taken_for_shared(day):
    """Resuming the undeployed VM on node2 would replace its newer folder there."""
    day.stage.share_disks()
    both = moved, undeployed = day.machine("node1"), day.machine("node1", "undeployed")
    for number in both:
        day.stage.set_drivers(number, "ceph", "local")
    day.save()
    day.place(moved, "node2")
    day.place(undeployed, "node2", runs=False)
    assert f"/0/{moved} to node1" in day.reconcile()
    assert day.locked() == set(both)


def test_the_advice_for_a_vm_without_files_deletes_none_that_were_overlooked(day):
    number = day.machine("node1", "off")
    day.save()
    day.place(number, "")
    assert "onevm recover --delete-db ID" in day.reconcile()


@pytest.mark.main_path
def test_from_the_backup_to_a_cloud_that_goes_on(day, monkeypatch):
    moved = day.machine("node1", "off")
    day.save()
    with day.bench.running() as running:
        shelf = Shelf(running)
    monkeypatch.setattr("b2ct.maintain.backups.restic.open_restic", lambda *_: shelf)
    newer = day.machine("node2")
    day.place(moved, "node2")
    day.lose()
    done = json.loads(day.bench.b2ct("restore", "--backup", "1", "--json").stdout)
    restored(day)
    assert day.locked() == {moved} and day.new() > newer
    assert any(f"VM {newer} is unknown" in note for note in done["notes"])


@pytest.mark.slow
def test_what_lives_or_cannot_be_asked_is_in_the_way(day):
    day.save()
    with day.bench.running() as running:
        shelf = Shelf(running)

        def obstacles(**choice):
            return "\n".join(
                restore.restore(running, shelf, silent, RestoreOptions(**choice)).obstacles
            )

        assert "control1 still has OpenNebula's database (part database)" in obstacles()
        (day.bench.nodes / "node2/domains").rmdir()
        assert "node2 cannot be asked: virsh: " in obstacles(replace=True)
        assert "--is-off" not in obstacles(replace=True)
        assert "--is-off is refused: node2 answers" in obstacles(replace=True, lost=["node2"])
        day.bench.put("node2", "down")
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
    day, failing_checks, monkeypatch
):
    stored = day.machine("node1", "undeployed")
    day.save()
    with day.bench.running() as running:
        shelf = Shelf(running)
        day.lose()
        # As on shared storage, where the machine has been started since.
        survivor = day.bench.put("control1", f"{STORES}/0/{stored}/deployment.0", "newer")

        def plan():
            work = restore.restore(running, shelf, silent, RestoreOptions())
            assert not work.obstacles
            return work

        def kill():
            raise Killed

        shelf.cut = "images"
        work = plan()
        work.perform()
        assert "the connection has broken" in work.problems[0] and "start" not in day.events
        assert not (day.control / IMAGE).exists()
        assert "restore is not finished" in day.bench.b2ct("backup", code=2).output
        shelf.cut = ""
        used = None
        for title in [step.title for step in work.steps][work.done : -3]:
            work = plan()
            work.steps.insert([one.title for one in work.steps].index(title) + 1, Step("", kill))
            with contextlib.suppress(Killed):
                work.perform()
            if used is None and "start" in day.events:
                used = day.new()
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
    restored(day)
    assert survivor.read_text() == "newer"
    assert day.oned.world.get("vm", used), "the dump was loaded over a cloud in use"


@pytest.mark.parametrize("volume", ["one-3-{}-0", "one-sys-{}-1", "lv-one-{}-0", "vm-one-{}-0"])
def test_a_machine_with_a_volume_is_not_taken_for_terminated(day, volume):
    stored = day.machine("node1", "undeployed")
    off = day.machine("node1", "off")
    day.save()
    for number in (stored, off):
        day.place(number, "")
    day.bench.put("node2", "volumes", f"{volume.format(stored)} {volume.format(off)}")
    said = day.reconcile()
    assert "--delete" not in said
    assert f"VM {stored} has its volumes, but no folder" in said
    assert f"mkdir -p /{STORES}/0/{off} on node1" in said


def test_while_a_node_was_not_asked_no_deletion_is_advised(day):
    moved = day.machine("node1")
    day.save()
    day.place(moved, "node3")
    assert "--delete" not in day.reconcile(without="node3")
    assert day.locked() == {moved}
    day.place(moved, "")
    assert f"may have been terminated since: {moved};" in day.reconcile()
