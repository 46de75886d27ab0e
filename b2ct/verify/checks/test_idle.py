"""Checks of the role ``idle``: idle VMs are detected, and their owners can be notified."""

from __future__ import annotations

import json
from collections.abc import Mapping
from typing import Any

import pytest
from testinfra.host import Host

from b2ct.opennebula.frontend import is_active
from b2ct.opennebula.idle import COMMAND, IdleReport

GROUPS = ("idle",)
UNITS = ("b2ct-idle",)
#: These pass only after the timer's next run, or after a user acts.
LATER = ("test_timer_follows_oned", "test_no_machine_is_stuck")
OUTSIDE = ("test_mail_server_accepts_the_sender",)
NOT_NEEDED = ("test_no_machine_is_stuck",)


def test_timer_follows_oned(host: Host, variables: Mapping[str, Any]) -> None:
    """The active front-end looks for idle VMs, and its last run succeeded"""
    assert host.service("b2ct-idle.timer").is_enabled, "b2ct-idle.timer will not start with oned"
    if is_active(host.check_output, variables):
        assert host.service("b2ct-idle.timer").is_running, "b2ct-idle.timer does not run"
        failed = host.run("systemctl is-failed b2ct-idle.service").rc == 0
        assert not failed, "the last run has failed; see: journalctl -u b2ct-idle"


def test_no_machine_is_stuck(host: Host, variables: Mapping[str, Any]) -> None:
    """Idle VMs have an owner with a mail address, and fit on the front-end's disk"""
    if not is_active(host.check_output, variables):
        pytest.skip("this front-end is a standby")
    result = host.run(COMMAND)
    assert result.rc == 0, result.stderr.strip()
    problems = IdleReport(json.loads(result.stdout)).problems
    assert not problems, "\n".join(problems)


def test_mail_server_accepts_the_sender(host: Host, variables: Mapping[str, Any]) -> None:
    """The mail server accepts the credentials and the sender of the mails to owners"""
    if not variables["idle_mail"]:
        pytest.skip("site.yml has no idle.mail")
    result = host.run(f"{COMMAND} --check-mail")
    assert result.rc == 0, f"{variables['idle_mail']['server']}: {result.stderr.strip()}"
