"""Test how failing checks stop maintenance commands, before the work and in the final check."""

from __future__ import annotations

import json
from datetime import UTC, datetime, timedelta
from unittest.mock import Mock

import pytest

from b2ct.maintain.access import rotate
from b2ct.maintain.final_check import final_check, pending_final_check
from b2ct.remote.record import FILE, Job, Record
from b2ct.verify import engine
from b2ct.verify.areas import BUILTIN_CHECKS
from tests.support.maintain.fixtures import HYPERVISORS
from tests.support.maintain.keys import add_cluster, make_etc_writable

pytestmark = pytest.mark.integration

CUSTOM_CHECKS = '''\
from b2ct.verify import companions
GROUPS = ("all",)
LIMIT = ("test_licences",)

def test_partner(host, job):
    """The partner answers"""
    if job.target.name == "control1":
        companions.last_round_is_good(host, "vpn")

def test_licences(job):
    """Licences are left"""
    assert job.target.name != "node1", "none is left"

def test_fan(host):
    """The fan turns"""
    assert not host.file("/run/fan").exists, "it stands"
'''


@pytest.mark.slow
def test_site_faults_stop_an_update_but_limits_and_partners_do_not(bench, monkeypatch, tmp_path):
    """Three custom checks fail: by an outside party, a limit, and a fault of the site.

    Every report names the cause. Only the site's fault (the fan) stops ``b2ct update``, unless
    ``--ignore-check`` names it.
    """
    monkeypatch.setattr(engine, "BUILTIN_CHECKS", tmp_path / "none")
    bench.write(bench.folder / "checks/test_own.py", CUSTOM_CHECKS)
    vpn_state = {"problems": ["the tunnel to milano is down"], "due": 2**40}
    bench.put("control1", "run/b2ct-vpn/state.json", json.dumps(vpn_state))
    bench.put("node1", "pending", "openssl\n")
    bench.put("node3", "run/fan")

    json_report = tmp_path / "verify.json"
    junit_report = tmp_path / "verify.xml"
    html_report = tmp_path / "verify.html"
    report_options = (
        "--json",
        str(json_report),
        "--junit",
        str(junit_report),
        "--html",
        str(html_report),
    )
    output = bench.b2ct("verify", *report_options, code=1).stdout
    assert "cause: a configured limit is reached" in html_report.read_text()
    assert (
        "cause: an outside party has failed" in output
        and 'type="limit"' in junit_report.read_text()
    )
    hosts = json.loads(json_report.read_text())["hosts"]
    assert {
        (row["name"], row["cause"]) for host in hosts for row in host["checks"] if row["cause"]
    } == {*(("test_partner", "outside"), ("test_licences", "limit"), ("test_fan", "site"))}

    stop_message = bench.b2ct("update", "node1", code=1).stdout.partition("Stopped at")[2]
    assert "node3: The fan turns: it stands" in stop_message and "milano" not in stop_message
    assert "add: --ignore-check own.test_fan\n" in stop_message and not bench.log()
    assert "did you mean" in bench.b2ct("update", "--ignore-check", "own.test_fun", code=2).output
    output = bench.b2ct("update", "node1", "--ignore-check", "own.test_fan").stdout
    assert bench.log() == ["node1 updates", "node1 restarts"]
    assert "milano is down (an outside party has failed)" in output and "(ignored" in output
    assert output.count("none is left (a configured limit is reached)") == 1


def test_check_areas_required_by_rotations_exist():
    """An area is a module of built-in checks, which ``b2ct rotate`` runs for a kind of key."""
    needed = {area for names in rotate._CHECK_AREAS_BY_KEY.values() for area in names}
    assert [area for area in needed if not (BUILTIN_CHECKS / f"test_{area}.py").exists()] == []


@pytest.fixture
def corosync_keys(bench):
    """Set up a cluster; return a function that reads the set of its members' Corosync keys."""
    make_etc_writable(bench)
    add_cluster(bench)
    for name in ("corosync", "corosync-cmapctl", "corosync-cfgtool"):
        bench.program(bench.nodes / "bin" / name, "#!/bin/sh\n")
    files = [bench.put(name, "etc/corosync/authkey", "old") for name in HYPERVISORS]
    for name in HYPERVISORS:
        bench.put(name, "etc/corosync/corosync.conf")
    return lambda: {file.read_text() for file in files}


@pytest.mark.slow
def test_after_a_failed_final_check_only_the_check_is_repeated(
    bench, corosync_keys, failing_checks
):
    """Rerunning ``b2ct rotate`` must not replace the Corosync key a second time."""
    failing_checks.add("node2")
    assert "the rotation is complete" in bench.b2ct("rotate", "cluster", code=1).stdout
    new_keys = corosync_keys()
    assert new_keys != {"old"} and bench.unfinished() == ["rotate cluster check"]
    bench.b2ct("update", "--dry-run")  # the pending check does not block other commands
    bench.b2ct("rotate", "cluster", code=1)
    failing_checks.clear()
    output = bench.b2ct("rotate", "cluster").stdout
    assert "only its check is repeated" in output and "Done" not in output
    assert corosync_keys() == new_keys and not bench.unfinished()


