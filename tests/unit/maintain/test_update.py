"""Test ``b2ct update``: the order of its steps with mocks, and its script with the real apt."""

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


def add_pending_updates(bench, *nodes):
    for name in nodes:
        bench.put(name, "pending", "openssl\nlibc6\n")


@pytest.fixture
def plan_update(bench, failing_checks):
    """Yield a function that plans an update of some or all nodes; ``.running`` is the site."""
    with bench.running() as running_site:

        def plan(*names, limit_s=60):
            return update(
                running_site,
                names or running_site.site.nodes,
                replace(MIGRATION_OPTIONS, limit_s=limit_s),
            )

        plan.running = running_site
        yield plan


def assert_drained_first(bench, monkeypatch):
    """Fail the test if a node is updated or rebooted with VMs on it or another host disabled.

    The command that installs the updates starts with ``begun=``.
    """
    real_run = RemoteHosts.run

    def checking_run(hosts, node, command, **options):
        if command.startswith(("begun=", "systemctl reboot")):
            assert node not in dict(bench.stage.vm_placements().values())
            assert set(bench.stage.host_statuses()) == {node} - {"control1"}
        return real_run(hosts, node, command, **options)

    monkeypatch.setattr(RemoteHosts, "run", checking_run)


@pytest.mark.main_path
def test_nodes_are_updated_one_by_one_and_no_vm_stops(bench, failing_checks, monkeypatch):
    for host in ("node1", "node2", "node3"):
        bench.stage.add_vm(host, 8)
    before = bench.stage.vm_placements()
    lcm_states = set()
    bench.oned.entered = lambda vm: lcm_states.add(vm["lcm"])
    add_pending_updates(bench, "control1", "node1", "node3")
    output = bench.b2ct("update", "--dry-run").stdout
    assert "node1: update 2 packages" in output and "node2" not in output and not bench.log()
    assert_drained_first(bench, monkeypatch)
    bench.b2ct("update")
    order = ("node1", "node3", "control1")
    assert bench.log() == [f"{name} {event}" for name in order for event in ("updates", "restarts")]
    assert (bench.stage.vm_placements(), bench.stage.host_statuses()) == (before, {})
    assert lcm_states == {3, 4}, "RUNNING and MIGRATE"
    assert "There is nothing to do." in bench.b2ct("update").stdout


@pytest.mark.slow
def test_update_killed_at_any_change_finishes_with_one_reboot(bench, plan_update, monkeypatch):
    bench.stage.add_vm("node1", moved=0.02)
    assert_drained_first(bench, monkeypatch)

    def undo():
        add_pending_updates(bench, "node1")
        (bench.nodes / "log").write_text("")

    for _ in kill_at_each_change(lambda: plan_update("node1"), undo):
        assert bench.log()[-1] == "node1 restarts" and bench.log().count("node1 restarts") == 1
        assert (bench.stage.vm_placements(), bench.stage.host_statuses()) == (
            {0: ("node1", "RUNNING")},
            {},
        )
        assert not bench.unfinished()


@pytest.mark.slow
def test_update_stops_at_broken_node_and_resumes_there(bench, plan_update, failing_checks):
    """node2 fails first in dpkg and then in its checks; no other node is updated meanwhile."""
    bench.stage.add_vm("node2")
    add_pending_updates(bench, "node2", "node3")
    broken_marker = bench.put("node2", "broken", "E: dpkg has failed\n")
    operation = plan_update()
    operation.perform()
    assert "node2: cannot install the updates: E: dpkg has failed" in operation.problems[0]
    broken_marker.unlink()
    failing_checks.add("node2")
    add_pending_updates(bench, "node1")
    operation = plan_update(limit_s=0.5)
    operation.perform()
    assert operation.problems == ["node2: a check fails"]
    assert bench.log() == ["node2 updates", "node2 restarts"]
    assert (
        bench.stage.host_statuses() == {"node2": 1}
        and bench.stage.vm_placements()[0][1] == "RUNNING"
    )
    failing_checks.clear()
    perform_successfully(plan_update())
    assert len(bench.log()) == 6 and bench.stage.vm_placements()[0] == ("node2", "RUNNING")


def test_update_does_not_start_if_site_cannot_spare_a_node(bench, plan_update, failing_checks):
    """Three reasons: another node fails its checks, another is down, or a VM cannot move."""
    add_pending_updates(bench, "node1")
    failing_checks.add("node3")
    operation = plan_update()
    operation.perform()
    assert operation.problems == ["node3: a check fails"] and not bench.stage.host_statuses()
    down_marker = bench.put("node2", "down")
    assert "node2 cannot be asked: ssh: connect" in plan_update("node1").obstacles[0]
    down_marker.unlink()
    bench.stage.add_vm("node1", 1, 'SCHED_REQUIREMENTS="NAME = node1"')
    assert "SCHED_REQUIREMENTS exclude" in plan_update().obstacles[0]


