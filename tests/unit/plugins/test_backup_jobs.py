"""Backup jobs, from site.yml to oned and to the checks."""

from __future__ import annotations

import time
from datetime import datetime

import pytest
from ansible_collections.b2ct.cloud.plugins.module_utils.node.client import Client
from ansible_collections.b2ct.cloud.plugins.modules import opennebula_backup_job

from tests.support.doubles.oned.stage import OnedStage
from tests.support.opennebula.deployed import deploy, verify_failures
from tests.support.opennebula.fixtures import cloud
from tests.support.sites.cloud_sites import check_site, write_site

__all__ = ["cloud"]  # for pytest

STORE = "datastores: {safe: {ds_mad: rsync, attributes: {RSYNC_HOST: a.org, RSYNC_USER: b}}}"
JOB = "backup_jobs: {night: {datastore: safe, machines: [1, 0], keep: 7%s}}"


def test_a_job_runs_when_the_site_says_and_its_failures_are_noted(cloud, tmp_path):
    stage = OnedStage(cloud.oned, "other")
    first = stage.add_vm("other")
    _ = stage.add_vm("other")
    file = write_site(tmp_path, STORE, JOB % ", time: '03:15', days: [Sat, Sun]")
    deploy(cloud, file)
    job = cloud.find_object("backupjob", "night")
    (action,) = job["actions"]
    start = datetime.fromtimestamp(int(action["TIME"]))
    assert (action["DAYS"], f"{start:%H:%M}") == ("0,6", "03:15")
    assert start > datetime.now() and start.weekday() >= 5
    wanted = {"BACKUP_VMS": "1,0", "KEEP_LAST": "7", "DATASTORE_ID": "100"}
    assert wanted.items() <= cloud.attributes("backupjob", "night").items()
    assert deploy(cloud, file) == []
    assert "night" not in str(verify_failures(cloud, file))

    job |= {"ERROR_VMS": [1], "OUTDATED_VMS": [0], "last": int(time.time()) - 2 * 86400}
    said = verify_failures(cloud, file)["warning"]
    assert "could not back up VM 1" in said and "has not reached VM 0" in said

    file = write_site(tmp_path, STORE, JOB % "")
    assert deploy(cloud, file) == ["schedule backup job 'night'"]
    cloud.oned.world.get("vm", first)["state"] = 6
    answer = cloud.run_ok("backup_job", name="night", machines=[1, 0])
    assert not answer["changed"] and "leaves out VM 0" in answer["warnings"][0]


def test_schedules_that_somebody_else_has_added_stay(cloud):
    client = Client(cloud.oned.endpoint, str(cloud.auth_file))
    number = cloud.run_ok("backup_job", name="night")["id"]
    client.call("one.backupjob.schedadd", number, "SCHED_ACTION=[TIME=2000000000]")
    cloud.run_ok("backup_job", name="night", time="01:00")
    client.call("one.backupjob.schedadd", number, "SCHED_ACTION=[TIME=2000000000,REPEAT=0,DAYS=6]")
    assert not cloud.run_ok("backup_job", name="night", time="01:00")["changed"]
    for day in ("Mon", "Tue"):
        cloud.run_ok("backup_job", name="night", time="01:00", days=[day])
    assert [one["DAYS"] for one in cloud.find_object("backupjob", "night")["actions"]] == [
        "",
        "2",
        "6",
    ]


def test_a_job_can_be_made_on_the_eve_of_summer_time(cloud, monkeypatch, request):
    class Eve(datetime):
        @classmethod
        def now(cls):
            return cls(2037, 3, 28, 12)

    monkeypatch.setattr(opennebula_backup_job, "datetime", Eve)
    monkeypatch.setenv("TZ", "CET-1CEST,M3.5.0,M10.5.0/3")
    request.addfinalizer(lambda: (monkeypatch.undo(), time.tzset()))
    time.tzset()
    changed = [cloud.run_ok("backup_job", name="a", time="02:30")["changed"] for _ in range(2)]
    assert changed == [True, False]


@pytest.mark.parametrize(
    ("jobs", "words"),
    [
        ("{a: {datastore: default}}", "unknown datastore for backups 'default'"),
        ("{a: {datastore: safe, machines: [4]}, b: {datastore: safe, machines: [4]}}", "in 'a'"),
    ],
)
def test_what_oned_would_refuse_or_fail_at_night_is_refused(tmp_path, jobs, words):
    (problem,), _ = check_site(write_site(tmp_path, STORE, f"backup_jobs: {jobs}"))
    assert words in problem
