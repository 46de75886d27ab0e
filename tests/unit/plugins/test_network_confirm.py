"""The action that confirms a change of the network over a new connection."""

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
def test_only_a_host_that_is_reached_gets_more_time(failure: str, waits_longer: bool) -> None:
    action = runpy.run_path(str(ROOT / "plugins/action/network_confirm.py"))["ActionModule"]
    options = {"timeout": 5}
    limits: list[int] = []

    def ask(*_: str) -> str:
        limits.append(options["timeout"])
        if len(limits) == 1:
            raise AnsibleConnectionFailure(failure)
        return "confirmed 1"

    host = SimpleNamespace(_ask=ask, _connection=SimpleNamespace(set_option=options.__setitem__))
    assert "failed" not in action._try(host, "1", "confirmed", 600)
    assert (limits[1] > limits[0]) is waits_longer
