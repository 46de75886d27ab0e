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

BACKUP_DATASTORE = (
    "datastores: {safe: {ds_mad: rsync, attributes: {RSYNC_HOST: a.org, RSYNC_USER: b}}}"
)
NIGHT_JOB = "backup_jobs: {night: {datastore: safe, machines: [1, 0], keep: 7%s}}"


def test_backup_job_follows_site_yml_and_verify_warns_of_its_failures(cloud, tmp_path):
    """Deploy a weekend job, let it fail for both VMs, and then change its schedule.

    In ``DAYS``, 0 is Sunday. At the end VM 0 is DONE (state 6), which only causes a warning.
    """
    stage = OnedStage(cloud.oned, "other")
    first_vm = stage.add_vm("other")
    _ = stage.add_vm("other")
    file = write_site(tmp_path, BACKUP_DATASTORE, NIGHT_JOB % ", time: '03:15', days: [Sat, Sun]")
    deploy(cloud, file)
    job = cloud.find_object("backupjob", "night")
    (action,) = job["actions"]
    first_run = datetime.fromtimestamp(int(action["TIME"]))
    assert (action["DAYS"], f"{first_run:%H:%M}") == ("0,6", "03:15")
    assert first_run > datetime.now() and first_run.weekday() >= 5
    expected_attributes = {"BACKUP_VMS": "1,0", "KEEP_LAST": "7", "DATASTORE_ID": "100"}
    assert expected_attributes.items() <= cloud.attributes("backupjob", "night").items()
    assert deploy(cloud, file) == []
    assert "night" not in str(verify_failures(cloud, file))

    job |= {"ERROR_VMS": [1], "OUTDATED_VMS": [0], "last": int(time.time()) - 2 * 86400}
    warning = verify_failures(cloud, file)["warning"]
    assert "could not back up VM 1" in warning and "has not reached VM 0" in warning

    file = write_site(tmp_path, BACKUP_DATASTORE, NIGHT_JOB % "")
    assert deploy(cloud, file) == ["schedule backup job 'night'"]
    cloud.oned.world.get("vm", first_vm)["state"] = 6
    result = cloud.run_ok("backup_job", name="night", machines=[1, 0])
    assert not result["changed"] and "leaves out VM 0" in result["warnings"][0]


def test_manually_added_schedules_are_kept(cloud):
    """The module changes only its own schedule, which ends up on Tuesday (2).

    The two manual ones run once (no ``DAYS``) and on Saturday (6).
    """
    client = Client(cloud.oned.endpoint, str(cloud.auth_file))
    job_id = cloud.run_ok("backup_job", name="night")["id"]
    client.call("one.backupjob.schedadd", job_id, "SCHED_ACTION=[TIME=2000000000]")
    cloud.run_ok("backup_job", name="night", time="01:00")
    client.call("one.backupjob.schedadd", job_id, "SCHED_ACTION=[TIME=2000000000,REPEAT=0,DAYS=6]")
    assert not cloud.run_ok("backup_job", name="night", time="01:00")["changed"]
    for day in ("Mon", "Tue"):
        cloud.run_ok("backup_job", name="night", time="01:00", days=[day])
    assert [action["DAYS"] for action in cloud.find_object("backupjob", "night")["actions"]] == [
        "",
        "2",
        "6",
    ]


def test_job_in_the_hour_skipped_by_daylight_saving_is_idempotent(cloud, monkeypatch, request):
    """In Central Europe, 02:30 does not exist on the next day, 29 March 2037."""

    class DayBeforeDst(datetime):
        @classmethod
        def now(cls):
            return cls(2037, 3, 28, 12)

    monkeypatch.setattr(opennebula_backup_job, "datetime", DayBeforeDst)
    monkeypatch.setenv("TZ", "CET-1CEST,M3.5.0,M10.5.0/3")
    request.addfinalizer(lambda: (monkeypatch.undo(), time.tzset()))
    time.tzset()
    changed = [cloud.run_ok("backup_job", name="a", time="02:30")["changed"] for _ in range(2)]
    assert changed == [True, False]


@pytest.mark.parametrize(
    ("jobs", "message"),
    [
        ("{a: {datastore: default}}", "unknown datastore for backups 'default'"),
        ("{a: {datastore: safe, machines: [4]}, b: {datastore: safe, machines: [4]}}", "in 'a'"),
    ],
)
def test_non_backup_datastore_or_vm_in_two_jobs_is_refused(tmp_path, jobs, message):
    (problem,), _ = check_site(write_site(tmp_path, BACKUP_DATASTORE, f"backup_jobs: {jobs}"))
    assert message in problem
