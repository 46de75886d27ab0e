"""Checks of the role ``qdevice``: each member has the arbitrator's vote, over TLS."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

import pytest
from testinfra.host import Host

from b2ct.data import role_program
from b2ct.verify.failure import CheckError
from b2ct.verify.job import Job

GROUPS = ("qdevice",)
UNITS = ("corosync-qdevice", "corosync-qnetd")
OF_OTHERS = ("test_vote",)
OF_HYPERVISORS = ("test_vote",)

_REDEPLOY_HINT = "run the stage storage again"


@pytest.fixture
def is_arbitrator(job: Job, variables: Mapping[str, Any]) -> bool:
    """Return whether this node is the arbitrator."""
    return bool(job.target.name == variables["qdevice_arbitrator"])


def test_starts_at_boot(host: Host, is_arbitrator: bool) -> None:
    """The quorum device starts at boot."""
    if is_arbitrator:
        assert host.service("corosync-qnetd").is_enabled, (
            f"corosync-qnetd is disabled: {_REDEPLOY_HINT}"
        )
    else:
        pacemaker_wants = host.check_output("systemctl show --value --property Wants pacemaker")
        assert "corosync-qdevice.service" in pacemaker_wants, (
            f"Pacemaker does not start it: {_REDEPLOY_HINT}"
        )


def test_arbitrator(host: Host, is_arbitrator: bool) -> None:
    """The arbitrator runs, and serves only clients with a certificate."""
    if not is_arbitrator:
        pytest.skip("this node is a member")
    status = host.run("corosync-qnetd-tool -s")
    assert status.rc == 0, "start it: systemctl start corosync-qnetd"
    is_required = "Required (client certificate required)" in status.stdout
    assert is_required, f"it does not require TLS: {_REDEPLOY_HINT}"


def test_vote(host: Host, variables: Mapping[str, Any], is_arbitrator: bool) -> None:
    """This member has the arbitrator's vote."""
    if is_arbitrator:
        pytest.skip("this node is the arbitrator")
    vote = host.run("sh -c %s member.sh has-vote", role_program("qdevice", "member.sh"))
    if vote.failed:
        arbitrator = variables["qdevice_arbitrator"]
        message = f"no vote from {arbitrator}, so half of the members would have no quorum"
        raise CheckError(f"{message} ({vote.stderr.strip()})", nodes=[arbitrator])
