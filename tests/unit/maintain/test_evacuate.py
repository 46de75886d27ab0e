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

RELAUNCH = "B2CT_RELAUNCH=YES"


@pytest.fixture
def two_halls(bench, failing_checks):
    """Return the test site with node1 and node2 in hall-a, and all other nodes in hall-b."""
    for name, node in bench.data["nodes"].items():
        node["building"] = "hall-a" if name in ("node1", "node2") else "hall-b"
    bench.save()
    return bench


@pytest.mark.main_path
def test_high_priority_vm_is_evacuated_first_and_moved_back(two_halls):
    """node3's 16 GiB fit only one of the two VMs, and only after its worker is removed.

    The other VM stays and is reported. Host status 1 is disabled.
    """
    stage = two_halls.stage
    worker = stage.add_vm("node3", 8, "B2CT_EPHEMERAL=YES")
    ordinary_vm = stage.add_vm("node1", 12)
    priority_vm = stage.add_vm("node2", 10, "USER_PRIORITY=5")
    assert worker in stage.vm_placements()
    keep_workers_plan = two_halls.b2ct("evacuate", "hall-a", "--keep-workers", "--dry-run").stdout
    assert keep_workers_plan.count("it stays: VM") == 2
    (problem,) = json.loads(two_halls.b2ct("evacuate", "hall-a", "--json", code=1).stdout)[
        "problems"
    ]
    assert f"VM {ordinary_vm} " in problem
    assert stage.vm_placements() == {
        ordinary_vm: ("node1", "RUNNING"),
        priority_vm: ("node3", "RUNNING"),
    }
    assert stage.host_statuses() == {"node1": 1, "node2": 1}
    two_halls.b2ct("evacuate", "hall-a", "--back")
    assert stage.vm_placements()[priority_vm] == ("node2", "RUNNING") and not stage.host_statuses()


@pytest.mark.slow
def test_evacuation_killed_at_any_step_can_be_completed(two_halls):
    """The two VMs fill node3 exactly, so a rerun must also remove any worker there."""
    stage = two_halls.stage
    for host in ("node1", "node2"):
        stage.add_vm(host, 8, moved=0.02)
    migration_options = replace(MIGRATION_OPTIONS, consents=Consents(remove_workers=True))
    with two_halls.running() as running_site:

        def undo_evacuation():
            perform_successfully(
                drain.resume(
                    running_site,
                    ["node1", "node2"],
                    migration_options,
                    bring_back=True,
                    checked=True,
                )
            )
            assert [host for host, _ in stage.vm_placements().values()] == ["node1", "node2"]
            stage.add_vm("node3", 1, "B2CT_EPHEMERAL=YES")

        for _ in kill_at_each_change(
            lambda: evacuate.evacuate(running_site, "hall-a", migration_options), undo_evacuation
        ):
            assert stage.vm_placements() == dict.fromkeys((0, 1), ("node3", "RUNNING"))


@pytest.mark.slow
def test_bad_arguments_are_refused_and_front_end_loss_is_shown(two_halls):
    assert "did you mean 'hall-a'" in two_halls.b2ct("evacuate", "hal-a", code=2).stderr
    assert "do not fit" in two_halls.b2ct("evacuate", "hall-a", "--is-off", code=2).stderr
    plan_output = two_halls.b2ct("evacuate", "hall-b", "--dry-run").stdout
    assert "switching hall-b off takes down OpenNebula's front-end" in plan_output


@pytest.fixture
def plan_after_loss(two_halls, monkeypatch):
    """Yield a function that plans the recovery after the loss of hall-a.

    Fencing is mocked: the function's ``fenced.calls`` records the calls, and ``fenced.code`` sets
    their exit status.
    """
    real_run = RemoteHosts.run
    fenced = SimpleNamespace(code=0, calls=[])

    def run_with_fake_fence(hosts, node, command, **options):
        if not command.startswith("/usr/local/sbin/b2ct-fence"):
            return real_run(hosts, node, command, **options)
        assert "one.vm.migrate" not in two_halls.oned.changes()
        fenced.calls.append(command.split()[1:])
        return CommandResult(fenced.code, "no answer")

    monkeypatch.setattr(RemoteHosts, "run", run_with_fake_fence)
    with two_halls.running() as running_site:

        def plan(is_off=False):
            return evacuate.recover_building(
                running_site, "hall-a", MIGRATION_OPTIONS, is_off=is_off
            )

        plan.fenced = fenced
        yield plan


