"""Tests of the check that the arbitrator has a vote before a Galera server may stop."""

from __future__ import annotations

import subprocess
from pathlib import Path

import pytest

MEMBER_SCRIPT = Path(__file__).resolve().parents[3] / "roles/mariadb/files/member.sh"


@pytest.mark.parametrize(
    ("pid", "age_s", "pid_after_sleep", "votes"),
    [("7", 500, "", True), ("7", 5, "7", True), ("7", 5, "8", False), ("7", 5, "", False),
     ("", 0, "7", False)],
    ids=["old", "young and stays", "started again", "ended", "not running"],
)  # fmt: skip
def test_arbitrator_counts_as_voting_only_if_its_process_keeps_running(
    tmp_path, pid, age_s, pid_after_sleep, votes
) -> None:
    """A Galera arbitrator (garbd) that cannot join exits after 30 s, and is restarted.

    So the script waits until the process is 40 s old, then checks that the PID is the same. The
    fake ``sleep`` changes the PID to ``pid_after_sleep``, where "" is no process.
    """
    (tmp_path / "pid").write_text(pid)
    fake_commands = (
        f"pgrep() {{ grep . pid; }}; ps() {{ echo '  {age_s}'; }}; sleep()"
        f" {{ echo {pid_after_sleep} >pid; }}"
    )
    result = subprocess.run(
        ["sh", "-c", f"{fake_commands}; set votes; . {MEMBER_SCRIPT}"], cwd=tmp_path, check=False
    )
    assert (result.returncode == 0) is votes
