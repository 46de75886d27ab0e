"""Checks of SBD fencing: every member reads the SBD disks, and has an armed watchdog."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

import pytest
from testinfra.host import Host

from b2ct.clusters import sbd
from b2ct.clusters.cluster import ClusterMembers
from b2ct.verify.job import Job

GROUPS = ("sbd",)
UNITS = ("sbd", "pacemaker")
ROLES = ("cluster",)
#: Passes only after the member is restarted.
LATER = ("test_file_is_in_use",)


@pytest.fixture(scope="module")
def member(job: Job) -> sbd.SbdStatus:
    """Return this cluster member's SBD status, as `b2ct fence status` queries it."""
    name = job.target.name
    with job.open(ClusterMembers, [name]) as members:
        return sbd.query_sbd_status(members, [name])[0]


@pytest.mark.parametrize("name", sbd.CHECKS)
def test_member(member: sbd.SbdStatus, job: Job, name: str) -> None:
    """SBD is healthy on this member"""
    problems = list(sbd.CHECKS[name](job.site, member))
    assert problems == [], "\n".join(problems)


def test_starts_with_the_cluster(host: Host) -> None:
    """SBD starts whenever Corosync does."""
    required_units = host.check_output("systemctl show --value --property Requires corosync")
    assert "sbd.service" in required_units.split(), "enable it: systemctl enable sbd"


def test_pacemaker_waits(host: Host, variables: Mapping[str, Any]) -> None:
    """Pacemaker waits long enough for a poison pill, and does not rely on a watchdog alone."""
    query = "crm_attribute --query --name %s --default 0 --quiet"
    timeout = host.check_output(query, "stonith-timeout").rstrip("s")
    assert int(timeout) > variables["cluster_sbd_msgwait"] * 1.2, f"stonith-timeout is {timeout} s"
    watchdog_timeout = host.check_output(query, "stonith-watchdog-timeout").rstrip("s")
    assert watchdog_timeout == "0", (
        "set it to 0: crm_attribute --name stonith-watchdog-timeout --update 0"
    )


def test_file_is_in_use(host: Host) -> None:
    """SBD was restarted after its last change of configuration."""
    pid = host.check_output("systemctl show --value --property MainPID sbd")
    uptime_s = host.check_output("ps -o etimes= -p %s", pid)
    started_at = int(host.check_output("date +%s")) - int(uptime_s)
    config_file = host.check_output(
        "ls /etc/default/sbd /etc/sysconfig/sbd 2>/dev/null; true"
    ).split()[0]
    modified_at = int(host.check_output("stat --format %%Y %s", config_file))
    assert modified_at <= started_at, f"{config_file} is newer: restart the member at a quiet time"