def lose_hall_a(bench):
    """Make node1 and node2 unreachable, both over ssh and for OpenNebula."""
    for name in ("node1", "node2"):
        bench.put(name, "down")
        bench.stage.host(name)["lost"] = True


def test_a_building_that_is_not_lost_is_not_fenced(two_halls, plan_after_loss):
    """A node counts as alive if ssh works, OpenNebula still reaches it, or it refuses a login."""
    assert "node1 answers" in plan_after_loss().obstacles
    lose_hall_a(two_halls)
    two_halls.stage.host("node2")["lost"] = False
    assert plan_after_loss().obstacles == ["OpenNebula still uses node2"]
    two_halls.put("node1", "refuses")
    assert "node1 answers" in plan_after_loss().obstacles[0]


def test_lost_vms_restart_only_after_fencing_with_shared_disks(two_halls, plan_after_loss):
    """Only the VM with B2CT_RELAUNCH restarts; ``--is-off`` overrides a failed fencing."""
    stage = two_halls.stage
    relaunch_vm = stage.add_vm("node1", 1, RELAUNCH, "unknown")
    ordinary_vm = stage.add_vm("node2", 1, state="unknown")
    lose_hall_a(two_halls)
    assert "its disks are on its host" in plan_after_loss().notes[0]
    stage.share_disks()
    plan_after_loss.fenced.code = 1
    operation = plan_after_loss()
    operation.perform()
    assert (
        "node1 cannot be fenced" in operation.problems[0] and "--is-off" in operation.problems[-1]
    )
    assert stage.vm_placements()[relaunch_vm] == ("node1", "UNKNOWN")
    (note,) = perform_successfully(plan_after_loss(is_off=True)).notes
    assert f"VM {ordinary_vm} " in note and ["node2", "off"] in plan_after_loss.fenced.calls
    assert stage.vm_placements() == {
        relaunch_vm: ("node3", "RUNNING"),
        ordinary_vm: ("node2", "UNKNOWN"),
    }


def test_ha_switches_only_if_active_node_is_in_the_building(monkeypatch):
    """``events`` gets the node whose transfers are awaited, and then True for the switchover."""
    events = []
    running_site = SimpleNamespace(seen_as=lambda _: None)
    running_site.wait_for_transfers = lambda nodes, _: events.extend(nodes)
    ha_status = SimpleNamespace(active=SimpleNamespace(name="control1"))
    monkeypatch.setattr(evacuate.pair, "query_pair_status", lambda _: ha_status)
    monkeypatch.setattr(evacuate.switch, "switch_over", lambda *_: events.append(True))
    evacuate.fail_over_from(running_site, ["control2"])
    assert not events
    evacuate.fail_over_from(running_site, ["control1"])
    assert events == ["control1", True]


def test_busy_oned_postpones_ha_switch_but_vms_still_move(two_halls, monkeypatch):
    """A running VM backup keeps oned busy, so the HA switchover gives up waiting.

    The VMs that fit node3 are moved anyway. control1 is patched to look like the active HA node.
    """
    install_units(two_halls, "control1")
    two_halls.data["nodes"]["control1"]["building"] = "hall-a"
    two_halls.save()
    two_halls.write(
        two_halls.folder / "group_vars/control.yml", "opennebula_frontend_transfer_timeout: 0"
    )
    ha_status = SimpleNamespace(active=SimpleNamespace(name="control1"))
    monkeypatch.setattr(evacuate.pair, "query_pair_status", lambda _: ha_status)
    movable = two_halls.stage.add_vm("node1", 1)
    too_big = two_halls.stage.add_vm("node2", 12)
    with two_halls.running() as running_site:
        monkeypatch.setattr(type(running_site.site), "ha_nodes", property(lambda _: ("control1",)))
        monkeypatch.setattr(evacuate, "services_lost_with", lambda *_: [])
        assert "pair" in evacuate.evacuate(running_site, "hall-a", MIGRATION_OPTIONS).steps[0].title
        two_halls.stage.add_vm("node3", 8, state="backup")
        operation = evacuate.evacuate(running_site, "hall-a", replace(MIGRATION_OPTIONS, limit_s=2))
        operation.perform()
    assert two_halls.stage.vm_placements()[movable][0] == "node3"
    assert any(f"VM {too_big} " in problem for problem in operation.problems)
    assert "busy with VM 2 (one-2) after 2 s" in operation.problems[-1]


