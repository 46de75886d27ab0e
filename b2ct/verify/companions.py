"""Assertions shared by the checks of the helper services that run beside oned."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

import pytest
from testinfra.host import Host

from b2ct.opennebula.frontend import is_active
from b2ct.shared.node import rounds
from b2ct.shared.node.causes import Problem
from b2ct.verify.failure import assert_none


def skip_unless_active_frontend(host: Host, variables: Mapping[str, Any]) -> None:
    """Skip the check unless this node is the active front-end."""
    if not variables["opennebula_frontend_address"] or not is_active(host.check_output, variables):
        pytest.skip("this is not the active front-end")


def assert_runs_with_oned(host: Host, variables: Mapping[str, Any], name: str) -> None:
    """Assert that service ``b2ct-<name>`` runs with oned, and only root reads its settings."""
    if not variables["opennebula_frontend_address"]:
        pytest.skip("this is not a front-end")
    unit = host.service(f"b2ct-{name}.service")
    settings = host.file(rounds.SETTINGS_PATH.format(name))
    assert unit.is_enabled, f"b2ct-{name} will not start with oned"
    assert (settings.user, settings.mode) == ("root", 0o600), f"others can read {settings.path}"
    if is_active(host.check_output, variables):
        assert unit.is_running, f"b2ct-{name} does not run"


def assert_drivers_guarded(host: Host) -> None:
    """Assert that oned's storage drivers run their scripts through b2ct's storage_step.

    That wrapper refuses steps that would lose data. It is active if oned's environment names
    the files that the role preloads, of which user_input.rb is the last.
    """
    pid = host.check_output("systemctl show --value --property=MainPID opennebula")
    grep_command = f"grep -qzF /user_input.rb /proc/{int(pid)}/environ"
    # In a container without CAP_SYS_PTRACE, only the owner of a process can read that file.
    loaded = host.run(f"{grep_command} || runuser -u oneadmin -- {grep_command}")
    assert loaded.rc == 0, "oned runs without the guard; run b2ct deploy, which restarts it"


def assert_frontend_round_ok(host: Host, variables: Mapping[str, Any], name: str) -> None:
    """Assert that a helper service's last cycle succeeded; skip unless on the active front-end."""
    skip_unless_active_frontend(host, variables)
    last_round_is_good(host, name)


def last_round_is_good(host: Host, name: str) -> None:
    """Assert that the service ``b2ct-<name>`` on this node had no problems in its last round.

    Such a helper service works in a loop, and writes the result of each round to a state file.
    """
    now, _, state = host.run(f"date +%s; cat {rounds.STATE.format(name)}").stdout.partition("\n")
    problems = rounds.problems_from_state(name, state, float(now))
    assert_none(Problem(f"b2ct-{name}: {problem}", problem.cause) for problem in problems)
