"""Tests of the check for the arbitrator's vote, which runs the qdevice role's own script."""

import pytest
import testinfra

from b2ct.verify.checks import test_qdevice as checks


@pytest.fixture
def check_vote(tmp_path, monkeypatch):
    """Provide a function that runs the check with this vote count and poll timer state."""

    def check(votes, timer):
        outputs = {
            "corosync-cmapctl": f"quorum.device.votes (u32) = {votes}",
            "corosync-qdevice-tool": f"Poll timer running: {timer}",
        }
        for program, output in outputs.items():
            (tmp_path / program).write_text(f"#!/bin/sh\necho '{output}'\n")
            (tmp_path / program).chmod(0o755)
        monkeypatch.setenv("PATH", str(tmp_path), prepend=":")
        checks.test_vote(testinfra.get_host("local://"), {"qdevice_arbitrator": "third"}, False)

    return check


@pytest.mark.parametrize(
    ("votes", "timer", "advice"), [(0, "Yes (cast vote)", "set to 0"), (1, "No", "port 5403")]
)
def test_check_fails_when_qdevice_has_no_vote_or_does_not_cast_it(check_vote, votes, timer, advice):
    check_vote(1, "Yes (cast vote)")
    with pytest.raises(AssertionError, match=advice):
        check_vote(votes, timer)
