"""Test that a state that could not be determined is never reported as off, empty or done."""

from __future__ import annotations

import json

import pytest

from tests.support.doubles.oned import attributes as attrs
from tests.support.maintain.keys import make_etc_writable

pytestmark = pytest.mark.integration


def break_libvirt(bench, node):
    """Make the node's fake virsh fail, by deleting the guest list that it prints."""
    (bench.nodes / node / "guests").unlink()


def refuse_ssh(bench, node):
    """Make ssh to this node fail with "Connection refused", as if its sshd were dead."""
    ssh = bench.folder.parent / "bin/ssh"
    refusal = f'[ "$(cat $NODE/name)" != {node} ] || {{ echo Connection refused >&2; exit 255; }}'
    ssh.write_text(ssh.read_text().replace("exec unshare", f"{refusal}\nexec unshare"))


@pytest.fixture
def two_buildings(bench, failing_checks):
    """Return a site with shared disks, node1 in building a, and all other nodes in b."""
    for name, node in bench.data["nodes"].items():
        node["building"] = "a" if name == "node1" else "b"
    bench.save()
    make_etc_writable(bench)
    bench.stage.share_disks()
    return bench


@pytest.mark.parametrize(
    "command_line", ["node remove:node1 --is-off", "evacuate:a --lost --is-off"]
)
def test_a_node_that_refuses_the_connection_is_not_off(two_buildings, command_line):
    two_buildings.stage.add_vm("node1", 1, "B2CT_RELAUNCH=YES", "unknown")
    two_buildings.stage.host("node1")["lost"] = True
    refuse_ssh(two_buildings, "node1")
    command, arguments = command_line.split(":")
    assert (
        "node1 answers (Connection refused)"
        in two_buildings.b2ct(command, *arguments.split(), code=2).stdout
    )
    assert not two_buildings.oned.changes()
    assert "--is-off" not in two_buildings.b2ct("node remove", "node1", code=2).output


def test_is_off_is_refused_if_fence_device_reports_power_on(two_buildings, monkeypatch):
    two_buildings.data["nodes"]["node1"]["fence"] = [
        {"agent": "fence_ipmilan", "options": {"ip": "b"}}
    ]
    two_buildings.save()
    vm_id = two_buildings.stage.add_vm("node1", 1, "B2CT_RELAUNCH=YES", "unknown")
    two_buildings.stage.host("node1")["lost"] = True
    two_buildings.put("node1", "down")
    two_buildings.program(
        two_buildings.nodes / "bin/fence", '#!/bin/sh\n[ "$2" = status ] && echo on'
    )
    monkeypatch.setattr("b2ct.remote.liveness.FENCE_PROGRAM", "fence")
    assert "has power" in two_buildings.b2ct("evacuate", "a", "--lost", "--is-off", code=1).stdout
    assert "has power" in two_buildings.b2ct("node remove", "node1", "--is-off", code=1).stdout
    assert two_buildings.stage.vm_placements() == {vm_id: ("node1", "UNKNOWN")}


@pytest.mark.parametrize("command_line", ["node drain:node1", "evacuate:a", "node remove:node1"])
def test_host_with_unreachable_libvirt_does_not_count_as_empty(two_buildings, command_line):
    break_libvirt(two_buildings, "node1")
    report = json.loads(two_buildings.b2ct(*command_line.split(":"), "--json", code=1).stdout)
    assert "node1 cannot be asked" in report["problems"][0]


@pytest.mark.slow
def test_a_host_that_oned_cannot_reach_is_not_resumed(two_buildings, monkeypatch):
    """The host stays disabled (status 1), because oned gets no monitoring data from it."""
    monkeypatch.setattr("b2ct.maintain.evacuation.drain.MONITORING_TIMEOUT_S", 0.1)
    two_buildings.b2ct("node drain", "node1")
    two_buildings.stage.host("node1")["lost"] = True
    assert "has not measured node1" in two_buildings.b2ct("node resume", "node1", code=1).stdout
    assert two_buildings.stage.host_statuses() == {"node1": 1}


@pytest.mark.slow
@pytest.mark.parametrize("state", ["off", "suspended", "running"])
def test_vm_that_another_host_already_runs_is_not_moved(two_buildings, state):
    """oned has VM 0 on node1, but libvirt on node2 lists it; moving it could start it twice."""
    two_buildings.stage.add_vm("node1", state=state)
    other_vm = two_buildings.stage.add_vm("node1", state="off")
    two_buildings.put("node2", "guests", "one-0\n")
    assert "node2 runs it" in two_buildings.b2ct("node drain", "node1", code=2).stdout
    assert "node2 runs it" in two_buildings.b2ct("node drain", "node1", "--partly", code=1).stdout
    places = two_buildings.stage.vm_placements()
    assert places[0][0] == "node1" and places[other_vm][0] != "node1"


def test_failed_migration_is_not_retried_if_target_runs_the_vm(two_buildings):
    """oned reports a failure, but node2's fake virsh lists the VM once the migration has begun."""
    two_buildings.stage.add_vm("node1", failing_moves=1)
    two_buildings.program(
        two_buildings.nodes / "node2/bin/virsh", "#!/bin/sh\ncat $NODE/arrived 2>/dev/null || :"
    )
    vm = two_buildings.oned.world.get("vm", 0)

    class HistoryWithArrival(list):
        def append(self, record):
            two_buildings.put("node2", "arrived", "one-0\n")
            super().append(record)

    vm["history"] = HistoryWithArrival(vm["history"])
    assert "node2 runs it" in two_buildings.b2ct("node drain", "node1", code=1).stdout
    assert two_buildings.oned.changes().count("one.vm.migrate") == 1


