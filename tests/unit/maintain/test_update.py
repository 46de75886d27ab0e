"""`b2ct update`: the order of its steps with stand-ins, and its script with the real apt."""

from __future__ import annotations

import os
import subprocess
from dataclasses import replace

import pytest

from b2ct.maintain import drain
from b2ct.maintain.site import step_of
from b2ct.maintain.update import update
from b2ct.remote.hosts import RemoteHosts
from tests.unit.maintain.conftest import MOVING, finish, with_kills


def outdate(bench, *nodes):
    for name in nodes:
        bench.put(name, "pending", "openssl\nlibc6\n")


@pytest.fixture
def planned(bench, failing_checks):
    with bench.running() as running:

        def plan(*names, limit_s=60):
            return update(running, names or running.site.nodes, replace(MOVING, limit_s=limit_s))

        plan.running = running
        yield plan


def watch(bench, monkeypatch):
    """Fail if a node is updated or restarted while it has a machine, or while another is away."""
    real = RemoteHosts.run

    def run(hosts, node, command, **options):
        if command.startswith(("systemd-run", "systemctl reboot")):
            assert node not in dict(bench.stage.places().values())
            assert set(bench.stage.statuses()) == {node} - {"control1"}
        return real(hosts, node, command, **options)

    monkeypatch.setattr(RemoteHosts, "run", run)


def test_one_node_after_the_other_and_no_machine_stops(bench, failing_checks, monkeypatch):
    for host in ("node1", "node2", "node3"):
        bench.stage.machine(host, 8)
    before, states = bench.stage.places(), set()
    bench.oned.entered = lambda one: states.add(one["lcm"])
    outdate(bench, "control1", "node1", "node3")
    shown = bench.b2ct("update", "--dry-run").stdout
    assert "node1: update 2 packages" in shown and "node2" not in shown and not bench.log()
    watch(bench, monkeypatch)
    bench.b2ct("update")
    order = ("node1", "node3", "control1")
    assert bench.log() == [f"{name} {it}" for name in order for it in ("updates", "restarts")]
    assert (bench.stage.places(), bench.stage.statuses()) == (before, {})
    assert states == {3, 4}, "RUNNING and MIGRATE"
    assert "There is nothing to do." in bench.b2ct("update").stdout


def test_a_kill_after_each_change(bench, planned, monkeypatch):
    bench.stage.machine("node1", moved=0.02)
    watch(bench, monkeypatch)

    def undo():
        outdate(bench, "node1")
        (bench.nodes / "log").write_text("")

    for _ in with_kills(lambda: planned("node1"), undo):
        assert bench.log()[-1] == "node1 restarts" and bench.log().count("node1 restarts") == 1
        assert (bench.stage.places(), bench.stage.statuses()) == ({0: ("node1", "RUNNING")}, {})
        assert not (bench.nodes / "node1/var/lib/b2ct/update").exists()


def test_it_stops_at_a_node_that_stays_broken_and_goes_on_there(bench, planned, failing_checks):
    bench.stage.machine("node2")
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
    assert bench.stage.statuses() == {"node2": 1} and bench.stage.places()[0][1] == "RUNNING"
    failing_checks.clear()
    finish(planned())
    assert len(bench.log()) == 6 and bench.stage.places()[0] == ("node2", "RUNNING")


def test_nothing_is_begun_on_a_site_that_cannot_spare_a_node(bench, planned, failing_checks):
    outdate(bench, "node1")
    failing_checks.add("node3")
    work = planned()
    work.perform()
    assert work.problems == ["node3: a check fails"] and not bench.stage.statuses()
    down = bench.put("node2", "down")
    assert "node2 cannot be asked: ssh: connect" in planned("node1").obstacles[0]
    down.unlink()
    bench.stage.machine("node1", 1, 'SCHED_REQUIREMENTS="NAME = node1"')
    assert "SCHED_REQUIREMENTS exclude" in planned().obstacles[0]


def test_a_machine_that_opennebula_does_not_know_is_not_killed(bench, planned):
    outdate(bench, "node1")
    bench.put("node1", "guests", "by-hand\n")
    work = planned()
    work.perform()
    assert "node1 still runs by-hand" in work.problems[0] and "node1 restarts" not in bench.log()


def test_a_host_that_an_admin_has_drained_stays_drained(bench, planned):
    finish(drain.drain(planned.running, ["node1"], MOVING, partly=False))
    outdate(bench, "node1")
    finish(planned())
    assert bench.stage.statuses() == {"node1": 1} and len(bench.log()) == 2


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
    command = ["ssh", "node1", step_of("base", "updates.sh", "restart-needed")]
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
    script = " && ".join(step_of("base", "updates.sh", verb) for verb in ("refresh", "list"))
    environment = os.environ | {"APT_CONFIG": "/srv/apt.conf"}
    said = subprocess.check_output(["ssh", "node1", script], env=environment, text=True)
    assert sorted(said.splitlines()[-3:]) == ["kernel", "kernel-2", "openssl"]
    assert "opennebula" not in said
