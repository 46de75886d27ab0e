"""Test ``b2ct node drain`` and ``resume`` against the mock oned."""

from __future__ import annotations

import json
from dataclasses import replace

import pytest

from b2ct.maintain.evacuation import drain
from b2ct.opennebula.vms import placement
from b2ct.opennebula.vms.placement import Consents
from tests.support.doubles.oned import Fault
from tests.support.doubles.oned import attributes as attrs
from tests.support.maintain.fixtures import (
    MIGRATION_OPTIONS,
    kill_at_each_change,
    perform_successfully,
)
from tests.support.opennebula.fixtures import ModuleCloud

pytestmark = pytest.mark.integration

GPU = {"VENDOR": "10de", "DEVICE": "20b5"}
WITH_GPU = 'PCI=[VENDOR="10de", DEVICE="20b5"]'
ADMIN_AUTH = "oneadmin:correct-horse"
WORKER = "B2CT_EPHEMERAL=YES"


@pytest.fixture
def plan_drain(bench, failing_checks):
    """Yield a function that plans a drain of node1 or others; its ``resume`` plans the undo."""
    with bench.running() as running_site:

        def plan(*names, partly=False, limit_s=60, **consents):
            migration_options = replace(
                MIGRATION_OPTIONS, consents=Consents(**consents), limit_s=limit_s
            )
            return drain.drain(running_site, names or ["node1"], migration_options, partly=partly)

        plan.resume = lambda bring_back=True: drain.resume(
            running_site, ["node1"], MIGRATION_OPTIONS, bring_back=bring_back, checked=True
        )
        yield plan


def planned_moves(operation):
    """Return {VM ID: (target host, kind of move)} for all steps of an operation."""
    all_moves = [move for step in operation.as_json()["steps"] for move in step["moves"]]
    return {move["machine"]: (move["to"], move["how"]) for move in all_moves}


@pytest.mark.slow
def test_drain_and_resume_killed_at_any_step_lose_no_vm(bench, plan_drain):
    """Each command is killed at every change in turn, and rerun. Host status 1 is disabled."""
    stage = bench.stage
    for state in ("running", "off", "suspended"):
        stage.add_vm("node1", 5, state=state, moved=0.03)
    before = stage.vm_placements()

    def undo_drain():
        perform_successfully(plan_drain.resume())
        assert (stage.vm_placements(), stage.host_statuses()) == (before, {})

    for _ in kill_at_each_change(plan_drain, undo_drain):
        after = stage.vm_placements()
        assert all(host != "node1" for host, _ in after.values())
        assert [state for _, state in after.values()] == ["RUNNING", "POWEROFF", "SUSPENDED"]
        assert stage.host_statuses() == {"node1": 1}
    for _ in kill_at_each_change(plan_drain.resume, lambda: perform_successfully(plan_drain())):
        assert (stage.vm_placements(), stage.host_statuses()) == (before, {})
        assert attrs.get(stage.host("node1")["template"], "B2CT_DRAINED") == ""


