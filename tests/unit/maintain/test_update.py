"""`b2ct update`: the order of its steps with stand-ins, and its script with the real apt."""

from __future__ import annotations

import os
import subprocess
from dataclasses import replace
from functools import partial

import pytest

from b2ct.maintain.evacuation import drain
from b2ct.maintain.site import role_script_command
from b2ct.maintain.switching.power import PowerControl
from b2ct.maintain.updates.update import update
from b2ct.opennebula.vms.placement import Consents
from b2ct.remote.hosts import RemoteHosts
from tests.support.maintain.fixtures import (
    MIGRATION_OPTIONS,
    kill_at_each_change,
    perform_successfully,
)
from tests.support.maintain.power import press_power_button

pytestmark = pytest.mark.integration


def outdate(bench, *nodes):
    for name in nodes:
        bench.put(name, "pending", "openssl\nlibc6\n")


@pytest.fixture
def planned(bench, failing_checks):
    with bench.running() as running:

        def plan(*names, limit_s=60):
            return update(
                running, names or running.site.nodes, replace(MIGRATION_OPTIONS, limit_s=limit_s)
            )

        plan.running = running
        yield plan


def watch(bench, monkeypatch):
    """Fail if a node is updated or restarted while it has a machine, or while another is away."""
    real = RemoteHosts.run

    def run(hosts, node, command, **options):
        if command.startswith(("begun=", "systemctl reboot")):
            assert node not in dict(bench.stage.vm_placements().values())
            assert set(bench.stage.host_statuses()) == {node} - {"control1"}
        return real(hosts, node, command, **options)

    monkeypatch.setattr(RemoteHosts, "run", run)


@pytest.mark.main_path
def test_one_node_after_the_other_and_no_machine_stops(bench, failing_checks, monkeypatch):
    for host in ("node1", "node2", "node3"):
        bench.stage.add_vm(host, 8)
    before = bench.stage.vm_placements()
    states = set()
    bench.oned.entered = lambda one: states.add(one["lcm"])
    outdate(bench, "control1", "node1", "node3")
    shown = bench.b2ct("update", "--dry-run").stdout
    assert "node1: update 2 packages" in shown and "node2" not in shown and not bench.log()
    watch(bench, monkeypatch)
    bench.b2ct("update")
    order = ("node1", "node3", "control1")
    assert bench.log() == [f"{name} {it}" for name in order for it in ("updates", "restarts")]
    assert (bench.stage.vm_placements(), bench.stage.host_statuses()) == (before, {})
    assert states == {3, 4}, "RUNNING and MIGRATE"
    assert "There is nothing to do." in bench.b2ct("update").stdout


@pytest.mark.slow
def test_a_kill_after_each_change(bench, planned, monkeypatch):
    bench.stage.add_vm("node1", moved=0.02)
    watch(bench, monkeypatch)

    def undo():
        outdate(bench, "node1")
        (bench.nodes / "log").write_text("")

    for _ in kill_at_each_change(lambda: planned("node1"), undo):
        assert bench.log()[-1] == "node1 restarts" and bench.log().count("node1 restarts") == 1
        assert (bench.stage.vm_placements(), bench.stage.host_statuses()) == (
            {0: ("node1", "RUNNING")},
            {},
        )
        assert not bench.unfinished()


@pytest.mark.slow
def test_it_stops_at_a_node_that_stays_broken_and_goes_on_there(bench, planned, failing_checks):
    bench.stage.add_vm("node2")
    outdate(bench, "node2", "node3")
    broken = bench.put("node2", "broken", "E: dpkg has failed\n")
    work = planned()
    work.perform()
    assert "node2: cannot install the updates: E: dpkg has failed" in work.problems[0]
    broken.unlink()
    failing_checks.add("node2")
    outdate(bench, "node1")
    work = planned(limit_s=0.5)
    work.perform()
    assert work.problems == ["node2: a check fails"]
    assert bench.log() == ["node2 updates", "node2 restarts"]
    assert (
        bench.stage.host_statuses() == {"node2": 1}
        and bench.stage.vm_placements()[0][1] == "RUNNING"
    )
    failing_checks.clear()
    perform_successfully(planned())
    assert len(bench.log()) == 6 and bench.stage.vm_placements()[0] == ("node2", "RUNNING")


