"""Checks of the role ``san``: every LUN has all its paths, and every member mounts GFS2."""

from __future__ import annotations

import re
import shlex
from collections.abc import Callable, Mapping
from typing import Any

import pytest
from testinfra.host import Host

from b2ct.clusters import san
from b2ct.clusters.cluster import ClusterMembers
from b2ct.data import role_program
from b2ct.verify.job import Job

GROUPS = ("san",)
UNITS = ("pacemaker", "multipathd", "iscsid")
FILE_SYSTEM = "gfs2"


@pytest.fixture
def shared(variables: Mapping[str, Any]) -> str:
    """Return the mount point of the shared file system; skip the check without one."""
    if variables["san_driver"] != "gfs2":
        pytest.skip("this SAN has no shared file system")
    return str(variables["san_mount"])


@pytest.fixture(scope="module")
def member(job: Job) -> san.MemberStatus:
    """Return this cluster member's SAN status, as `b2ct san status` queries it."""
    name = job.target.name
    with job.open(ClusterMembers, [name]) as members:
        return san.query_san_status(members, [name]).members[0]


@pytest.mark.parametrize("name", san.CHECKS)
def test_member(member: san.MemberStatus, job: Job, name: str) -> None:
    """The disks of the SAN are healthy on this member"""
    problems = list(san.CHECKS[name](job.site, member))
    assert problems == [], "\n".join(problems)


def test_queueing(host: Host, variables: Mapping[str, Any]) -> None:
    """Multipath queues I/O to a LUN without paths only as long as site.yml says."""
    luns = {**variables["san_luns"], **variables["san_named_luns"]}
    if variables["san_transport"] == "attached" and all(lun["paths"] == 1 for lun in luns.values()):
        pytest.skip("this SAN does not use multipath")
    retries = variables["san_multipath"].get("no_path_retry", 12)
    expected = {"queue": "on", "fail": "off"}.get(retries, f"{retries} chk")
    listing = host.check_output("multipathd show maps raw format %s", "%w %Q")
    in_effect = dict(re.findall(r"(?m)^(\S+) +(.*?) *$", listing))
    # A LUN with one path has no map, and another check reports missing paths.
    mismatches = [
        f"{name} has '{in_effect[lun['wwid']]}'"
        for name, lun in luns.items()
        if in_effect.get(lun["wwid"], expected) != expected
    ]
    assert not mismatches, (
        f"multipathd's queueing is not '{expected}': {', '.join(mismatches)}; run the stage"
        " storage, and look for no_path_retry in /etc/multipath/conf.d"
    )


def test_volume(host: Host, variables: Mapping[str, Any], shared: str) -> None:
    """The kernel sees the current size of the shared volume."""
    volume = f"{variables['san_volume_group']}/{variables['san_filesystem']}"
    lvm_size = host.check_output(
        "lvs --noheadings --nosuffix --units b --options lv_size %s", volume
    )
    kernel_size = host.check_output("blockdev --getsize64 /dev/%s", volume)
    assert int(kernel_size) == int(lvm_size), (
        f"{kernel_size} of {lvm_size.strip()} bytes; lvchange --refresh {volume}"
    )


def test_owner(host: Host, variables: Mapping[str, Any], shared: str) -> None:
    """OpenNebula owns the shared folder."""
    folder = host.file(shared)
    owner = str(variables["san_owner"])
    assert owner in {str(folder.uid), folder.user}, f"chown {owner} {shared}"


def test_mount_point(host: Host, shared: str, warn: Callable[[str], None]) -> None:
    """Without the shared file system, OpenNebula cannot write to the member's own disk."""
    script = ["sh", "-c", role_program("san", "mount-point.sh"), "mount-point.sh"]
    command = shlex.join(["unshare", "--mount", *script, "show", shared, FILE_SYSTEM])
    state, _, hidden_files = host.check_output(command).partition("\n")
    if hidden_files:
        warn(
            f"{hidden_files} is on the member's own disk, hidden by the mount"
            " (see docs/guides/repair-the-san.md, Files hidden by the GFS2 mount)"
        )
    assert state == "protected", (
        f"{shared} is open to oneadmin while GFS2 is not mounted: run the stage storage"
    )


def test_journals(host: Host, variables: Mapping[str, Any], shared: str) -> None:
    """The shared file system has a journal for each member."""
    device = f"/dev/{variables['san_volume_group']}/{variables['san_filesystem']}"
    result = host.run("gfs2_edit -p jindex %s", device)
    assert result.rc == 0, result.stderr.strip()
    journal_count = len(set(re.findall(r"\bjournal(\d+)\b", result.stdout)))
    needed = max(len(variables["san_members"]), int(variables["san_journals"]))
    assert journal_count >= needed, (
        f"{journal_count} of {needed}; b2ct deploy SITE --stage storage adds them"
    )
