"""`b2ct evacuate`, and the notes of `b2ct check` about buildings."""

from __future__ import annotations

import json
from dataclasses import replace
from types import SimpleNamespace

import pytest

from b2ct.check.nodes.buildings import services_lost_with
from b2ct.maintain.evacuation import drain, evacuate
from b2ct.maintain.site import role_script_command
from b2ct.model import DatabaseMode, SanDriver
from b2ct.opennebula.vms.placement import Consents
from b2ct.remote.hosts import CommandResult, RemoteHosts
from tests.support.maintain.control import install_units
from tests.support.maintain.fixtures import (
    MIGRATION_OPTIONS,
    kill_at_each_change,
    perform_successfully,
)
from tests.support.sites.ha import SITE as PAIR
from tests.support.sites.site_texts import notes_of

pytestmark = pytest.mark.integration

IMPORTANT = "B2CT_RELAUNCH=YES"


@pytest.fixture
def halls(bench, failing_checks):
    for name, node in bench.data["nodes"].items():
        node["building"] = "hall-a" if name in ("node1", "node2") else "hall-b"
    bench.save()
    return bench


@pytest.mark.main_path
def test_important_machines_leave_first_and_come_back(halls):
    stage = halls.stage
    worker = stage.add_vm("node3", 8, "B2CT_EPHEMERAL=YES")
    plain = stage.add_vm("node1", 12)
    important = stage.add_vm("node2", 10, "USER_PRIORITY=5")
    assert worker in stage.vm_placements()
    kept = halls.b2ct("evacuate", "hall-a", "--keep-workers", "--dry-run").stdout
    assert kept.count("it stays: VM") == 2
    (problem,) = json.loads(halls.b2ct("evacuate", "hall-a", "--json", code=1).stdout)["problems"]
    assert f"VM {plain} " in problem
    assert stage.vm_placements() == {plain: ("node1", "RUNNING"), important: ("node3", "RUNNING")}
    assert stage.host_statuses() == {"node1": 1, "node2": 1}
    halls.b2ct("evacuate", "hall-a", "--back")
    assert stage.vm_placements()[important] == ("node2", "RUNNING") and not stage.host_statuses()


@pytest.mark.slow
def test_a_kill_after_each_change(halls):
    stage = halls.stage
    for host in ("node1", "node2"):
        stage.add_vm(host, 8, moved=0.02)
    moving = replace(MIGRATION_OPTIONS, consents=Consents(remove_workers=True))
    with halls.running() as running:

        def back():
            perform_successfully(
                drain.resume(running, ["node1", "node2"], moving, bring_back=True, checked=True)
            )
            assert [host for host, _ in stage.vm_placements().values()] == ["node1", "node2"]
            stage.add_vm("node3", 1, "B2CT_EPHEMERAL=YES")

        for _ in kill_at_each_change(lambda: evacuate.evacuate(running, "hall-a", moving), back):
            assert stage.vm_placements() == dict.fromkeys((0, 1), ("node3", "RUNNING"))


@pytest.mark.slow
def test_bad_input_and_what_cannot_be_moved(halls):
    assert "did you mean 'hall-a'" in halls.b2ct("evacuate", "hal-a", code=2).stderr
    assert "do not fit" in halls.b2ct("evacuate", "hall-a", "--is-off", code=2).stderr
    shown = halls.b2ct("evacuate", "hall-b", "--dry-run").stdout
    assert "switching hall-b off takes down OpenNebula's front-end" in shown


@pytest.fixture
def lost(halls, monkeypatch):
    """Return a function that plans the restart after the loss of hall-a; ``fenced`` are calls."""
    real = RemoteHosts.run
    fenced = SimpleNamespace(code=0, calls=[])

    def run(hosts, node, command, **options):
        if not command.startswith("/usr/local/sbin/b2ct-fence"):
            return real(hosts, node, command, **options)
        assert "one.vm.migrate" not in halls.oned.changes()
        fenced.calls.append(command.split()[1:])
        return CommandResult(fenced.code, "no answer")

    monkeypatch.setattr(RemoteHosts, "run", run)
    with halls.running() as running:

        def plan(is_off=False):
            return evacuate.recover_building(running, "hall-a", MIGRATION_OPTIONS, is_off=is_off)

        plan.fenced = fenced
        yield plan


def lose(halls):
    for name in ("node1", "node2"):
        halls.put(name, "down")
        halls.stage.host(name)["lost"] = True


def test_a_building_that_is_not_lost_is_not_fenced(halls, lost):
    assert "node1 answers" in lost().obstacles
    lose(halls)
    halls.stage.host("node2")["lost"] = False
    assert lost().obstacles == ["OpenNebula still uses node2"]
    halls.put("node1", "refuses")
    assert "node1 answers" in lost().obstacles[0]


def test_after_a_loss_machines_start_only_after_fencing_and_from_shared_disks(halls, lost):
    stage = halls.stage
    important = stage.add_vm("node1", 1, IMPORTANT, "unknown")
    plain = stage.add_vm("node2", 1, state="unknown")
    lose(halls)
    assert "its disks are on its host" in lost().notes[0]
    stage.share_disks()
    lost.fenced.code = 1
    work = lost()
    work.perform()
    assert "node1 cannot be fenced" in work.problems[0] and "--is-off" in work.problems[-1]
    assert stage.vm_placements()[important] == ("node1", "UNKNOWN")
    (note,) = perform_successfully(lost(is_off=True)).notes
    assert f"VM {plain} " in note and ["node2", "off"] in lost.fenced.calls
    assert stage.vm_placements() == {important: ("node3", "RUNNING"), plain: ("node2", "UNKNOWN")}


