"""The action plugin ``b2ct.cloud.peer``: query another node, which may be unreachable."""

from __future__ import annotations

import shlex
from typing import Any

from ansible.errors import AnsibleError
from ansible.plugins.action import ActionBase


class ActionModule(ActionBase):
    """Report whether a delegate node answers, without marking the task's host unreachable."""

    _requires_connection = True

    def run(self, tmp: Any = None, task_vars: Any = None) -> dict[str, Any]:  # noqa: ANN401
        """Try to reach the delegate node, and report the outcome instead of failing.

        In the result, ``answers`` says whether the node was reached and gave the facts that
        ``gather_subset`` asks for, and ``exists`` whether it has ``path``. ``close`` closes the
        connection afterwards.
        """
        result: dict[str, Any] = super().run(tmp, task_vars)
        _, options = self.validate_argument_spec(
            {
                "path": {"type": "str", "default": ""},
                "gather_subset": {"type": "list", "elements": "str", "default": []},
                "close": {"type": "bool", "default": False},
            }
        )
        result |= {"changed": False, "answers": False, "exists": False}
        path = options["path"]
        subset = options["gather_subset"]
        try:
            test_command = f"test -e {shlex.quote(path)}" if path else "true"
            exit_code = self._low_level_execute_command(test_command, sudoable=bool(path))["rc"]
            setup_result = {}
            if subset:
                setup_result = self._execute_module(
                    "ansible.legacy.setup", {"gather_subset": subset}, task_vars=task_vars
                )
            if options["close"]:
                self._connection.reset()
        except AnsibleError as error:
            return result | {"msg": " ".join(str(error).split())}
        if setup_result.get("failed") or setup_result.get("unreachable"):
            return result | {"msg": str(setup_result.get("msg"))}
        facts = setup_result.get("ansible_facts", {})
        return result | {"answers": True, "exists": exit_code == 0, "ansible_facts": facts}
