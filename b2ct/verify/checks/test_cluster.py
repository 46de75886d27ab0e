"""Checks of the role ``cluster``: the members have quorum and can fence each other."""

from __future__ import annotations

import re
from collections.abc import Mapping
from itertools import product
from typing import Any

import pytest
from testinfra.host import Host

from b2ct.clusters import fencing
from b2ct.clusters.cluster import CRM_MON, ClusterMembers
from b2ct.shared.cluster_state import ClusterState, parse_crm_mon
from b2ct.verify.failure import CheckError
from b2ct.verify.job import Job

GROUPS = ("cluster",)
OF_HYPERVISORS = ("test_quorum", "test_links", "test_lock_managers")
UNITS = ("corosync", "pacemaker")

DLM_STONITH = "/usr/sbin/dlm_stonith"


@pytest.fixture(scope="module")
def state(host: Host) -> ClusterState:
    """Return the cluster state that crm_mon reports on this member."""
    result = host.run(CRM_MON)
    assert result.rc == 0, f"the cluster does not answer: {result.stderr.strip() or result.stdout}"
    return parse_crm_mon(result.stdout)


@pytest.fixture(scope="module")
def fence(job: Job) -> fencing.FenceStatus:
    """Return the status of this member's fencing devices, as in `b2ct fence status`."""
    with job.open(ClusterMembers, job.site.cluster_nodes) as members:
        return fencing.query_fence_status(members, names=[job.target.name])


def test_starts_at_boot(host: Host) -> None:
    """Pacemaker runs, and starts at boot."""
    assert host.service("pacemaker").is_running, "start it: systemctl start pacemaker"
    assert host.service("pacemaker").is_enabled, "enable it: systemctl enable pacemaker"


def test_quorum(variables: Mapping[str, Any], state: ClusterState) -> None:
    """The cluster has quorum, and every member is in it."""
    members = variables["cluster_members"]
    if missing := state.missing({}, members):
        raise CheckError("; ".join(missing), nodes=state.lacking((), members))


def test_links(host: Host, variables: Mapping[str, Any]) -> None:
    """Every link of this member reaches every other member."""
    output = host.check_output("corosync-cfgtool -n")
    broken_links = re.findall(r"LINK: (\d+) .*?-> (\S+?)\)?\s.*?(?:disabled|disconnected)", output)
    assert broken_links == [], "; ".join(
        f"link {link_id} to {peer} is cut" for link_id, peer in broken_links
    )
    connected_count = len(re.findall(r"LINK: \d+ .*\bconnected\b", output))
    members = variables["cluster_members"]
    # Expect one link per address of the other members, assuming ours are as many as the first's.
    address_counts = [len(member["addresses"]) for member in members.values()]
    expected = sum(address_counts) - address_counts[0]
    assert connected_count >= expected, f"{connected_count} of {expected} links are connected"


@pytest.mark.parametrize("name", fencing.CHECKS)
def test_fencing(fence: fencing.FenceStatus, name: str) -> None:
    """The other members can fence this one"""
    problems = list(fencing.CHECKS[name](fence))
    assert problems == [], "\n".join(problems)


def test_lock_managers(host: Host, variables: Mapping[str, Any], state: ClusterState) -> None:
    """The lock managers of shared storage run on this member."""
    if not variables["cluster_locks"]:
        pytest.skip("this cluster shares no file system")
    members = variables["cluster_members"]
    managers = {"dlm": True, "lvmlockd": True}
    if missing := state.missing(managers, members):
        raise CheckError("; ".join(missing), nodes=state.lacking(managers, members))


def test_dlm_learns_of_fencing(host: Host, variables: Mapping[str, Any]) -> None:
    """The lock manager can ask Pacemaker whether a member is fenced."""
    if not variables["cluster_locks"]:
        pytest.skip("this cluster shares no file system")
    consequence = "so GFS2 would hang while a member is dead"
    assert host.file(DLM_STONITH).exists, f"{DLM_STONITH} is missing, {consequence}: reinstall dlm"
    libraries = host.run("grep -aoE %s %s", r"libstonithd\.so\.[0-9]+", DLM_STONITH).stdout.split()
    if not libraries:
        pytest.skip(f"{DLM_STONITH} names no library of Pacemaker")
    for library, function in product(libraries, ("stonith_api_time", "stonith_api_kick")):
        load_result = host.run(
            "python3 -Ic %s", f"import ctypes; ctypes.CDLL({library!r}).{function}"
        )
        assert load_result.rc == 0, (
            f"dlm_stonith cannot load {function} from {library}, {consequence}:"
            " run the stage storage again"
        )


def test_key_is_secret(host: Host) -> None:
    """Only root can read the key of the cluster."""
    key = host.file("/etc/corosync/authkey")
    assert (key.user, key.mode) == ("root", 0o400), "chown root, chmod 0400"