def test_nothing_is_begun_on_a_site_that_cannot_spare_a_node(bench, planned, failing_checks):
    outdate(bench, "node1")
    failing_checks.add("node3")
    work = planned()
    work.perform()
    assert work.problems == ["node3: a check fails"] and not bench.stage.host_statuses()
    down = bench.put("node2", "down")
    assert "node2 cannot be asked: ssh: connect" in planned("node1").obstacles[0]
    down.unlink()
    bench.stage.add_vm("node1", 1, 'SCHED_REQUIREMENTS="NAME = node1"')
    assert "SCHED_REQUIREMENTS exclude" in planned().obstacles[0]


def test_a_machine_that_opennebula_does_not_know_is_not_killed(bench, planned):
    outdate(bench, "node1")
    bench.put("node1", "guests", "by-hand\n")
    work = planned()
    work.perform()
    assert "node1 still runs by-hand" in work.problems[0] and "node1 restarts" not in bench.log()


@pytest.mark.slow
def test_a_host_that_an_admin_has_drained_stays_drained(bench, planned):
    perform_successfully(drain.drain(planned.running, ["node1"], MIGRATION_OPTIONS, partly=False))
    outdate(bench, "node1")
    perform_successfully(planned())
    assert bench.stage.host_statuses() == {"node1": 1} and len(bench.log()) == 2


def stopped_after_its_drain(bench):
    outdate(bench, "node1")
    by_hand = bench.put("node1", "guests", "by-hand\n")
    bench.b2ct("update", "node1", code=1)
    by_hand.write_text("")


@pytest.mark.slow
def test_an_old_update_does_not_spare_the_site_its_check(bench, failing_checks):
    stopped_after_its_drain(bench)
    bench.b2ct("node resume", "node1")
    failing_checks.add("node3")
    assert "node3: a check fails" in bench.b2ct("update", code=1).stdout and not bench.log()


@pytest.mark.slow
def test_it_goes_on_if_its_packages_have_stopped_a_service(bench, failing_checks):
    """The other servers of Galera miss this one until its package is configured."""
    outdate(bench, "control1")
    broken = bench.put("control1", "broken", "E: no room\n")
    bench.b2ct("update", code=1)
    broken.unlink()
    failing_checks.add("node2")
    assert "node2: a check fails" in bench.b2ct("update", code=1).stdout and not bench.log()
    failing_checks.add("control1")
    bench.b2ct("update", "--timeout", "0.001", code=1)
    assert bench.log() == ["control1 updates", "control1 restarts"]


@pytest.mark.slow
def test_an_old_update_does_not_put_back_a_host_that_was_drained_since(bench, failing_checks):
    bench.stage.add_vm("node1")
    stopped_after_its_drain(bench)
    bench.b2ct("node drain", "node1")
    bench.b2ct("update", "node2")
    assert (
        bench.stage.host_statuses() == {"node1": 1} and bench.stage.vm_placements()[0][0] != "node1"
    )


@pytest.mark.slow
def test_an_update_is_given_up_until_its_first_package(bench, failing_checks):
    bench.stage.add_vm("node1")
    stopped_after_its_drain(bench)
    bench.b2ct("give-up", "update", "node1")
    assert (bench.stage.vm_placements(), bench.stage.host_statuses()) == (
        {0: ("node1", "RUNNING")},
        {},
    )
    assert not bench.unfinished() and not bench.log()
    said = "x: no room\ndpkg: error processing x\n script failed\nErrors:\n x\nE: dpkg (1)\n"
    bench.put("node1", "broken", said)
    assert "x: no room" in bench.b2ct("update", "node1", code=1).stdout
    assert "may be half installed" in bench.b2ct("give-up", code=2).stdout


@pytest.fixture
def alone(bench, failing_checks, monkeypatch):
    """One hypervisor, with a machine that is off. Its guests obey their power button."""
    for name in ("node2", "node3"):
        bench.stage.host(name)["status"] = 2
    bench.stage.add_vm("node1", state="off")
    outdate(bench, "node1")
    monkeypatch.setattr(
        PowerControl,
        "press_power_buttons",
        lambda _, guests_by_host: press_power_button(bench, guests_by_host.get("node1", ())),
    )
    return bench


@pytest.mark.slow
def test_a_machine_that_is_off_may_stay(alone):
    assert "has no other host, and stays off" in alone.b2ct("update", "node1").stderr
    assert alone.stage.vm_placements() == {0: ("node1", "POWEROFF")} and len(alone.log()) == 2


