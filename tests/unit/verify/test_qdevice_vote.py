"""verify runs the role's own script to look for the arbitrator's vote."""

import pytest
import testinfra

from b2ct.verify.checks import test_qdevice as checks


@pytest.fixture
def check_vote(tmp_path, monkeypatch):
    def check(votes, timer):
        answers = {
            "corosync-cmapctl": f"quorum.device.votes (u32) = {votes}",
            "corosync-qdevice-tool": f"Poll timer running: {timer}",
        }
        for program, answer in answers.items():
            (tmp_path / program).write_text(f"#!/bin/sh\necho '{answer}'\n")
            (tmp_path / program).chmod(0o755)
        monkeypatch.setenv("PATH", str(tmp_path), prepend=":")
        checks.test_vote(testinfra.get_host("local://"), {"qdevice_arbitrator": "third"}, False)

    return check


@pytest.mark.parametrize(
    ("votes", "timer", "advice"), [(0, "Yes (cast vote)", "set to 0"), (1, "No", "port 5403")]
)
def test_a_lost_vote_is_found(check_vote, votes, timer, advice):
    check_vote(1, "Yes (cast vote)")
    with pytest.raises(AssertionError, match=advice):
        check_vote(votes, timer)