def test_lost_vm_that_runs_elsewhere_is_not_started_again(two_buildings):
    vm_id = two_buildings.stage.add_vm("node1", 1, "B2CT_RELAUNCH=YES", "unknown")
    two_buildings.stage.host("node1")["lost"] = True
    two_buildings.put("node1", "down")
    two_buildings.put("node3", "guests", f"one-{vm_id}\n")
    output = two_buildings.b2ct("evacuate", "a", "--lost", "--is-off", code=1).stdout
    assert "node3 runs it" in output and "one.vm.migrate" not in two_buildings.oned.changes()


def test_unreachable_host_blocks_only_vms_that_it_may_be_running(two_buildings):
    """node3 cannot list its guests, so it might run a VM that oned believes to be off.

    While node3 is up, that blocks every powered-off VM. Once it is down, it blocks only the VM that
    has been on node3 before.
    """
    stage = two_buildings.stage
    running_vm, off_vm, once_on_node3 = (
        stage.add_vm("node1", state=state) for state in ("running", "off", "off")
    )
    history = stage.world.get("vm", once_on_node3)["history"]
    history.insert(0, history[0] | {"HID": stage.host("node3")["id"], "HOSTNAME": "node3"})
    history[1]["SEQ"] = 1

    def blocked_vms():
        plan = json.loads(
            two_buildings.b2ct("node drain", "node1", "--dry-run", "--json", code=1).stdout
        )
        assert all("node3 cannot be asked" in line for line in plan["obstacles"])
        return {int(line.split()[1]) for line in plan["obstacles"]}

    break_libvirt(two_buildings, "node3")
    assert blocked_vms() == {off_vm, once_on_node3}, f"{running_vm} is not started by its move"
    two_buildings.put("node3", "down")
    stage.host("node3")["lost"] = True
    assert blocked_vms() == {once_on_node3}


@pytest.mark.slow
def test_worker_is_not_removed_just_because_its_migration_fails(two_buildings):
    """A worker is a disposable VM; ``fate`` scripts how many of its migrations fail."""
    worker = two_buildings.stage.add_vm("node1", 1, "B2CT_EPHEMERAL=YES")
    fate = two_buildings.oned.world.get("vm", worker)["fate"]
    two_buildings.b2ct("evacuate", "a")
    fate["failing_moves"] = 1
    assert "it stays away" in two_buildings.b2ct("evacuate", "a", "--back").stdout
    ((host, state),) = two_buildings.stage.vm_placements().values()
    fate["failing_moves"] = 9
    two_buildings.b2ct("node drain", host, "--remove-workers", code=1)
    assert two_buildings.stage.vm_placements() == {worker: (host, state)}


@pytest.mark.slow
def test_evacuate_back_keeps_worker_that_no_longer_fits(two_buildings):
    """node1 has only 4 of its 16 GiB free now, so the 8 GiB worker stays where it is."""
    two_buildings.stage.add_vm("node1", 8, "B2CT_EPHEMERAL=YES")
    two_buildings.b2ct("evacuate", "a")
    two_buildings.stage.add_vm("node1", 12)
    assert "it stays away" in two_buildings.b2ct("evacuate", "a", "--back").stdout
    assert len(two_buildings.stage.vm_placements()) == 2


@pytest.mark.slow
def test_status_and_verify_report_zombie_and_unmanaged_guests(bench):
    """A zombie (one-7) has no VM in oned and is a problem; a hand-made guest is a note.

    node3's libvirt fails, so its zombie is taken from oned's ZOMBIES attribute.
    """
    bench.stage.add_vm("node1")
    bench.put("node1", "guests", "one-0\nby-hand\n")
    bench.put("node2", "guests", "one-7\n")
    break_libvirt(bench, "node3")
    attrs.put(bench.stage.host("node3")["template"], "ZOMBIES", "-1, 8")
    report = json.loads(bench.b2ct("status", "--json", code=1).stdout)
    verify_output = bench.b2ct("verify", "control1", "--only", "opennebula_objects", code=1).stdout
    for output in (str(report["problems"]), " ".join(verify_output.split())):
        assert "node2 runs one-7," in output and "one-0" not in output
        assert "node3 cannot be asked" in output
    assert "node3 runs one-8," in str(report["problems"])
    assert "node1 runs by-hand," in str(report["notes"]) and "by-hand" in verify_output


def test_status_ignores_guests_that_oned_still_lists_but_libvirt_does_not(bench):
    """oned keeps a deleted VM among a host's zombies for minutes."""
    attrs.put(bench.stage.host("node2")["template"], "ZOMBIES", "8")
    attrs.put(bench.stage.host("node2")["template"], "WILDS", "by-hand")
    output = bench.b2ct("status").stdout
    assert "one-8" not in output and "by-hand" not in output


def test_status_reports_failed_systemctl_query_as_a_problem(bench):
    bench.program(bench.nodes / "node1/bin/systemctl", "#!/bin/sh\necho No bus >&2; exit 1")
    assert "node1: its failed units are unknown" in bench.b2ct("status", code=1).stdout


@pytest.mark.slow
def test_update_announces_workers_that_it_will_remove(bench, failing_checks):
    """The 12 GiB worker fits no other host, and is named before the first step ("[1/")."""
    bench.stage.add_vm("node1", 12, "B2CT_EPHEMERAL=YES")
    for host in ("node2", "node3"):
        bench.stage.add_vm(host, 8)
    bench.put("node1", "pending", "openssl\n")
    output = bench.b2ct("update", "node1", "--remove-workers").output
    assert (
        "a worker that fits nowhere" in output.partition("[1/")[0]
        and 0 not in bench.stage.vm_placements()
    )
