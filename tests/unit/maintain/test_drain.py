"""`b2ct node drain` and `resume`, against the double of oned."""

from __future__ import annotations

import json
from dataclasses import replace

import pytest

from b2ct.maintain.evacuation import drain
from b2ct.opennebula.vms import placement
from b2ct.opennebula.vms.placement import Consents
from tests.support.doubles.oned import Fault
from tests.support.doubles.oned import attributes as at
from tests.support.maintain.fixtures import (
    MIGRATION_OPTIONS,
    kill_at_each_change,
    perform_successfully,
)
from tests.support.opennebula.fixtures import ModuleCloud

pytestmark = pytest.mark.integration

GPU = {"VENDOR": "10de", "DEVICE": "20b5"}
WITH_GPU = 'PCI=[VENDOR="10de", DEVICE="20b5"]'
LOGIN = "oneadmin:correct-horse"
WORKER = "B2CT_EPHEMERAL=YES"


@pytest.fixture
def planned(bench, failing_checks):
    """Return a function that plans a drain of node1."""
    with bench.running() as running:

        def plan(*names, partly=False, limit_s=60, **consents):
            moving = replace(MIGRATION_OPTIONS, consents=Consents(**consents), limit_s=limit_s)
            return drain.drain(running, names or ["node1"], moving, partly=partly)

        plan.resume = lambda bring_back=True: drain.resume(
            running, ["node1"], MIGRATION_OPTIONS, bring_back=bring_back, checked=True
        )
        yield plan


def moves(work):
    found = [one for step in work.as_json()["steps"] for one in step["moves"]]
    return {one["machine"]: (one["to"], one["how"]) for one in found}


@pytest.mark.slow
def test_a_kill_after_each_change_loses_no_machine(bench, planned):
    stage = bench.stage
    for state in ("running", "off", "suspended"):
        stage.add_vm("node1", 5, state=state, moved=0.03)
    before = stage.vm_placements()

    def back():
        perform_successfully(planned.resume())
        assert (stage.vm_placements(), stage.host_statuses()) == (before, {})

    for _ in kill_at_each_change(planned, back):
        after = stage.vm_placements()
        assert all(host != "node1" for host, _ in after.values())
        assert [state for _, state in after.values()] == ["RUNNING", "POWEROFF", "SUSPENDED"]
        assert stage.host_statuses() == {"node1": 1}
    for _ in kill_at_each_change(planned.resume, lambda: perform_successfully(planned())):
        assert (stage.vm_placements(), stage.host_statuses()) == (before, {})
        assert at.get(stage.host("node1")["template"], "B2CT_DRAINED") == ""


@pytest.mark.slow
def test_the_command_from_its_plan_to_the_real_checks(bench):
    number = bench.stage.add_vm("node1")
    shown = bench.b2ct("node drain", "node1", "--dry-run").stdout
    assert f"VM {number} (one-0, of oneadmin): node1 -> node2, live" in shown
    assert not bench.oned.changes()
    report = json.loads(bench.b2ct("node drain", "node1", "--json").stdout)
    assert [step["done"] for step in report["steps"]] == [True] * 3
    assert bench.stage.vm_placements() == {number: ("node2", "RUNNING")}
    bench.put("node1", "guests", "one-99\n")
    assert "node1 still runs one-99" in bench.b2ct("node drain", "node1", code=1).stdout
    verified = bench.b2ct("verify", "control1", "--only", "opennebula_objects", code=1).stdout
    assert "node1 is drained; b2ct node resume puts it back" in verified
    refused = bench.b2ct("node resume", "node1", code=1).stdout
    assert "Stopped at step 1: Check node1" in refused and bench.stage.host_statuses() == {
        "node1": 1
    }
    bench.b2ct("node resume", "node1", "--force")
    assert (
        bench.stage.vm_placements() == {number: ("node2", "RUNNING")}
        and not bench.stage.host_statuses()
    )


