"""The action plugin that confirms a network change over a new connection."""

from __future__ import annotations

import runpy
from types import SimpleNamespace

import pytest
from ansible.errors import AnsibleConnectionFailure

from tests.lab.runs import ROOT


@pytest.mark.parametrize(
    ("failure", "waits_longer"),
    [
        ("Timeout (7s) waiting for privilege escalation prompt:", True),
        ("ssh: connect to host 10.77.0.11 port 22: Connection timed out", False),
    ],
)
def test_timeout_grows_after_a_slow_sudo_but_not_a_failed_connection(
    failure: str, waits_longer: bool
) -> None:
    """The action reconnects to confirm a network change, and its first attempt fails.

    ``timeouts`` records the connection timeout of each attempt.
    """
    action_class = runpy.run_path(str(ROOT / "plugins/action/network_confirm.py"))["ActionModule"]
    options = {"timeout": 5}
    timeouts: list[int] = []

    def fail_first_attempt(*_: str) -> str:
        timeouts.append(options["timeout"])
        if len(timeouts) == 1:
            raise AnsibleConnectionFailure(failure)
        return "confirmed 1"

    fake_action = SimpleNamespace(
        _run_transaction=fail_first_attempt,
        _connection=SimpleNamespace(set_option=options.__setitem__),
    )
    assert "failed" not in action_class._try(fake_action, "1", "confirmed", 600)
    assert (timeouts[1] > timeouts[0]) is waits_longer
