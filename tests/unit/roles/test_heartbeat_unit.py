"""Heartbeat's resource for a systemd unit whose start fails."""

from __future__ import annotations

import subprocess

import pytest

from b2ct.render.role import role_file

SYSTEMCTL = """#!/bin/sh
case $1 in
    show) echo loaded ;;
    is-active) echo {state} ;;
    start) echo >>starts; [ "$(wc -l <starts)" -gt {failures} ] ;;
esac
"""


@pytest.mark.parametrize(
    ("failures", "state", "starts", "code"),
    [(0, "active", 1, 0), (2, "activating", 3, 0), (9, "activating", 3, 1), (1, "failed", 1, 1)],
)
def test_it_waits_while_systemd_tries_again(tmp_path, failures, state, starts, code) -> None:
    (tmp_path / "systemctl").write_text(SYSTEMCTL.format(failures=failures, state=state))
    (tmp_path / "systemctl").chmod(0o755)
    script = role_file("pair_heartbeat", "etc/ha.d/resource.d/b2ct-unit", {})
    argv = ["sh", "-c", script, "b2ct-unit", "opennebula.service", "start"]
    done = subprocess.run(argv, cwd=tmp_path, env={"PATH": f"{tmp_path}:/usr/bin"}, check=False)
    assert (len((tmp_path / "starts").read_text()), done.returncode) == (starts, code)