def test_check_notes_ha_pair_in_a_single_building(tmp_path):
    """``b2ct check`` also gives a note for a node without ``building:``, if others have one."""
    text = PAIR.replace("roles: [control]", "roles: [control]\n    building: a")
    assert any("the building of node1 is not named" in note for note in notes_of(tmp_path, text))
    text = text.replace("roles: [hypervisor]", "roles: [hypervisor]\n    building: b")
    building_notes = [note for note in notes_of(tmp_path, text) if "building" in note]
    assert (
        len(building_notes) == 1
        and "the loss of a takes down both nodes of the HA" in building_notes[0]
    )


@pytest.mark.parametrize(
    ("members", "lost_members", "galera_is_lost", "cluster_is_lost"),
    [("abc", "a", False, False), ("abc", "ab", True, True), ("ab", "a", True, False),
     ("abcd", "ab", True, True), ("abcd", "cd", True, False)],
)  # fmt: skip
def test_lost_with_reports_galera_and_cluster_quorum_loss(
    members, lost_members, galera_is_lost, cluster_is_lost, monkeypatch
):
    """Each letter is a node. Galera never survives a tie; Corosync has tie-breakers."""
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
    lost_sections = [section for section, *_ in services_lost_with(site, [*lost_members])]
    assert lost_sections == ["mariadb"] * galera_is_lost + ["cluster"] * cluster_is_lost


@pytest.mark.parametrize(
    ("driver", "quorum", "is_frozen"),
    [("gfs2", "1", False), ("gfs2", "0", True), ("lvm", "0", False)],
)
def test_confirm_reports_dead_members_to_pacemaker(monkeypatch, driver, quorum, is_frozen):
    """A node that answers is not reported; GFS2 without quorum also gets a remedy.

    Pacemaker is down on node3 (status 102), so node4 is told. node4 prints 1 if it has quorum.
    """
    commands_run = []
    quorum_results = {"node3": CommandResult(102, ""), "node4": CommandResult(0, f"{quorum}\n")}
    running_site = SimpleNamespace(
        site=SimpleNamespace(san=SimpleNamespace(driver=SanDriver(driver))),
        hosts=SimpleNamespace(run=lambda member, _command: quorum_results[member]),
        run=lambda member, _what, script: commands_run.append((member, script)),
    )
    monkeypatch.setattr(evacuate.liveness, "evidence_not_off", lambda *_, **__: ["node1 answers"])
    assert evacuate.confirm_fencing(running_site, ["node1"], [*quorum_results]) == ["node1 answers"]
    monkeypatch.setattr(evacuate.liveness, "evidence_not_off", lambda *_, **__: [])
    assert (
        "answers on none of node3"
        in evacuate.confirm_fencing(running_site, ["node1"], ["node3"])[0]
    )
    assert not commands_run
    problems = evacuate.confirm_fencing(running_site, ["node1", "node2"], [*quorum_results])
    scripts = [
        role_script_command("cluster", "member.sh", "is-off", name) for name in ("node1", "node2")
    ]
    assert commands_run == [("node4", script) for script in scripts]
    assert ["corosync-quorumtool -e 2" in problem for problem in problems] == [True] * is_frozen


def test_pacemaker_confirmation_comes_between_fencing_and_moves(two_halls):
    two_halls.data["cluster"] = {"name": "unit"}
    for name in ("node1", "node2", "node3"):
        options = {"ip": f"bmc-{name}.example.org"}
        two_halls.data["nodes"][name]["fence"] = [{"agent": "fence_ipmilan", "options": options}]
    two_halls.save()
    lose_hall_a(two_halls)
    with two_halls.running() as running_site:
        steps = evacuate.recover_building(
            running_site, "hall-a", MIGRATION_OPTIONS, is_off=True
        ).steps
    assert [step.title.split()[0] for step in steps] == ["Fence", "Confirm", "Disable", "Move"]