def test_node_with_unmanaged_guest_is_not_rebooted(bench, plan_update):
    """libvirt on node1 runs a guest, "by-hand", that OpenNebula does not know."""
    add_pending_updates(bench, "node1")
    bench.put("node1", "guests", "by-hand\n")
    operation = plan_update()
    operation.perform()
    assert (
        "node1 still runs by-hand" in operation.problems[0] and "node1 restarts" not in bench.log()
    )


@pytest.mark.slow
def test_a_host_that_an_admin_has_drained_stays_drained(bench, plan_update):
    perform_successfully(
        drain.drain(plan_update.running, ["node1"], MIGRATION_OPTIONS, partly=False)
    )
    add_pending_updates(bench, "node1")
    perform_successfully(plan_update())
    assert bench.stage.host_statuses() == {"node1": 1} and len(bench.log()) == 2


def fail_update_after_drain(bench):
    """Leave node1's update unfinished after its drain, by running an unmanaged guest there."""
    add_pending_updates(bench, "node1")
    unmanaged_guest = bench.put("node1", "guests", "by-hand\n")
    bench.b2ct("update", "node1", code=1)
    unmanaged_guest.write_text("")


@pytest.mark.slow
def test_abandoned_update_does_not_skip_the_initial_site_check(bench, failing_checks):
    """``node resume`` undoes the update's drain, so the next update checks the site anew."""
    fail_update_after_drain(bench)
    bench.b2ct("node resume", "node1")
    failing_checks.add("node3")
    assert "node3: a check fails" in bench.b2ct("update", code=1).stdout and not bench.log()


@pytest.mark.slow
def test_half_installed_update_resumes_if_its_node_fails_checks(bench, failing_checks):
    """Another node's failing checks block the rerun, unless the updated node fails too.

    For example, the other Galera servers fail their checks until this node's package is configured.
    """
    add_pending_updates(bench, "control1")
    broken_marker = bench.put("control1", "broken", "E: no room\n")
    bench.b2ct("update", code=1)
    broken_marker.unlink()
    failing_checks.add("node2")
    assert "node2: a check fails" in bench.b2ct("update", code=1).stdout and not bench.log()
    failing_checks.add("control1")
    bench.b2ct("update", "--timeout", "0.001", code=1)
    assert bench.log() == ["control1 updates", "control1 restarts"]


@pytest.mark.slow
def test_abandoned_update_does_not_resume_host_drained_since(bench, failing_checks):
    """The admin has drained node1 after its update failed, so a later update leaves it drained."""
    bench.stage.add_vm("node1")
    fail_update_after_drain(bench)
    bench.b2ct("node drain", "node1")
    bench.b2ct("update", "node2")
    assert (
        bench.stage.host_statuses() == {"node1": 1} and bench.stage.vm_placements()[0][0] != "node1"
    )


@pytest.mark.slow
def test_update_can_be_given_up_only_before_packages_change(bench, failing_checks):
    bench.stage.add_vm("node1")
    fail_update_after_drain(bench)
    bench.b2ct("give-up", "update", "node1")
    assert (bench.stage.vm_placements(), bench.stage.host_statuses()) == (
        {0: ("node1", "RUNNING")},
        {},
    )
    assert not bench.unfinished() and not bench.log()
    dpkg_errors = "x: no room\ndpkg: error processing x\n script failed\nErrors:\n x\nE: dpkg (1)\n"
    bench.put("node1", "broken", dpkg_errors)
    assert "x: no room" in bench.b2ct("update", "node1", code=1).stdout
    assert "may be half installed" in bench.b2ct("give-up", code=2).stdout


@pytest.fixture
def single_hypervisor(bench, failing_checks, monkeypatch):
    """Return a site with one usable hypervisor and a VM that is off. Guests obey ACPI."""
    for name in ("node2", "node3"):
        bench.stage.host(name)["status"] = 2
    bench.stage.add_vm("node1", state="off")
    add_pending_updates(bench, "node1")
    monkeypatch.setattr(
        PowerControl,
        "press_power_buttons",
        lambda _, guests_by_host: press_power_button(bench, guests_by_host.get("node1", ())),
    )
    return bench