def test_the_pair_switches_only_if_it_is_in_the_building(monkeypatch):
    switched = []
    running = SimpleNamespace(seen_as=lambda _: None)
    running.wait_for_transfers = lambda nodes, _: switched.extend(nodes)
    state = SimpleNamespace(active=SimpleNamespace(name="control1"))
    monkeypatch.setattr(evacuate.pair, "query_pair_status", lambda _: state)
    monkeypatch.setattr(evacuate.switch, "switch_over", lambda *_: switched.append(True))
    evacuate.fail_over_from(running, ["control2"])
    assert not switched
    evacuate.fail_over_from(running, ["control1"])
    assert switched == ["control1", True]


def test_a_busy_oned_delays_only_the_switch(halls, monkeypatch):
    install_units(halls, "control1")
    halls.data["nodes"]["control1"]["building"] = "hall-a"
    halls.save()
    halls.write(halls.folder / "group_vars/control.yml", "opennebula_frontend_transfer_timeout: 0")
    state = SimpleNamespace(active=SimpleNamespace(name="control1"))
    monkeypatch.setattr(evacuate.pair, "query_pair_status", lambda _: state)
    movable = halls.stage.add_vm("node1", 1)
    too_big = halls.stage.add_vm("node2", 12)
    with halls.running() as running:
        monkeypatch.setattr(type(running.site), "ha_nodes", property(lambda _: ("control1",)))
        monkeypatch.setattr(evacuate, "services_lost_with", lambda *_: [])
        assert "pair" in evacuate.evacuate(running, "hall-a", MIGRATION_OPTIONS).steps[0].title
        halls.stage.add_vm("node3", 8, state="backup")
        work = evacuate.evacuate(running, "hall-a", replace(MIGRATION_OPTIONS, limit_s=2))
        work.perform()
    assert halls.stage.vm_placements()[movable][0] == "node3"
    assert any(f"VM {too_big} " in problem for problem in work.problems)
    assert "busy with VM 2 (one-2) after 2 s" in work.problems[-1]


def test_check_notes_a_pair_in_one_building(tmp_path):
    text = PAIR.replace("roles: [control]", "roles: [control]\n    building: a")
    assert any("the building of node1 is not named" in one for one in notes_of(tmp_path, text))
    text = text.replace("roles: [hypervisor]", "roles: [hypervisor]\n    building: b")
    found = [one for one in notes_of(tmp_path, text) if "building" in one]
    assert len(found) == 1 and "the loss of a takes down both nodes of the HA" in found[0]


@pytest.mark.parametrize(
    ("members", "gone", "galera", "cluster"),
    [("abc", "a", False, False), ("abc", "ab", True, True), ("ab", "a", True, False),
     ("abcd", "ab", True, True), ("abcd", "cd", True, False)],
)  # fmt: skip
def test_majorities(members, gone, galera, cluster, monkeypatch):
    monkeypatch.setattr("b2ct.check.nodes.buildings.database_members", lambda _: [*members])
    mariadb = SimpleNamespace(mode=DatabaseMode.GALERA)
    site = SimpleNamespace(
        lvs=None, ha_nodes=(), mariadb=mariadb, cluster=True, cluster_nodes=tuple(members)
    )
    site.cluster_arbitrator = None
    site.cluster_links = ("lan",)
    site.networks = {"lan": SimpleNamespace(ipv4=True)}
    site.nodes = site.resolved = {
        name: SimpleNamespace(name=name, link_on={}.get) for name in members
    }
    found = [section for section, *_ in services_lost_with(site, [*gone])]
    assert found == ["mariadb"] * galera + ["cluster"] * cluster


@pytest.mark.parametrize(
    ("driver", "quorum", "frozen"), [("gfs2", "1", False), ("gfs2", "0", True), ("lvm", "0", False)]
)
def test_pacemaker_is_told_which_members_are_off(monkeypatch, driver, quorum, frozen):
    told = []
    answers = {"node3": CommandResult(102, ""), "node4": CommandResult(0, f"{quorum}\n")}
    running = SimpleNamespace(
        site=SimpleNamespace(san=SimpleNamespace(driver=SanDriver(driver))),
        hosts=SimpleNamespace(run=lambda member, _command: answers[member]),
        run=lambda member, _what, script: told.append((member, script)),
    )
    monkeypatch.setattr(evacuate.liveness, "evidence_not_off", lambda *_, **__: ["node1 answers"])
    assert evacuate.confirm_fencing(running, ["node1"], [*answers]) == ["node1 answers"]
    monkeypatch.setattr(evacuate.liveness, "evidence_not_off", lambda *_, **__: [])
    assert "answers on none of node3" in evacuate.confirm_fencing(running, ["node1"], ["node3"])[0]
    assert not told
    problems = evacuate.confirm_fencing(running, ["node1", "node2"], [*answers])
    scripts = [
        role_script_command("cluster", "member.sh", "is-off", name) for name in ("node1", "node2")
    ]
    assert told == [("node4", script) for script in scripts]
    assert ["corosync-quorumtool -e 2" in problem for problem in problems] == [True] * frozen


def test_pacemaker_is_told_after_the_fencing_and_before_any_vm_starts(halls):
    halls.data["cluster"] = {"name": "unit"}
    for name in ("node1", "node2", "node3"):
        options = {"ip": f"bmc-{name}.example.org"}
        halls.data["nodes"][name]["fence"] = [{"agent": "fence_ipmilan", "options": options}]
    halls.save()
    lose(halls)
    with halls.running() as running:
        steps = evacuate.recover_building(running, "hall-a", MIGRATION_OPTIONS, is_off=True).steps
    assert [step.title.split()[0] for step in steps] == ["Fence", "Confirm", "Disable", "Move"]
