"""The action plugin ``b2ct.cloud.systemd_service``: no module for a unit in the right state."""

from __future__ import annotations

import shlex
from typing import Any

from ansible_collections.b2ct.cloud.plugins.plugin_utils.shell_first import ShellFirstAction

_SHOW_STATES = "show --value --property=LoadState,ActiveState"
_LOADED = ("show --value --property=LoadState", "loaded")
#: For each argument and value, the query of systemctl and the answer that leaves nothing to do.
#: A unit may still run and be enabled when its file is invalid or gone, which fails the module.
_SETTLED = {
    ("enabled", True): ("is-enabled", "enabled"),
    ("enabled", False): ("is-enabled", "disabled"),
    ("masked", False): _LOADED,
    ("state", "started"): (_SHOW_STATES, "loaded\nactive"),
    ("state", "stopped"): (_SHOW_STATES, "loaded\ninactive"),
}


class ActionModule(ShellFirstAction):
    """Runs ``systemd_service``, unless the unit is as the task wants it."""

    def run(self, tmp: Any = None, task_vars: Any = None) -> dict[str, Any]:  # noqa: ANN401 - Ansible has no types
        """Return "unchanged" if systemctl confirms each argument; else run the module."""
        super().run(tmp, task_vars)
        if self._has_short_name:
            return self._run_builtin("systemd_service", task_vars)
        wanted = dict(self._task.args)
        name = wanted.pop("name", None)
        if wanted.get("daemon_reload") is False:
            del wanted["daemon_reload"]
        if name and wanted and all(setting in _SETTLED for setting in wanted.items()):
            queries = [_SETTLED[setting] for setting in wanted.items()]
            if "state" not in wanted:
                queries.append(_LOADED)
            tests = [
                f'test "$(systemctl {query} -- {shlex.quote(name)})" = "{answer}"'
                for query, answer in queries
            ]
            if self._low_level_execute_command(" && ".join(tests))["rc"] == 0:
                return {"changed": False, "name": name}
        return self._run_builtin("systemd_service", task_vars)