@pytest.mark.slow
def test_powered_off_vm_stays_on_only_hypervisor_during_update(single_hypervisor):
    assert "has no other host, and stays off" in single_hypervisor.b2ct("update", "node1").stderr
    assert (
        single_hypervisor.stage.vm_placements() == {0: ("node1", "POWEROFF")}
        and len(single_hypervisor.log()) == 2
    )


@pytest.mark.slow
def test_interrupt_option_shuts_down_and_restarts_running_vms(
    single_hypervisor, plan_update, monkeypatch
):
    single_hypervisor.stage.add_vm("node1")
    assert "add --interrupt" in single_hypervisor.b2ct("update", "node1", code=2).stderr
    before = (single_hypervisor.stage.vm_placements(), single_hypervisor.stage.host_statuses())
    real_run = RemoteHosts.run

    def checking_run(hosts, node, command, **options):
        if command == "systemctl reboot":
            assert set(single_hypervisor.stage.vm_placements().values()) == {("node1", "POWEROFF")}
        return real_run(hosts, node, command, **options)

    monkeypatch.setattr(RemoteHosts, "run", checking_run)
    migration_options = replace(MIGRATION_OPTIONS, consents=Consents(interrupt=True))
    plan = partial(update, plan_update.running, ["node1"], migration_options)
    for _ in kill_at_each_change(plan, lambda: add_pending_updates(single_hypervisor, "node1")):
        assert (
            single_hypervisor.stage.vm_placements(),
            single_hypervisor.stage.host_statuses(),
        ) == before


@pytest.mark.slow
def test_update_can_be_given_up_if_a_vm_fails_to_restart(single_hypervisor):
    vm_id = single_hypervisor.stage.add_vm("node1", fails="boot")
    single_hypervisor.b2ct("update", "node1", "--interrupt", code=1)
    assert f"VM {vm_id}" in single_hypervisor.b2ct("give-up").stdout
    assert not single_hypervisor.unfinished()


def test_interrupt_option_covers_neither_workers_nor_later_vms(single_hypervisor, plan_update):
    """VM 1 is a disposable worker, and VM 2 starts after the planning; both keep running."""
    operation = update(
        plan_update.running,
        ["node1"],
        replace(MIGRATION_OPTIONS, consents=Consents(interrupt=True)),
    )
    single_hypervisor.stage.add_vm("node1", extra_template='B2CT_EPHEMERAL="YES"')
    assert "VM 1" in single_hypervisor.b2ct("update", "node1", "--interrupt", code=2).stdout
    single_hypervisor.stage.add_vm("node1")
    operation.perform()
    assert "VM 2" in str(operation.problems) and not single_hypervisor.log()
    assert [state for _, state in single_hypervisor.stage.vm_placements().values()] == [
        "POWEROFF",
        *["RUNNING"] * 2,
    ]


@pytest.mark.parametrize(
    ("running_kernel", "installed_kernels", "needs_restart"),
    [
        ("6.1.0-9-amd64", ["6.1.0-9-amd64", "6.1.0-10-amd64"], True),
        ("6.1.0-10-amd64", ["6.1.0-9-amd64", "6.1.0-10-amd64"], False),
        ("5.14.0-70.el9.x86_64", ["5.14.0-70.el9.x86_64", "5.14.0-70.1.1.el9_0.x86_64"], True),
        ("5.14.0-70.el9.x86_64", ["5.14.0-70.el9.x86_64", "0-rescue-f00"], False),
        ("6.1.0-9-amd64", [], False),
    ],
)
def test_a_newer_kernel_needs_a_restart(bench, running_kernel, installed_kernels, needs_restart):
    bench.program(bench.nodes / "bin/uname", f"#!/bin/sh\necho {running_kernel}\n")
    for version in installed_kernels:
        bench.put("node1", f"boot/vmlinuz-{version}")
    command = ["ssh", "node1", role_script_command("base", "updates.sh", "restart-needed")]
    assert bool(subprocess.check_output(command)) == needs_restart


def test_the_real_apt_leaves_opennebula_out_and_takes_a_new_kernel(bench):
    def stanza(name, version, extra_fields=""):
        head = f"Package: {name}\nVersion: {version}\nArchitecture: all\nDescription: x\n"
        return f"{head}Filename: ./{name}.deb\nSize: 1\n{extra_fields}\n"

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
    output = subprocess.check_output(["ssh", "node1", script], env=environment, text=True)
    assert sorted(output.splitlines()[-3:]) == ["kernel", "kernel-2", "openssl"]
    assert "opennebula" not in output