@pytest.mark.slow
def test_bad_input_and_obstacles_change_nothing(bench):
    assert "did you mean 'node1'" in bench.b2ct("node drain", "nod1", code=2).stderr
    assert "not a hypervisor" in bench.b2ct("node drain", "control1", code=2).stderr
    bench.stage.add_vm("node1")
    bench.stage.add_vm("node1", state="unknown")
    assert "could start it twice" in bench.b2ct("node drain", "node1", "--dry-run", code=1).stdout
    assert "add --partly" in bench.b2ct("node drain", "node1", code=2).stderr
    assert not bench.oned.changes()


@pytest.mark.parametrize(
    ("gib", "more", "state", "why"),
    [
        (9, "", "running", "too little memory on node2 and node3"),
        (1, 'SCHED_REQUIREMENTS="ID=\\"0\\""', "running", "SCHED_REQUIREMENTS exclude node2 and"),
        (1, 'SCHED_REQUIREMENTS="ID >= 1"', "off", "cannot read its requirements"),
        (1, WITH_GPU, "running", "would be restarted; allow that with --interrupt"),
        (1, WITH_GPU, "off", "no free PCI device of its kind on node2 and node3"),
        (1, "TOPOLOGY=[PIN_POLICY=CORE]", "running", "would be paused"),
        (1, "TOPOLOGY=[PIN_POLICY=CORE]", "off", "processor do not fit node2 and node3"),
        (1, "", "failed", "it has failed"),
    ],
)
def test_what_cannot_move_is_named(bench, planned, gib, more, state, why):
    for host in ("node2", "node3"):
        bench.stage.add_vm(host, 8)
    bench.stage.add_vm("node1", gib, more, state)
    (obstacle,) = planned().obstacles
    assert obstacle.startswith("VM 2 (one-2, of oneadmin): ") and why in obstacle


def test_hosts_that_oned_would_accept_are_no_targets(bench, planned):
    stage = bench.stage
    number = stage.add_vm("node1")
    stage.host("node2")["status"] = 1
    assert moves(planned()) == {number: ("node3", "live")}
    assert "no other host is enabled" in planned("node1", "node3").obstacles[0]
    stage.host("node3")["clusters"] = [stage.world.insert("cluster", None, "other")]
    assert "system datastore is not in the cluster of node3" in planned().obstacles[0]
    stage.world.get("vm", number)["lock"] = 1
    assert "onevm unlock 0" in planned().obstacles[0]


def test_requirements_groups_and_devices_choose_the_host(bench, planned):
    stage = bench.stage
    stage.add_vm("node3", 4)  # without a rule, node2 would be the choice
    stage.host("node3")["pci"] = [GPU]
    at.put(stage.host("node3")["template"], "HALL", "b")
    wishes = stage.add_vm("node1", 1, 'SCHED_REQUIREMENTS="HALL = b & FREE_CPU > 100"')
    card = stage.add_vm("node1", 1, WITH_GPU)
    apart, other, never, friend = (stage.add_vm(f"node{n}", 1) for n in (1, 2, 1, 1))
    stage.group({"NAME": "a", "VMS": [apart]}, {"NAME": "b", "VMS": [other]}, ANTI_AFFINED="a, b")
    stage.group(
        {"NAME": "a", "VMS": [never], "HOST_ANTI_AFFINED": [stage.host("node2")["id"]]},
        {"NAME": "b", "VMS": [friend]},
        AFFINED="a,b",
    )
    work = perform_successfully(planned(interrupt=True))
    expected = dict.fromkeys((wishes, apart, never, friend), ("node3", "live"))
    assert moves(work) == expected | {card: ("node3", "restarted")}
    assert all(stage.vm_placements()[number] == ("node3", "RUNNING") for number in moves(work))


def test_a_machine_that_may_have_secrets_is_not_saved_for_a_move(bench, planned, monkeypatch):
    monkeypatch.setattr(placement, "_move_kind", lambda _: placement.MoveKind.PAUSED)
    at.put(bench.oned.world.get("user", 0)["template"], "VM_ADMIN_OPERATIONS", "suspend")
    number = bench.stage.add_vm("node1")
    work = planned(interrupt=True)
    work.perform()
    assert "may have secrets in its memory" in " ".join(work.problems)
    assert bench.stage.vm_placements()[number] == ("node1", "RUNNING")


