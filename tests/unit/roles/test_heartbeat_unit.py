"""Tests of the units of the roles for an HA pair."""

from __future__ import annotations

import subprocess

import pytest
import yaml

from b2ct.deploy.catch_up import FILE_WRITING_MODULES
from b2ct.render.role import role_file
from tests.support.clusters.drbd import ROLE

GROUP_RUNS = ROLE.parent / "pair_heartbeat/files/group_runs.sh"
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


@pytest.mark.parametrize(
    ("heartbeat", "address", "roles", "error"),
    [
        ("local", "inet 192.0.2.10/24", "Primary/Secondary", ""),
        ("local", "", "Secondary/Primary", ""),
        ("none", "", "Secondary/Unknown", ""),
        ("transition", "inet 192.0.2.10/24", "Primary/Secondary", "has not settled"),
        ("local", "", "Secondary/Secondary", "run on no node"),
        ("all", "", "Primary/Secondary", "run on no node"),
    ],
)
def test_settled_heartbeat_is_not_taken_for_running_services(
    tmp_path, heartbeat, address, roles, error
):
    for program, output in {"cl_status": heartbeat, "ip": address, "drbdadm": roles}.items():
        (tmp_path / program).write_text(f"#!/bin/sh\necho {output}\n")
        (tmp_path / program).chmod(0o755)
    argv = ["/bin/bash", GROUP_RUNS, "192.0.2.10", "database"]
    result = subprocess.run(
        argv, env={"PATH": str(tmp_path)}, capture_output=True, text=True, check=False
    )
    assert result.returncode == bool(error)
    assert error in result.stderr


@pytest.mark.parametrize("role", ["pair_heartbeat", "pair_pacemaker"])
def test_mount_points_stay_out_of_the_receipt(role):
    """MariaDB takes over its mount point later, which would make the next deployment rerun it."""
    tasks = yaml.safe_load((ROLE.parent / role / "tasks/units.yml").read_text())
    (task,) = (task for task in tasks if task["name"] == "Create the missing mount points")
    assert FILE_WRITING_MODULES.isdisjoint(key.rpartition(".")[2] for key in task)
