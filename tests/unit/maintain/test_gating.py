"""Maintenance with the real engine of the checks, and a final check that fails."""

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

CHECKS = '''\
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
def test_only_the_sites_own_faults_stop_an_update(bench, monkeypatch, tmp_path):
    monkeypatch.setattr(engine, "BUILTIN_CHECKS", tmp_path / "none")
    bench.write(bench.folder / "checks/test_own.py", CHECKS)
    state = {"problems": ["the tunnel to milano is down"], "due": 2**40}
    bench.put("control1", "run/b2ct-vpn/state.json", json.dumps(state))
    bench.put("node1", "pending", "openssl\n")
    bench.put("node3", "run/fan")

    file = tmp_path / "verify.json"
    junit = tmp_path / "verify.xml"
    page = tmp_path / "verify.html"
    reports = "--json", str(file), "--junit", str(junit), "--html", str(page)
    said = bench.b2ct("verify", *reports, code=1).stdout
    assert "cause: a configured limit is reached" in page.read_text()
    assert "cause: an outside party has failed" in said and 'type="limit"' in junit.read_text()
    hosts = json.loads(file.read_text())["hosts"]
    assert {
        (row["name"], row["cause"]) for host in hosts for row in host["checks"] if row["cause"]
    } == {*(("test_partner", "outside"), ("test_licences", "limit"), ("test_fan", "site"))}

    stopped = bench.b2ct("update", "node1", code=1).stdout.partition("Stopped at")[2]
    assert "node3: The fan turns: it stands" in stopped and "milano" not in stopped
    assert "add: --ignore-check own.test_fan\n" in stopped and not bench.log()
    assert "did you mean" in bench.b2ct("update", "--ignore-check", "own.test_fun", code=2).output
    said = bench.b2ct("update", "node1", "--ignore-check", "own.test_fan").stdout
    assert bench.log() == ["node1 updates", "node1 restarts"]
    assert "milano is down (an outside party has failed)" in said and "(ignored" in said
    assert said.count("none is left (a configured limit is reached)") == 1


def test_rotations_need_areas_that_exist():
    needed = {area for names in rotate._CHECK_AREAS_BY_KEY.values() for area in names}
    assert [area for area in needed if not (BUILTIN_CHECKS / f"test_{area}.py").exists()] == []


@pytest.fixture
def keys(bench):
    """Return a function that reads the members' keys of Corosync."""
    make_etc_writable(bench)
    add_cluster(bench)
    for name in ("corosync", "corosync-cmapctl", "corosync-cfgtool"):
        bench.program(bench.nodes / "bin" / name, "#!/bin/sh\n")
    files = [bench.put(name, "etc/corosync/authkey", "old") for name in HYPERVISORS]
    for name in HYPERVISORS:
        bench.put(name, "etc/corosync/corosync.conf")
    return lambda: {file.read_text() for file in files}


@pytest.mark.slow
def test_after_a_failed_final_check_only_the_check_is_repeated(bench, keys, failing_checks):
    failing_checks.add("node2")
    assert "the rotation is complete" in bench.b2ct("rotate", "cluster", code=1).stdout
    new = keys()
    assert new != {"old"} and bench.unfinished() == ["rotate cluster check"]
    bench.b2ct("update", "--dry-run")  # it blocks nothing
    bench.b2ct("rotate", "cluster", code=1)
    failing_checks.clear()
    said = bench.b2ct("rotate", "cluster").stdout
    assert "only its check is repeated" in said and "Done" not in said
    assert keys() == new and not bench.unfinished()


def test_a_reinstalled_node_voids_the_final_check(bench, keys, failing_checks):
    """Its advice would otherwise name the options of work that has to be done anew."""
    failing_checks.add("node2")
    bench.b2ct("rotate", "cluster", code=1)
    assert bench.unfinished() == ["rotate cluster check"]
    bench.put("node2", FILE.lstrip("/"), "").unlink()
    assert not bench.unfinished()


def hours_ago(hours):
    return (datetime.now(UTC) - timedelta(hours=hours)).isoformat(timespec="seconds")


@pytest.mark.slow
def test_a_much_later_rotation_is_neither_faked_nor_repeated(bench, keys, failing_checks):
    failing_checks.add("node2")
    bench.b2ct("rotate", "cluster", code=1)
    failing_checks.clear()
    rotated = keys()
    with bench.running() as running:
        running.job("rotate", "cluster check").entry.since = hours_ago(30 * 24)
        running.record.write()
    for _ in range(2):
        assert "b2ct give-up" in bench.b2ct("rotate", "cluster", code=2).stderr
    assert keys() == rotated
    bench.b2ct("give-up", "rotate", "cluster", "check")
    assert bench.b2ct("rotate", "cluster").stdout.endswith("Done.\n")
    assert keys().isdisjoint(rotated)


@pytest.mark.parametrize(("hours", "is_rerun"), [(11, True), (13, False), (-13, False)])
@pytest.mark.parametrize("name", ["rotate:batch", "restore:", "node remove:node2"])
def test_only_a_prompt_rerun_succeeds_without_the_work(name, hours, is_rerun):
    running = Mock()
    record = Record(Mock())
    running.site.nodes = ["node1"]
    running.record = record
    record.write = Mock()
    record.write_step = Mock()
    running.check = lambda *_: []
    job = Job(record, *name.split(":"))
    job.at("the work")
    job.end(final_check(running, job, "Check", ["node1"]).job, "Check")
    (entry,) = record.entries.values()
    entry.since = hours_ago(hours)

    work = pending_final_check(running, job)
    assert work.good == is_rerun
    if is_rerun:
        assert entry.finishing_command("site").startswith(f"b2ct {job.command} site")
        work.perform()
        assert work.as_text().endswith("The check passes. Nothing else was done in this run.\n")
    else:
        assert entry.finishing_command("site") == f"b2ct give-up site {entry.name}"
        assert entry.name in work.remedy


@pytest.mark.slow
@pytest.mark.parametrize("way", ["give-up", "installed again"])
def test_the_work_can_be_done_anew_although_its_check_fails(bench, keys, failing_checks, way):
    failing_checks.add("node2")
    bench.b2ct("rotate", "cluster", code=1)
    if way == "give-up":
        bench.b2ct("give-up", "rotate", "cluster", "check")
    else:
        (bench.nodes / "node2" / FILE.lstrip("/")).unlink()
    assert "Give node1" in bench.b2ct("rotate", "cluster", "--dry-run").stdout


@pytest.mark.slow
def test_give_up_is_offered_only_where_it_would_run(bench, keys):
    with bench.running() as running:
        for what, is_offered in (("cluster", False), ("oneadmin", True), ("serveradmin", False)):
            running.job("rotate", what).at("a step")
            assert ("give-up" in bench.b2ct("update", code=2).output) == is_offered
            bench.b2ct("give-up", "--dry-run", code=0 if is_offered else 1)
            running.job("rotate", what).end()


UPDATE_BREAKS_THE_FAN = '''\
GROUPS = ("hypervisor",)

def test_fan(host):
    """The fan turns"""
    assert not host.file("/run/fan").exists, "it stands"
    assert not host.file("/var/lib/dpkg/status").exists, "the update has stopped it"
'''


def test_an_ignored_check_stops_an_update_that_breaks_it_on_another_node(
    bench, monkeypatch, tmp_path
):
    monkeypatch.setattr(engine, "BUILTIN_CHECKS", tmp_path / "none")
    bench.write(bench.folder / "checks/test_own.py", UPDATE_BREAKS_THE_FAN)
    bench.put("node1", "run/fan")
    for name in HYPERVISORS:
        bench.put(name, "pending", "openssl\n")
    options = "--ignore-check", "own.test_fan", "--timeout", "1s"
    for _run in range(2):
        output = bench.b2ct("update", *options, code=1).stdout
        assert bench.log() == ["node1 updates", "node1 restarts", "node2 updates", "node2 restarts"]
        assert "node2: The fan turns: the update has stopped it" in output
        assert "covers only failures from before" in output
