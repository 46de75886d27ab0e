"""The action ``b2ct.cloud.network_confirm`` (plugins/modules/network_confirm.py documents it)."""

from __future__ import annotations

import shlex
import time
from typing import Any

from ansible.errors import AnsibleConnectionFailure
from ansible.plugins.action import ActionBase

PROGRAM = "/usr/libexec/b2ct/network-transaction"
#: A connection that breaks while the network changes must fail soon.
_SSH_OPTIONS = "-o ControlPath=none -o ServerAliveInterval=3 -o ServerAliveCountMax=2"
_PAUSE_S = 0.25
_CONNECT_TIMEOUT_S = 5
#: Ansible applies the same timeout to sudo. A host that misses it there is reachable, only busy.
_SUDO_TIMEOUT_MESSAGE = "waiting for privilege escalation"
_BUSY_HOST_TIMEOUT_S = 25


class ActionModule(ActionBase):
    """Confirm a network change on a host, retrying each time over a new connection."""

    _VALID_ARGS = frozenset({"id", "expect", "timeout"})
    TRANSFERS_FILES = False

    def run(
        self, tmp: str | None = None, task_vars: dict[str, Any] | None = None
    ) -> dict[str, Any]:
        """Confirm network change ``id`` on the host, or wait until the host has undone it."""
        outcome: dict[str, Any] = super().run(tmp, task_vars)
        _, arguments = self.validate_argument_spec(
            {
                "id": {"type": "str", "required": True},
                "expect": {
                    "type": "str",
                    "choices": ["confirmed", "undone"],
                    "default": "confirmed",
                },
                "timeout": {"type": "int", "required": True},
            }
        )
        self._prefer_new_connections()
        return {**outcome, **self._try(**arguments)}

    def _try(self, id: str, expect: str, timeout: int) -> dict[str, Any]:
        """Poll the host until network change ``id`` is ``confirmed`` or ``undone``, as expected.

        To reach ``confirmed``, this confirms the change once it is applied. Connection errors are
        retried until ``timeout``, because the network is changing. If sudo timed out, the host is
        only busy, and gets more time.
        """
        result: dict[str, Any] = {"changed": False, "attempts": 0, "reached": False}
        deadline = time.monotonic() + timeout
        last_error = "no attempt was made"
        while time.monotonic() < deadline:
            result["attempts"] += 1
            try:
                state = self._run_transaction("state")
                result["reached"] = True
                if state == f"pending {id} applied" and expect == "confirmed":
                    # This connection may predate the change, so confirm over a new one.
                    state = self._run_transaction("confirm", id) or f"confirmed {id}"
            except AnsibleConnectionFailure as failure:
                state = " ".join(str(failure).split())
                if _SUDO_TIMEOUT_MESSAGE in state:
                    self._connection.set_option("timeout", _BUSY_HOST_TIMEOUT_S)
            if state == f"{expect} {id}":
                return result
            last_error = state
            if state in {f"undone {id}", f"confirmed {id}"}:
                break
            time.sleep(_PAUSE_S)
        message = f"the change is not {expect}: {last_error}"
        return {**result, "failed": True, "msg": message, "last_error": last_error}

    def _run_transaction(self, *arguments: str) -> str:
        """Run network-transaction over a new connection; return its last line of output."""
        result = self._low_level_execute_command(shlex.join([PROGRAM, *arguments]), sudoable=True)
        lines = (result["stdout"].strip() or result["stderr"].strip()).splitlines()
        if lines:
            return str(lines[-1])
        return "" if result["rc"] == 0 else f"exit code {result['rc']}"

    def _prefer_new_connections(self) -> None:
        """Turn off ssh connection sharing and shorten the timeouts for this task."""
        if self._connection.transport != "ssh":
            return
        # ssh uses the first value of an option, so these come before those of the site.
        configured = self._connection.get_option("ssh_args") or ""
        self._connection.set_option("ssh_args", f"{_SSH_OPTIONS} {configured}".strip())
        self._connection.set_option("timeout", _CONNECT_TIMEOUT_S)
