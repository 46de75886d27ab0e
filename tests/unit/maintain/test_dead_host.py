"""Neither a command nor its advice costs a VM of a dead host a disk."""

from __future__ import annotations

import pytest

from tests.support.maintain.node_removal import removal_bench  # noqa: F401 - a fixture

pytestmark = pytest.mark.slow


@pytest.fixture
def outage(removal_bench):  # noqa: F811 - the fixture
    """Return a site with a shared system datastore, whose node1 is dead."""
    for name, node in removal_bench.data["nodes"].items():
        node["building"] = "a" if name == "node1" else "b"
    removal_bench.save()
    removal_bench.stage.share_disks()
    removal_bench.stage.host("node1")["lost"] = True
    removal_bench.put("node1", "down")
    return removal_bench


def add_vm(outage, state, system, *disks):
    number = outage.stage.add_vm("node1", 1, "B2CT_RELAUNCH=YES", state)
    outage.stage.set_drivers(number, system, *disks)
    return number


def test_a_vm_is_relaunched_only_with_all_its_disks(outage):
    complete = add_vm(outage, "unknown", "ceph", "ceph")
    mixed = add_vm(outage, "unknown", "ceph", "ceph", "local")
    reason = "its disk 1 is on its host, which is off"
    assert reason in outage.b2ct("node remove", "node1", "--is-off", code=2).output
    assert reason in outage.b2ct("evacuate", "a", "--lost", "--is-off", code=1).output
    places = outage.stage.vm_placements()
    assert places[mixed] == ("node1", "UNKNOWN") and places[complete][0] != "node1"


def test_vms_at_rest_in_a_shared_folder_outlive_their_host(outage):
    for state in ("off", "suspended"):
        add_vm(outage, state, "qcow2", "qcow2")
    outage.b2ct("node remove", "node1", "--is-off")
    hosts, states = zip(*outage.stage.vm_placements().values(), strict=True)
    assert "node1" not in hosts and states == ("POWEROFF", "SUSPENDED")


def test_a_vm_at_rest_whose_driver_needs_the_host_is_not_given_up(outage):
    add_vm(outage, "off", "ceph", "ceph")
    assert "do not delete it" in outage.b2ct("node remove", "node1", "--is-off", code=2).output


@pytest.mark.parametrize("is_fenced", [False, True])
def test_a_drain_neither_starts_nor_advises_a_copy_from_a_dead_host(outage, monkeypatch, is_fenced):
    if is_fenced:
        outage.data["nodes"]["node1"]["fence"] = [
            {"agent": "fence_ipmilan", "options": {"ip": "b"}}
        ]
        outage.save()
        outage.program(outage.nodes / "bin/fence", "#!/bin/sh\necho off; exit 2")
        monkeypatch.setattr("b2ct.remote.liveness.FENCE_PROGRAM", "fence")
    add_vm(outage, "off", "ceph", "ceph", "local")
    output = outage.b2ct("node drain", "node1", "--partly", code=1).output
    assert "one.vm.migrate" not in outage.oned.changes()
    assert "onevm migrate" not in output and "its move needs its host" in output
