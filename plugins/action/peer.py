"""The action plugin ``b2ct.cloud.peer``: asks another node, which need not answer."""

from __future__ import annotations

import shlex
from typing import Any

from ansible.errors import AnsibleError
from ansible.plugins.action import ActionBase


class ActionModule(ActionBase):
    """Returns whether the node answers, instead of making the asking node unreachable."""

    _requires_connection = True

    def run(self, tmp: Any = None, task_vars: Any = None) -> dict[str, Any]:  # noqa: ANN401
        """Return ``answers`` and ``exists``, and the facts that were asked for."""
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
            test = f"test -e {shlex.quote(path)}" if path else "true"
            code = self._low_level_execute_command(test, sudoable=bool(path))["rc"]
            seen = {}
            if subset:
                seen = self._execute_module(
                    "ansible.legacy.setup", {"gather_subset": subset}, task_vars=task_vars
                )
            if options["close"]:
                self._connection.reset()
        except AnsibleError as error:
            return result | {"msg": " ".join(str(error).split())}
        if seen.get("failed") or seen.get("unreachable"):
            return result | {"msg": str(seen.get("msg"))}
        facts = seen.get("ansible_facts", {})
        return result | {"answers": True, "exists": code == 0, "ansible_facts": facts}
