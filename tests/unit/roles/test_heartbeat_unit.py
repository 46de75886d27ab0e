"""Tests of Heartbeat's resource script for a systemd unit that fails to start."""

from __future__ import annotations

import subprocess

import pytest

from b2ct.render.role import role_file

FAKE_SYSTEMCTL = """#!/bin/sh
case $1 in
    show) echo loaded ;;
    is-active) echo {state} ;;
    start) echo >>starts; [ "$(wc -l <starts)" -gt {failures} ] ;;
esac
"""


@pytest.mark.parametrize(
    ("failing_starts", "state", "expected_starts", "exit_code"),
    [(0, "active", 1, 0), (2, "activating", 3, 0), (9, "activating", 3, 1), (1, "failed", 1, 1)],
)
def test_unit_start_is_tried_up_to_three_times_while_activating(
    tmp_path, failing_starts, state, expected_starts, exit_code
) -> None:
    """The first ``failing_starts`` starts fail, and systemd then reports the unit's ``state``."""
    (tmp_path / "systemctl").write_text(FAKE_SYSTEMCTL.format(failures=failing_starts, state=state))
    (tmp_path / "systemctl").chmod(0o755)
    script = role_file("pair_heartbeat", "etc/ha.d/resource.d/b2ct-unit", {})
    argv = ["sh", "-c", script, "b2ct-unit", "opennebula.service", "start"]
    result = subprocess.run(argv, cwd=tmp_path, env={"PATH": f"{tmp_path}:/usr/bin"}, check=False)
    assert (len((tmp_path / "starts").read_text()), result.returncode) == (
        expected_starts,
        exit_code,
    )