def test_reinstalled_node_cancels_pending_final_check(bench, corosync_keys, failing_checks):
    """Otherwise the advice would be to repeat only the check of work that must be redone.

    The reinstallation is simulated by deleting node2's record of unfinished operations.
    """
    failing_checks.add("node2")
    bench.b2ct("rotate", "cluster", code=1)
    assert bench.unfinished() == ["rotate cluster check"]
    bench.put("node2", FILE.lstrip("/"), "").unlink()
    assert not bench.unfinished()


def hours_ago(hours):
    return (datetime.now(UTC) - timedelta(hours=hours)).isoformat(timespec="seconds")


@pytest.mark.slow
def test_month_old_pending_check_blocks_rotation_until_give_up(
    bench, corosync_keys, failing_checks
):
    """After so long, the command may mean a new rotation, so it must not just repeat the check."""
    failing_checks.add("node2")
    bench.b2ct("rotate", "cluster", code=1)
    failing_checks.clear()
    rotated_keys = corosync_keys()
    with bench.running() as running_site:
        running_site.job("rotate", "cluster check").entry.since = hours_ago(30 * 24)
        running_site.record.write()
    for _ in range(2):
        assert "b2ct give-up" in bench.b2ct("rotate", "cluster", code=2).stderr
    assert corosync_keys() == rotated_keys
    bench.b2ct("give-up", "rotate", "cluster", "check")
    assert bench.b2ct("rotate", "cluster").stdout.endswith("Done.\n")
    assert corosync_keys().isdisjoint(rotated_keys)


@pytest.mark.parametrize(("age_hours", "is_rerun"), [(11, True), (13, False), (-13, False)])
@pytest.mark.parametrize("job_name", ["rotate:batch", "restore:", "node remove:node2"])
def test_rerun_repeats_only_the_check_within_12_hours(job_name, age_hours, is_rerun):
    """An operation has finished its work, but its final check is still pending.

    If that is more than 12 hours ago, or in the future, the admin must use ``b2ct give-up``.
    ``job_name`` is "command:argument".
    """
    running_site = Mock()
    record = Record(Mock())
    running_site.site.nodes = ["node1"]
    running_site.record = record
    record.write = Mock()
    record.write_step = Mock()
    running_site.check = lambda *_: []
    job = Job(record, *job_name.split(":"))
    job.at("the work")
    job.end(final_check(running_site, job, "Check", ["node1"]).job, "Check")
    (entry,) = record.entries.values()
    entry.since = hours_ago(age_hours)

    operation = pending_final_check(running_site, job)
    assert operation.good == is_rerun
    if is_rerun:
        assert entry.finishing_command("site").startswith(f"b2ct {job.command} site")
        operation.perform()
        assert operation.as_text().endswith(
            "The check passes. Nothing else was done in this run.\n"
        )
    else:
        assert entry.finishing_command("site") == f"b2ct give-up site {entry.name}"
        assert entry.name in operation.remedy


@pytest.mark.slow
@pytest.mark.parametrize("reset_by", ["give-up", "installed again"])
def test_rotation_can_restart_after_give_up_or_reinstall(
    bench, corosync_keys, failing_checks, reset_by
):
    """A reinstalled node is simulated by deleting its record of unfinished operations."""
    failing_checks.add("node2")
    bench.b2ct("rotate", "cluster", code=1)
    if reset_by == "give-up":
        bench.b2ct("give-up", "rotate", "cluster", "check")
    else:
        (bench.nodes / "node2" / FILE.lstrip("/")).unlink()
    assert "Give node1" in bench.b2ct("rotate", "cluster", "--dry-run").stdout


@pytest.mark.slow
def test_give_up_is_suggested_only_if_it_would_succeed(bench, corosync_keys):
    """Each unfinished rotation blocks ``b2ct update``; only oneadmin's may be abandoned."""
    with bench.running() as running_site:
        for secret, is_offered in (("cluster", False), ("oneadmin", True), ("serveradmin", False)):
            running_site.job("rotate", secret).at("a step")
            assert ("give-up" in bench.b2ct("update", code=2).output) == is_offered
            bench.b2ct("give-up", "--dry-run", code=0 if is_offered else 1)
            running_site.job("rotate", secret).end()


FAN_CHECK = '''\
GROUPS = ("hypervisor",)

def test_fan(host):
    """The fan turns"""
    assert not host.file("/run/fan").exists, "it stands"
    assert not host.file("/var/lib/dpkg/status").exists, "the update has stopped it"
'''


def test_ignored_check_stops_update_if_it_newly_fails_elsewhere(bench, monkeypatch, tmp_path):
    """The check already fails on node1; the update then breaks it on node2 as well."""
    monkeypatch.setattr(engine, "BUILTIN_CHECKS", tmp_path / "none")
    bench.write(bench.folder / "checks/test_own.py", FAN_CHECK)
    bench.put("node1", "run/fan")
    for name in HYPERVISORS:
        bench.put(name, "pending", "openssl\n")
    options = "--ignore-check", "own.test_fan", "--timeout", "1s"
    for _run in range(2):
        output = bench.b2ct("update", *options, code=1).stdout
        assert bench.log() == ["node1 updates", "node1 restarts", "node2 updates", "node2 restarts"]
        assert "node2: The fan turns: the update has stopped it" in output
        assert "covers only failures from before" in output
