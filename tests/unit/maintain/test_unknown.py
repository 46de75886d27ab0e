"""What no node could tell is never reported as none, empty or done."""

from __future__ import annotations

import json

import pytest

from tests.support.doubles.oned import attributes as at
from tests.support.maintain.keys import make_etc_writable

pytestmark = pytest.mark.integration


def without_libvirt(bench, node):
    (bench.nodes / node / "guests").unlink()


def refusing(bench, node):
    """Let the node's sshd be dead."""
    ssh = bench.folder.parent / "bin/ssh"
    refusal = f'[ "$(cat $NODE/name)" != {node} ] || {{ echo Connection refused >&2; exit 255; }}'
    ssh.write_text(ssh.read_text().replace("exec unshare", f"{refusal}\nexec unshare"))


@pytest.fixture
def halls(bench, failing_checks):
    for name, node in bench.data["nodes"].items():
        node["building"] = "a" if name == "node1" else "b"
    bench.save()
    make_etc_writable(bench)
    bench.stage.share_disks()
    return bench


@pytest.mark.parametrize("words", ["node remove:node1 --is-off", "evacuate:a --lost --is-off"])
def test_a_node_that_refuses_the_connection_is_not_off(halls, words):
    halls.stage.add_vm("node1", 1, "B2CT_RELAUNCH=YES", "unknown")
    halls.stage.host("node1")["lost"] = True
    refusing(halls, "node1")
    command, rest = words.split(":")
    assert "node1 answers (Connection refused)" in halls.b2ct(command, *rest.split(), code=2).stdout
    assert not halls.oned.changes()
    assert "--is-off" not in halls.b2ct("node remove", "node1", code=2).output


def test_no_word_counts_against_a_fence_device_that_sees_power(halls, monkeypatch):
    halls.data["nodes"]["node1"]["fence"] = [{"agent": "fence_ipmilan", "options": {"ip": "b"}}]
    halls.save()
    number = halls.stage.add_vm("node1", 1, "B2CT_RELAUNCH=YES", "unknown")
    halls.stage.host("node1")["lost"] = True
    halls.put("node1", "down")
    halls.program(halls.nodes / "bin/fence", '#!/bin/sh\n[ "$2" = status ] && echo on')
    monkeypatch.setattr("b2ct.remote.liveness.FENCE_PROGRAM", "fence")
    assert "has power" in halls.b2ct("evacuate", "a", "--lost", "--is-off", code=1).stdout
    assert "has power" in halls.b2ct("node remove", "node1", "--is-off", code=1).stdout
    assert halls.stage.vm_placements() == {number: ("node1", "UNKNOWN")}


@pytest.mark.parametrize("words", ["node drain:node1", "evacuate:a", "node remove:node1"])
def test_a_host_whose_libvirt_cannot_be_asked_is_not_empty(halls, words):
    without_libvirt(halls, "node1")
    report = json.loads(halls.b2ct(*words.split(":"), "--json", code=1).stdout)
    assert "node1 cannot be asked" in report["problems"][0]


@pytest.mark.slow
def test_a_host_that_oned_cannot_reach_is_not_resumed(halls, monkeypatch):
    monkeypatch.setattr("b2ct.maintain.evacuation.drain.MONITORING_TIMEOUT_S", 0.1)
    halls.b2ct("node drain", "node1")
    halls.stage.host("node1")["lost"] = True
    assert "has not measured node1" in halls.b2ct("node resume", "node1", code=1).stdout
    assert halls.stage.host_statuses() == {"node1": 1}


@pytest.mark.slow
@pytest.mark.parametrize("state", ["off", "suspended", "running"])
def test_a_machine_that_another_host_runs_is_not_moved(halls, state):
    halls.stage.add_vm("node1", state=state)
    other = halls.stage.add_vm("node1", state="off")
    halls.put("node2", "guests", "one-0\n")
    assert "node2 runs it" in halls.b2ct("node drain", "node1", code=2).stdout
    assert "node2 runs it" in halls.b2ct("node drain", "node1", "--partly", code=1).stdout
    places = halls.stage.vm_placements()
    assert places[0][0] == "node1" and places[other][0] != "node1"


def test_after_a_failed_move_the_target_is_asked(halls):
    halls.stage.add_vm("node1", failing_moves=1)
    halls.program(halls.nodes / "node2/bin/virsh", "#!/bin/sh\ncat $NODE/arrived 2>/dev/null || :")
    machine = halls.oned.world.get("vm", 0)

    class History(list):
        def append(self, record):
            halls.put("node2", "arrived", "one-0\n")
            super().append(record)

    machine["history"] = History(machine["history"])
    assert "node2 runs it" in halls.b2ct("node drain", "node1", code=1).stdout
    assert halls.oned.changes().count("one.vm.migrate") == 1