def test_machines_are_packed_if_spreading_them_leaves_one_behind(bench, planned):
    bench.stage.add_vm("node2", 10)
    bench.stage.add_vm("node3", 9)
    for gib in (5, 4, 3, 1):
        bench.stage.add_vm("node1", gib)
    perform_successfully(planned())
    assert "node1" not in dict(bench.stage.vm_placements().values())


def test_workers_make_room_only_with_consent_and_the_youngest_first(bench, planned):
    stage = bench.stage
    stage.add_vm("node3", 16)
    old, young = (stage.add_vm("node2", 8, WORKER) for _ in range(2))
    server = stage.add_vm("node1", 8)
    worker = stage.add_vm("node1", 8, WORKER)
    assert len(planned().obstacles) == 2 and planned().remedy.startswith("add --remove-workers")
    work = perform_successfully(planned(remove_workers=True))
    assert moves(work) == {server: ("node2", "live"), worker: (None, "removed")}
    assert stage.vm_placements().keys() == {0, old, server}, (
        f"only {young} and {worker} are removed"
    )


def test_opportunistic_workers_give_way_unasked_even_if_the_plan_lacks_them(
    bench, planned, monkeypatch
):
    stage = bench.stage
    monkeypatch.setattr(drain, "opportunistic_workers", lambda _: ["fill"])
    bench.oned.call("one.user.allocate", [LOGIN, "fill", "a-long-password", "core", [1]])
    server = stage.add_vm("node1", 8)
    regular = stage.add_vm("node2", 16, WORKER)
    work = planned(remove_workers=True)
    # The dispatcher fills the room that the plan has counted on.
    for number in (stage.add_vm("node1", 8, WORKER), stage.add_vm("node3", 16, WORKER)):
        stage.world.get("vm", number)["uid"] = stage.world.named("user", "fill")["id"]
    assert not planned().obstacles
    perform_successfully(work)
    places = stage.vm_placements()
    assert (places[server][0], places[regular][0]) == ("node3", "node2")


def test_keep_workers_also_keeps_opportunistic_ones(bench, failing_checks, monkeypatch):
    for name, node in bench.data["nodes"].items():
        node["building"] = "a" if name == "node1" else "b"
    bench.save()
    monkeypatch.setattr(drain, "opportunistic_workers", lambda _: ["oneadmin"])
    bench.stage.add_vm("node1", 8)
    for host in ("node2", "node3"):
        bench.stage.add_vm(host, 16, WORKER)
    assert "too little memory" in bench.b2ct("evacuate", "a", "--keep-workers", "--dry-run").stdout


def test_a_new_regular_worker_in_the_way_is_named_as_the_cause(bench, planned):
    bench.stage.add_vm("node1", 8)
    work = planned(remove_workers=True)
    workers = {bench.stage.add_vm(host, 16, WORKER) for host in ("node2", "node3")}
    work.perform()
    assert "--remove-workers" in work.problems[-1] and workers < bench.stage.vm_placements().keys()


def test_a_failed_live_migration_is_no_success(bench, planned):
    once = bench.stage.add_vm("node1", failing_moves=1)
    always = bench.stage.add_vm("node1", failing_moves=9)
    work = planned()
    work.perform()
    (problem,) = work.problems
    assert f"VM {always} " in problem and problem.count("has failed") == 2
    places = bench.stage.vm_placements()
    assert places[always] == ("node1", "RUNNING") and places[once][0] != "node1"


def test_a_host_is_not_empty_while_disks_are_copied_from_it(bench, planned):
    bench.stage.add_vm("node1", state="off", failing_moves=2)
    work = planned()
    work.perform()
    assert "it has failed" in work.problems[0] and "it has failed" in planned().obstacles[0]
    assert bench.oned.changes().count("one.vm.recover") == 1


