"""The action plugin ``b2ct.cloud.file``: Ansible's ``file``, with no module for a right path."""

from __future__ import annotations

import stat
from typing import Any

from ansible_collections.b2ct.cloud.plugins.plugin_utils.shell_first import (
    ATTRIBUTES,
    ShellFirstAction,
)

#: The file type of each state that the shell can confirm. A link is none of them.
_TYPE_OF_STATE = {"absent": 0, "directory": stat.S_IFDIR, "file": stat.S_IFREG}


class ActionModule(ShellFirstAction):
    """Runs ``file``, unless the path is right already."""

    def run(self, tmp: Any = None, task_vars: Any = None) -> dict[str, Any]:  # noqa: ANN401 - Ansible has no types
        """Return "unchanged" if type, owner, group and mode are right; else run ``file``."""
        super().run(tmp, task_vars)
        arguments = self._task.args
        wanted_type = _TYPE_OF_STATE.get(arguments.get("state"))
        if wanted_type is not None and arguments.keys() <= ATTRIBUTES | {"path", "state"}:
            state = self._path_state(arguments.get("path"))
            if state and stat.S_IFMT(state.mode) == wanted_type and state.has_attributes(arguments):
                return {"changed": False, "path": arguments["path"], "state": arguments["state"]}
        return self._run_builtin("file", task_vars)
