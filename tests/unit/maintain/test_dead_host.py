"""Test that no command, and no advice that it prints, makes a VM of a dead host lose a disk."""

from __future__ import annotations

import pytest

from tests.support.maintain.node_removal import removal_bench  # noqa: F401 - a fixture

pytestmark = pytest.mark.slow


@pytest.fixture
def dead_host_site(removal_bench):  # noqa: F811 - the fixture
    """Return a site with a shared system datastore, whose node1 is dead.

    node1 is the only node in building "a".
    """
    for name, node in removal_bench.data["nodes"].items():
        node["building"] = "a" if name == "node1" else "b"
    removal_bench.save()
    removal_bench.stage.share_disks()
    removal_bench.stage.host("node1")["lost"] = True
    removal_bench.put("node1", "down")
    return removal_bench


def add_vm(bench, state, system_driver, *disk_drivers):
    """Create a relaunchable VM on node1 with these storage drivers, and return its ID."""
    vm_id = bench.stage.add_vm("node1", 1, "B2CT_RELAUNCH=YES", state)
    bench.stage.set_drivers(vm_id, system_driver, *disk_drivers)
    return vm_id


def test_vm_is_relaunched_only_if_no_disk_is_on_the_dead_host(dead_host_site):
    """One VM has only a Ceph disk; the other also has a local disk, and must stay on node1."""
    ceph_vm = add_vm(dead_host_site, "unknown", "ceph", "ceph")
    partly_local_vm = add_vm(dead_host_site, "unknown", "ceph", "ceph", "local")
    reason = "its disk 1 is on its host, which is off"
    assert reason in dead_host_site.b2ct("node remove", "node1", "--is-off", code=2).output
    assert reason in dead_host_site.b2ct("evacuate", "a", "--lost", "--is-off", code=1).output
    places = dead_host_site.stage.vm_placements()
    assert places[partly_local_vm] == ("node1", "UNKNOWN") and places[ceph_vm][0] != "node1"


def test_stopped_vms_on_shared_storage_survive_host_removal(dead_host_site):
    for state in ("off", "suspended"):
        add_vm(dead_host_site, state, "qcow2", "qcow2")
    dead_host_site.b2ct("node remove", "node1", "--is-off")
    hosts, states = zip(*dead_host_site.stage.vm_placements().values(), strict=True)
    assert "node1" not in hosts and states == ("POWEROFF", "SUSPENDED")


def test_dead_host_with_powered_off_ceph_vm_is_not_removed(dead_host_site):
    add_vm(dead_host_site, "off", "ceph", "ceph")
    assert (
        "do not delete it" in dead_host_site.b2ct("node remove", "node1", "--is-off", code=2).output
    )


@pytest.mark.parametrize("is_fenced", [False, True])
def test_a_drain_neither_starts_nor_advises_a_copy_from_a_dead_host(
    dead_host_site, monkeypatch, is_fenced
):
    """The VM has a local disk. With ``is_fenced``, the fence agent confirms that node1 is off."""
    if is_fenced:
        dead_host_site.data["nodes"]["node1"]["fence"] = [
            {"agent": "fence_ipmilan", "options": {"ip": "b"}}
        ]
        dead_host_site.save()
        dead_host_site.program(dead_host_site.nodes / "bin/fence", "#!/bin/sh\necho off; exit 2")
        monkeypatch.setattr("b2ct.remote.liveness.FENCE_PROGRAM", "fence")
    add_vm(dead_host_site, "off", "ceph", "ceph", "local")
    output = dead_host_site.b2ct("node drain", "node1", "--partly", code=1).output
    assert "one.vm.migrate" not in dead_host_site.oned.changes()
    assert "onevm migrate" not in output and "its move needs its host" in output