def test_a_busy_machine_is_awaited_but_not_for_ever(bench, planned):
    number = bench.stage.add_vm("node1", state="backup")
    work = planned(limit_s=0.05)
    work.perform()
    assert f"look at: onevm show {number}" in work.problems[0]


@pytest.mark.main_path
def test_a_lost_answer_does_not_move_a_machine_twice(bench, planned):
    bench.stage.add_vm("node1", moved=0.1)
    bench.oned.faults.append(Fault("one.vm.migrate", "drop-after"))
    work = planned()
    work.perform()
    assert "broke during one.vm.migrate" in work.problems[0]
    perform_successfully(planned())
    assert bench.oned.changes().count("one.vm.migrate") == 1
    assert bench.stage.vm_placements() == {0: ("node2", "RUNNING")}


def test_a_host_that_was_disabled_before_stays_so(bench, planned):
    bench.stage.host("node1")["status"] = 1
    assert "b2ct has not drained it" in planned.resume().notes[0]
    perform_successfully(planned())
    assert "stays disabled" in perform_successfully(planned.resume()).notes[0]
    assert bench.stage.host_statuses() == {"node1": 1}


def test_a_machine_that_cannot_come_back_does_not_keep_its_host_away(bench, planned):
    number = bench.stage.add_vm("node1")
    perform_successfully(planned())
    bench.stage.world.get("vm", number)["lock"] = 1
    (note,) = perform_successfully(planned.resume()).notes
    assert "it stays away: VM 0" in note and not bench.stage.host_statuses()


def test_a_deployment_does_not_enable_a_drained_host(bench, planned, tmp_path):
    perform_successfully(planned())
    cloud = ModuleCloud(bench.oned, tmp_path / "one_auth")
    assert cloud.run_ok("host", name="node1", status="enabled", template={"A": "b"})["changed"]
    assert bench.stage.host_statuses() == {"node1": 1}
    perform_successfully(planned.resume())
    assert not bench.stage.host_statuses()


@pytest.mark.slow
def test_a_host_that_was_offline_for_its_repair_gets_its_machines_back(bench, failing_checks):
    machine = bench.stage.add_vm("node1")
    with bench.running() as running:
        perform_successfully(drain.drain(running, ["node1"], MIGRATION_OPTIONS, partly=False))
        bench.stage.host("node1")["status"] = 2
        work = perform_successfully(
            drain.resume(running, ["node1"], MIGRATION_OPTIONS, bring_back=True, checked=True)
        )
    assert (bench.stage.vm_placements()[machine], work.notes) == (("node1", "RUNNING"), [])
    assert not bench.stage.host_statuses()


@pytest.mark.main_path
@pytest.mark.parametrize(
    ("system", "disk", "cause"),
    [
        ("lvm", "lvm", "thin LVM volumes"),
        ("qcow2", "local", "a disk with the driver local on a shared file system"),
    ],
)
def test_a_vm_that_must_not_migrate_live_is_offered_a_cold_migration(bench, system, disk, cause):
    number = bench.stage.add_vm("node1", extra_template=f"DISK=[TYPE=FS,SIZE=1,TM_MAD={disk}]")
    bench.stage.world.get("vm", number)["history"][-1]["TM_MAD"] = system
    refused = bench.b2ct("node drain", "node1", "--dry-run", code=1)
    assert f"it has {cause}, and would be paused; allow that with --interrupt" in refused.output
    assert ", paused" in bench.b2ct("node drain", "node1", "--dry-run", "--interrupt").stdout


@pytest.mark.parametrize("interrupt", [False, True])
def test_a_live_migration_that_the_guard_refuses_becomes_a_cold_one(bench, planned, interrupt):
    refusal = "b2ct: live migration is refused: node1 and node2 share its folder"
    number = bench.stage.add_vm("node1", failing_moves=1, words=refusal)
    work = planned(interrupt=interrupt)
    work.perform()
    assert (bench.stage.vm_placements()[number][0] != "node1") == interrupt
    assert ("allow that with --interrupt" in " ".join(work.problems)) != interrupt