@pytest.mark.slow
def test_with_a_consent_the_others_are_shut_down_and_started_again(alone, planned, monkeypatch):
    alone.stage.add_vm("node1")
    assert "add --interrupt" in alone.b2ct("update", "node1", code=2).stderr
    before = (alone.stage.vm_placements(), alone.stage.host_statuses())
    real = RemoteHosts.run

    def run(hosts, node, command, **options):
        if command == "systemctl reboot":
            assert set(alone.stage.vm_placements().values()) == {("node1", "POWEROFF")}
        return real(hosts, node, command, **options)

    monkeypatch.setattr(RemoteHosts, "run", run)
    moving = replace(MIGRATION_OPTIONS, consents=Consents(interrupt=True))
    plan = partial(update, planned.running, ["node1"], moving)
    for _ in kill_at_each_change(plan, lambda: outdate(alone, "node1")):
        assert (alone.stage.vm_placements(), alone.stage.host_statuses()) == before


@pytest.mark.slow
def test_a_machine_that_does_not_start_does_not_keep_an_update_unfinished(alone):
    number = alone.stage.add_vm("node1", fails="boot")
    alone.b2ct("update", "node1", "--interrupt", code=1)
    assert f"VM {number}" in alone.b2ct("give-up").stdout
    assert not alone.unfinished()


def test_the_consent_reaches_neither_workers_nor_machines_that_came_later(alone, planned):
    work = update(
        planned.running, ["node1"], replace(MIGRATION_OPTIONS, consents=Consents(interrupt=True))
    )
    alone.stage.add_vm("node1", extra_template='B2CT_EPHEMERAL="YES"')
    assert "VM 1" in alone.b2ct("update", "node1", "--interrupt", code=2).stdout
    alone.stage.add_vm("node1")
    work.perform()
    assert "VM 2" in str(work.problems) and not alone.log()
    assert [state for _, state in alone.stage.vm_placements().values()] == [
        "POWEROFF",
        *["RUNNING"] * 2,
    ]


@pytest.mark.parametrize(
    ("running", "installed", "needed"),
    [
        ("6.1.0-9-amd64", ["6.1.0-9-amd64", "6.1.0-10-amd64"], True),
        ("6.1.0-10-amd64", ["6.1.0-9-amd64", "6.1.0-10-amd64"], False),
        ("5.14.0-70.el9.x86_64", ["5.14.0-70.el9.x86_64", "5.14.0-70.1.1.el9_0.x86_64"], True),
        ("5.14.0-70.el9.x86_64", ["5.14.0-70.el9.x86_64", "0-rescue-f00"], False),
        ("6.1.0-9-amd64", [], False),
    ],
)
def test_a_newer_kernel_needs_a_restart(bench, running, installed, needed):
    bench.program(bench.nodes / "bin/uname", f"#!/bin/sh\necho {running}\n")
    for version in installed:
        bench.put("node1", f"boot/vmlinuz-{version}")
    command = ["ssh", "node1", role_script_command("base", "updates.sh", "restart-needed")]
    assert bool(subprocess.check_output(command)) == needed


def test_the_real_apt_leaves_opennebula_out_and_takes_a_new_kernel(bench):
    def stanza(name, version, more=""):
        head = f"Package: {name}\nVersion: {version}\nArchitecture: all\nDescription: x\n"
        return f"{head}Filename: ./{name}.deb\nSize: 1\n{more}\n"

    names = ("openssl", "kernel", "opennebula", "opennebula-common")
    status = "".join(stanza(name, 1, "Status: install ok installed\n") for name in names)
    bench.put("node1", "var/lib/dpkg/status", status)
    offered = [stanza(name, 2, "Depends: kernel-2\n" * (name == "kernel")) for name in names]
    bench.put("node1", "srv/apt/Packages", "".join([*offered, stanza("kernel-2", 2)]))
    bench.put("node1", "srv/etc/sources.list", "deb [trusted=yes] file:/srv/apt ./\n")
    bench.put("node1", "srv/apt.conf", 'Dir::Etc "/srv/etc"; APT::Sandbox::User root;\n')
    for folder in ("var/cache/apt/archives/partial", "var/lib/apt/lists/partial"):
        bench.put("node1", f"{folder}/.keep")
    for name in ("apt-get", "dpkg"):
        (bench.nodes / "bin" / name).unlink()
    script = " && ".join(
        role_script_command("base", "updates.sh", verb) for verb in ("refresh", "list")
    )
    environment = os.environ | {"APT_CONFIG": "/srv/apt.conf"}
    said = subprocess.check_output(["ssh", "node1", script], env=environment, text=True)
    assert sorted(said.splitlines()[-3:]) == ["kernel", "kernel-2", "openssl"]
    assert "opennebula" not in said
