"""A server of Galera may stop only if the arbitrator really votes."""

from __future__ import annotations

import subprocess
from pathlib import Path

import pytest

MEMBER = Path(__file__).resolve().parents[3] / "roles/mariadb/files/member.sh"


@pytest.mark.parametrize(
    ("pid", "age", "later", "votes"),
    [("7", 500, "", True), ("7", 5, "7", True), ("7", 5, "8", False), ("7", 5, "", False),
     ("", 0, "7", False)],
    ids=["old", "young and stays", "started again", "ended", "not running"],
)  # fmt: skip
def test_only_an_arbitrator_that_stays_votes(tmp_path, pid, age, later, votes) -> None:
    (tmp_path / "pid").write_text(pid)
    stand_ins = (
        f"pgrep() {{ grep . pid; }}; ps() {{ echo '  {age}'; }}; sleep() {{ echo {later} >pid; }}"
    )
    done = subprocess.run(
        ["sh", "-c", f"{stand_ins}; set votes; . {MEMBER}"], cwd=tmp_path, check=False
    )
    assert (done.returncode == 0) is votes
