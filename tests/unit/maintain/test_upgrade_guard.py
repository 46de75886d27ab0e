"""The guard that keeps plain playbooks away from a half-upgraded node."""

import json
import subprocess
from unittest.mock import Mock

import pytest

from b2ct.data import role_program
from b2ct.maintain.final_check import final_check
from b2ct.remote.old_marks import HARMLESS
from b2ct.remote.record import Job


@pytest.mark.parametrize(
    ("facts", "exit_code"), [({}, 3), ({HARMLESS: "yes"}, 0), ({HARMLESS: ""}, 0)]
)
def test_a_pending_final_check_does_not_hide_an_unfinished_upgrade(tmp_path, facts, exit_code):
    """The guard refuses playbooks (status 3) unless the upgrade is marked as harmless.

    The record has two entries: a rotation's pending check, and the upgrade. ``facts`` are an
    entry's saved values. The check's entry must not count for the upgrade.
    """
    check = final_check(Mock(), Job(Mock(), "rotate", "batch"), "Check", ["control1"]).job
    entries = [{"facts": dict(check.known)}, {"facts": {"plan": "{}", **facts}}]
    (tmp_path / "upgrade").mkdir()
    (tmp_path / "unfinished.json").write_text(json.dumps({"work": entries}))
    script = role_program("opennebula_repository", "installed.sh")
    command = ["sh", "-c", script.replace("/var/lib/b2ct", str(tmp_path)), "sh", "", "alone"]
    assert subprocess.run(command, check=False).returncode == exit_code
