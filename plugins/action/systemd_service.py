"""The action plugin ``b2ct.cloud.systemd_service``: no module for a unit in the right state."""

from __future__ import annotations

import shlex
from typing import Any

from ansible_collections.b2ct.cloud.plugins.plugin_utils.shell_first import ShellFirstAction

#: For each argument and value, the query of systemctl and the answer that leaves nothing to do.
_SETTLED = {
    ("enabled", True): ("is-enabled", "enabled"),
    ("enabled", False): ("is-enabled", "disabled"),
    ("state", "started"): ("is-active", "active"),
    ("state", "stopped"): ("show --value --property=LoadState,ActiveState", "loaded\ninactive"),
}


class ActionModule(ShellFirstAction):
    """Runs ``systemd_service``, unless the unit is as the task wants it."""

    def run(self, tmp: Any = None, task_vars: Any = None) -> dict[str, Any]:  # noqa: ANN401 - Ansible has no types
        """Return "unchanged" if systemctl confirms each argument; else run the module."""
        super().run(tmp, task_vars)
        wanted = dict(self._task.args)
        name = wanted.pop("name", None)
        if wanted.get("daemon_reload") is False:
            del wanted["daemon_reload"]
        if name and wanted and all(setting in _SETTLED for setting in wanted.items()):
            tests = []
            for setting in wanted.items():
                query, answer = _SETTLED[setting]
                tests.append(f'test "$(systemctl {query} -- {shlex.quote(name)})" = "{answer}"')
            if self._low_level_execute_command(" && ".join(tests))["rc"] == 0:
                return {"changed": False, "name": name}
        return self._run_builtin("systemd_service", task_vars)