def test_a_lost_machine_that_runs_elsewhere_is_not_started_again(halls):
    number = halls.stage.add_vm("node1", 1, "B2CT_RELAUNCH=YES", "unknown")
    halls.stage.host("node1")["lost"] = True
    halls.put("node1", "down")
    halls.put("node3", "guests", f"one-{number}\n")
    shown = halls.b2ct("evacuate", "a", "--lost", "--is-off", code=1).stdout
    assert "node3 runs it" in shown and "one.vm.migrate" not in halls.oned.changes()


def test_a_host_that_cannot_be_asked_holds_back_only_what_it_may_run(halls):
    stage = halls.stage
    live, off, former = (stage.add_vm("node1", state=it) for it in ("running", "off", "off"))
    history = stage.world.get("vm", former)["history"]
    history.insert(0, history[0] | {"HID": stage.host("node3")["id"], "HOSTNAME": "node3"})
    history[1]["SEQ"] = 1

    def held():
        plan = json.loads(halls.b2ct("node drain", "node1", "--dry-run", "--json", code=1).stdout)
        assert all("node3 cannot be asked" in line for line in plan["obstacles"])
        return {int(line.split()[1]) for line in plan["obstacles"]}

    without_libvirt(halls, "node3")
    assert held() == {off, former}, f"{live} is not started by its move"
    halls.put("node3", "down")
    stage.host("node3")["lost"] = True
    assert held() == {former}


@pytest.mark.slow
def test_no_worker_is_removed_that_the_plan_has_not_named(halls):
    worker = halls.stage.add_vm("node1", 1, "B2CT_EPHEMERAL=YES")
    fate = halls.oned.world.get("vm", worker)["fate"]
    halls.b2ct("evacuate", "a")
    fate["failing_moves"] = 1
    assert "it stays away" in halls.b2ct("evacuate", "a", "--back").stdout
    ((host, state),) = halls.stage.vm_placements().values()
    fate["failing_moves"] = 9
    halls.b2ct("node drain", host, "--remove-workers", code=1)
    assert halls.stage.vm_placements() == {worker: (host, state)}


@pytest.mark.slow
def test_no_worker_is_removed_on_the_way_back(halls):
    halls.stage.add_vm("node1", 8, "B2CT_EPHEMERAL=YES")
    halls.b2ct("evacuate", "a")
    halls.stage.add_vm("node1", 12)
    assert "it stays away" in halls.b2ct("evacuate", "a", "--back").stdout
    assert len(halls.stage.vm_placements()) == 2


@pytest.mark.slow
def test_status_and_verify_name_the_guests_that_opennebula_does_not_manage(bench):
    bench.stage.add_vm("node1")
    bench.put("node1", "guests", "one-0\nby-hand\n")
    bench.put("node2", "guests", "one-7\n")
    without_libvirt(bench, "node3")
    at.put(bench.stage.host("node3")["template"], "ZOMBIES", "-1, 8")
    report = json.loads(bench.b2ct("status", "--json", code=1).stdout)
    verified = bench.b2ct("verify", "control1", "--only", "opennebula_objects", code=1).stdout
    for said in (str(report["problems"]), " ".join(verified.split())):
        assert "node2 runs one-7," in said and "one-0" not in said
        assert "node3 cannot be asked" in said
    assert "node3 runs one-8," in str(report["problems"])
    assert "node1 runs by-hand," in str(report["notes"]) and "by-hand" in verified


def test_status_does_not_take_a_question_that_fails_for_good_news(bench):
    bench.program(bench.nodes / "node1/bin/systemctl", "#!/bin/sh\necho No bus >&2; exit 1")
    assert "node1: its failed units are unknown" in bench.b2ct("status", code=1).stdout


@pytest.mark.slow
def test_an_update_names_the_workers_that_it_removes(bench, failing_checks):
    bench.stage.add_vm("node1", 12, "B2CT_EPHEMERAL=YES")
    for host in ("node2", "node3"):
        bench.stage.add_vm(host, 8)
    bench.put("node1", "pending", "openssl\n")
    said = bench.b2ct("update", "node1", "--remove-workers").output
    assert (
        "a worker that fits nowhere" in said.partition("[1/")[0]
        and 0 not in bench.stage.vm_placements()
    )
