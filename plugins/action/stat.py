"""The action plugin ``b2ct.cloud.stat``: whether a path exists, and its mode, with no module."""

from __future__ import annotations

from typing import Any

from ansible_collections.b2ct.cloud.plugins.plugin_utils.shell_first import ShellFirstAction


class ActionModule(ShellFirstAction):
    """Asks the shell about a path, and Ansible's ``stat`` only if the shell cannot tell."""

    def run(self, tmp: Any = None, task_vars: Any = None) -> dict[str, Any]:  # noqa: ANN401 - Ansible has no types
        """Return ``exists``, and the ``mode`` of a path that exists, as ``stat`` does."""
        super().run(tmp, task_vars)
        if self._has_short_name:
            return self._run_builtin("stat", task_vars)
        _, options = self.validate_argument_spec(
            {
                "path": {"type": "str", "required": True},
                "follow": {"type": "bool", "default": False},
            }
        )
        state = self._path_state(options["path"], follow=options["follow"])
        if state is None:
            return self._run_builtin("stat", task_vars)
        if not state.mode:
            return {"changed": False, "stat": {"exists": False}}
        return {"changed": False, "stat": {"exists": True, "mode": f"{state.mode & 0o7777:04o}"}}