@pytest.mark.slow
def test_dry_run_drain_verify_and_resume_through_the_cli(bench):
    """Walk through a drain: plan it, run it, see it in ``b2ct verify``, and resume.

    The fake node fails its checks, so resuming needs ``--force``. Host status 1 is disabled.
    """
    vm_id = bench.stage.add_vm("node1")
    plan_output = bench.b2ct("node drain", "node1", "--dry-run").stdout
    assert f"VM {vm_id} (one-0, of oneadmin): node1 -> node2, live" in plan_output
    assert not bench.oned.changes()
    report = json.loads(bench.b2ct("node drain", "node1", "--json").stdout)
    assert [step["done"] for step in report["steps"]] == [True] * 3
    assert bench.stage.vm_placements() == {vm_id: ("node2", "RUNNING")}
    bench.put("node1", "guests", "one-99\n")
    assert "node1 still runs one-99" in bench.b2ct("node drain", "node1", code=1).stdout
    verify_output = bench.b2ct("verify", "control1", "--only", "opennebula_objects", code=1).stdout
    assert "node1 is drained; b2ct node resume puts it back" in verify_output
    resume_output = bench.b2ct("node resume", "node1", code=1).stdout
    assert "Stopped at step 1: Check node1" in resume_output and bench.stage.host_statuses() == {
        "node1": 1
    }
    bench.b2ct("node resume", "node1", "--force")
    assert (
        bench.stage.vm_placements() == {vm_id: ("node2", "RUNNING")}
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
    ("memory_gib", "attributes", "state", "reason"),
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
def test_immovable_vm_is_reported_with_the_reason(
    bench, plan_drain, memory_gib, attributes, state, reason
):
    """node2 and node3 have 8 of their 16 GiB in use, and no GPU."""
    for host in ("node2", "node3"):
        bench.stage.add_vm(host, 8)
    bench.stage.add_vm("node1", memory_gib, attributes, state)
    (obstacle,) = plan_drain().obstacles
    assert obstacle.startswith("VM 2 (one-2, of oneadmin): ") and reason in obstacle


def test_disabled_or_other_cluster_hosts_are_not_migration_targets(bench, plan_drain):
    """oned would accept these targets, but the drain does not; a locked VM also blocks it."""
    stage = bench.stage
    vm_id = stage.add_vm("node1")
    stage.host("node2")["status"] = 1
    assert planned_moves(plan_drain()) == {vm_id: ("node3", "live")}
    assert "no other host is enabled" in plan_drain("node1", "node3").obstacles[0]
    stage.host("node3")["clusters"] = [stage.world.insert("cluster", None, "other")]
    assert "system datastore is not in the cluster of node3" in plan_drain().obstacles[0]
    stage.world.get("vm", vm_id)["lock"] = 1
    assert "onevm unlock 0" in plan_drain().obstacles[0]


def test_target_host_honours_requirements_affinity_and_pci(bench, plan_drain):
    """Each of five VMs has another reason to go to node3: a requirement, a GPU or a VM group."""
    stage = bench.stage
    stage.add_vm("node3", 4)  # so that node2, the emptier host, is the default target
    stage.host("node3")["pci"] = [GPU]
    attrs.put(stage.host("node3")["template"], "HALL", "b")
    hall_b_vm = stage.add_vm("node1", 1, 'SCHED_REQUIREMENTS="HALL = b & FREE_CPU > 100"')
    gpu_vm = stage.add_vm("node1", 1, WITH_GPU)
    anti_affined, vm_on_node2, avoids_node2, affined = (
        stage.add_vm(f"node{n}", 1) for n in (1, 2, 1, 1)
    )
    stage.group(
        {"NAME": "a", "VMS": [anti_affined]},
        {"NAME": "b", "VMS": [vm_on_node2]},
        ANTI_AFFINED="a, b",
    )
    stage.group(
        {"NAME": "a", "VMS": [avoids_node2], "HOST_ANTI_AFFINED": [stage.host("node2")["id"]]},
        {"NAME": "b", "VMS": [affined]},
        AFFINED="a,b",
    )
    operation = perform_successfully(plan_drain(interrupt=True))
    expected = dict.fromkeys((hall_b_vm, anti_affined, avoids_node2, affined), ("node3", "live"))
    assert planned_moves(operation) == expected | {gpu_vm: ("node3", "restarted")}
    assert all(
        stage.vm_placements()[vm_id] == ("node3", "RUNNING") for vm_id in planned_moves(operation)
    )


def test_vm_that_may_hold_secrets_is_not_cold_migrated(bench, plan_drain, monkeypatch):
    """A cold migration would write the VM's memory to disk.

    The VM counts as holding secrets because VM_ADMIN_OPERATIONS stops its owner from suspending it.
    """
    monkeypatch.setattr(placement, "_move_kind", lambda _: placement.MoveKind.PAUSED)
    attrs.put(bench.oned.world.get("user", 0)["template"], "VM_ADMIN_OPERATIONS", "suspend")
    vm_id = bench.stage.add_vm("node1")
    operation = plan_drain(interrupt=True)
    operation.perform()
    assert "may have secrets in its memory" in " ".join(operation.problems)
    assert bench.stage.vm_placements()[vm_id] == ("node1", "RUNNING")


def test_vms_are_packed_if_spreading_would_not_fit_them_all(bench, plan_drain):
    """6 and 7 GiB are free, so the four VMs fit only as 5 + 1 and 4 + 3."""
    bench.stage.add_vm("node2", 10)
    bench.stage.add_vm("node3", 9)
    for gib in (5, 4, 3, 1):
        bench.stage.add_vm("node1", gib)
    perform_successfully(plan_drain())
    assert "node1" not in dict(bench.stage.vm_placements().values())


def test_workers_are_removed_only_with_consent_youngest_first(bench, plan_drain):
    """Workers are disposable batch VMs, and both other hosts are full.

    With consent, node1's worker is removed, and so is node2's younger one, to fit the service VM.
    """
    stage = bench.stage
    stage.add_vm("node3", 16)
    old_worker, young_worker = (stage.add_vm("node2", 8, WORKER) for _ in range(2))
    service_vm = stage.add_vm("node1", 8)
    worker = stage.add_vm("node1", 8, WORKER)
    assert len(plan_drain().obstacles) == 2 and plan_drain().remedy.startswith(
        "add --remove-workers"
    )
    operation = perform_successfully(plan_drain(remove_workers=True))
    assert planned_moves(operation) == {service_vm: ("node2", "live"), worker: (None, "removed")}
    assert stage.vm_placements().keys() == {0, old_worker, service_vm}, (
        f"only {young_worker} and {worker} are removed"
    )


def test_backfill_workers_started_after_planning_are_preempted(bench, plan_drain, monkeypatch):
    """Workers of the backfill account "fill" are removed in preference to the regular one."""
    stage = bench.stage
    monkeypatch.setattr(drain, "opportunistic_workers", lambda _: ["fill"])
    bench.oned.call("one.user.allocate", [ADMIN_AUTH, "fill", "a-long-password", "core", [1]])
    service_vm = stage.add_vm("node1", 8)
    regular_worker = stage.add_vm("node2", 16, WORKER)
    operation = plan_drain(remove_workers=True)
    # After the planning, the dispatcher backfills the capacity that the plan relies on.
    for vm_id in (stage.add_vm("node1", 8, WORKER), stage.add_vm("node3", 16, WORKER)):
        stage.world.get("vm", vm_id)["uid"] = stage.world.named("user", "fill")["id"]
    assert not plan_drain().obstacles
    perform_successfully(operation)
    places = stage.vm_placements()
    assert (places[service_vm][0], places[regular_worker][0]) == ("node3", "node2")


def test_keep_workers_also_keeps_opportunistic_ones(bench, failing_checks, monkeypatch):
    """Backfill workers fill both other hosts, so node1's VM has nowhere to go."""
    for name, node in bench.data["nodes"].items():
        node["building"] = "a" if name == "node1" else "b"
    bench.save()
    monkeypatch.setattr(drain, "opportunistic_workers", lambda _: ["oneadmin"])
    bench.stage.add_vm("node1", 8)
    for host in ("node2", "node3"):
        bench.stage.add_vm(host, 16, WORKER)
    assert "too little memory" in bench.b2ct("evacuate", "a", "--keep-workers", "--dry-run").stdout


def test_regular_worker_started_after_planning_is_reported(bench, plan_drain):
    """The consent covers only the workers in the plan, so later ones are not removed."""
    bench.stage.add_vm("node1", 8)
    operation = plan_drain(remove_workers=True)
    workers = {bench.stage.add_vm(host, 16, WORKER) for host in ("node2", "node3")}
    operation.perform()
    assert (
        "--remove-workers" in operation.problems[-1]
        and workers < bench.stage.vm_placements().keys()
    )


def test_failed_live_migration_is_retried_once_then_reported(bench, plan_drain):
    fails_once = bench.stage.add_vm("node1", failing_moves=1)
    fails_always = bench.stage.add_vm("node1", failing_moves=9)
    operation = plan_drain()
    operation.perform()
    (problem,) = operation.problems
    assert f"VM {fails_always} " in problem and problem.count("has failed") == 2
    places = bench.stage.vm_placements()
    assert places[fails_always] == ("node1", "RUNNING") and places[fails_once][0] != "node1"


def test_failed_disk_copy_is_recovered_once_then_blocks_drain(bench, plan_drain):
    bench.stage.add_vm("node1", state="off", failing_moves=2)
    operation = plan_drain()
    operation.perform()
    assert "it has failed" in operation.problems[0] and "it has failed" in plan_drain().obstacles[0]
    assert bench.oned.changes().count("one.vm.recover") == 1


def test_waiting_for_a_busy_vm_times_out(bench, plan_drain):
    vm_id = bench.stage.add_vm("node1", state="backup")
    operation = plan_drain(limit_s=0.05)
    operation.perform()
    assert f"look at: onevm show {vm_id}" in operation.problems[0]


@pytest.mark.main_path
def test_lost_oned_response_does_not_migrate_vm_twice(bench, plan_drain):
    """The connection drops after oned has accepted the migration; the drain is then rerun."""
    bench.stage.add_vm("node1", moved=0.1)
    bench.oned.faults.append(Fault("one.vm.migrate", "drop-after"))
    operation = plan_drain()
    operation.perform()
    assert "broke during one.vm.migrate" in operation.problems[0]
    perform_successfully(plan_drain())
    assert bench.oned.changes().count("one.vm.migrate") == 1
    assert bench.stage.vm_placements() == {0: ("node2", "RUNNING")}


def test_host_disabled_before_drain_stays_disabled_after_resume(bench, plan_drain):
    bench.stage.host("node1")["status"] = 1
    assert "b2ct has not drained it" in plan_drain.resume().notes[0]
    perform_successfully(plan_drain())
    assert "stays disabled" in perform_successfully(plan_drain.resume()).notes[0]
    assert bench.stage.host_statuses() == {"node1": 1}


def test_resume_enables_host_even_if_a_vm_cannot_move_back(bench, plan_drain):
    vm_id = bench.stage.add_vm("node1")
    perform_successfully(plan_drain())
    bench.stage.world.get("vm", vm_id)["lock"] = 1
    (note,) = perform_successfully(plan_drain.resume()).notes
    assert "it stays away: VM 0" in note and not bench.stage.host_statuses()


def test_a_deployment_does_not_enable_a_drained_host(bench, plan_drain, tmp_path):
    perform_successfully(plan_drain())
    cloud = ModuleCloud(bench.oned, tmp_path / "one_auth")
    assert cloud.run_ok("host", name="node1", status="enabled", template={"A": "b"})["changed"]
    assert bench.stage.host_statuses() == {"node1": 1}
    perform_successfully(plan_drain.resume())
    assert not bench.stage.host_statuses()


@pytest.mark.slow
def test_resume_returns_vms_to_host_set_offline_meanwhile(bench, failing_checks):
    """Host status 2 is offline; ``host_statuses`` lists only hosts that are not enabled."""
    vm_id = bench.stage.add_vm("node1")
    with bench.running() as running_site:
        perform_successfully(drain.drain(running_site, ["node1"], MIGRATION_OPTIONS, partly=False))
        bench.stage.host("node1")["status"] = 2
        operation = perform_successfully(
            drain.resume(running_site, ["node1"], MIGRATION_OPTIONS, bring_back=True, checked=True)
        )
    assert (bench.stage.vm_placements()[vm_id], operation.notes) == (("node1", "RUNNING"), [])
    assert not bench.stage.host_statuses()


@pytest.mark.main_path
@pytest.mark.parametrize(
    ("system_driver", "disk_driver", "cause"),
    [
        ("lvm", "lvm", "thin LVM volumes"),
        ("qcow2", "local", "a disk with the driver local on a shared file system"),
    ],
)
def test_vm_unsafe_for_live_migration_needs_interrupt_option(
    bench, system_driver, disk_driver, cause
):
    vm_id = bench.stage.add_vm(
        "node1", extra_template=f"DISK=[TYPE=FS,SIZE=1,TM_MAD={disk_driver}]"
    )
    bench.stage.world.get("vm", vm_id)["history"][-1]["TM_MAD"] = system_driver
    result = bench.b2ct("node drain", "node1", "--dry-run", code=1)
    assert f"it has {cause}, and would be paused; allow that with --interrupt" in result.output
    assert ", paused" in bench.b2ct("node drain", "node1", "--dry-run", "--interrupt").stdout


@pytest.mark.parametrize("interrupt", [False, True])
def test_refused_live_migration_turns_cold_only_with_interrupt(bench, plan_drain, interrupt):
    """The first migration fails with ``refusal`` as its error message."""
    refusal = "b2ct: live migration is refused: node1 and node2 share its folder"
    vm_id = bench.stage.add_vm("node1", failing_moves=1, words=refusal)
    operation = plan_drain(interrupt=interrupt)
    operation.perform()
    assert (bench.stage.vm_placements()[vm_id][0] != "node1") == interrupt
    assert ("allow that with --interrupt" in " ".join(operation.problems)) != interrupt
