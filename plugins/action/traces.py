"""The action plugin ``b2ct.cloud.traces``: whether a role's feature has ever been set up."""

from __future__ import annotations

from pathlib import Path
from typing import Any

from ansible.module_utils.common.yaml import yaml_load
from ansible.plugins.action import ActionBase

_NO_TRACE = "b2ct-no-trace"


class ActionModule(ActionBase):
    """Looks for the paths that the role's meta/b2ct.yml lists as its feature's ``traces``."""

    def run(self, tmp: Any = None, task_vars: Any = None) -> dict[str, Any]:  # noqa: ANN401 - Ansible has no types
        """Return ``found``, which is false only if the shell has searched in vain."""
        super().run(tmp, task_vars)
        declaration = yaml_load(Path(task_vars["role_path"], "meta/b2ct.yml").read_bytes())
        # Unquoted, so that the shell expands their wildcards.
        patterns = " ".join(declaration["feature"]["traces"])
        script = f'for path in {patterns}; do test ! -e "$path" || exit; done; echo {_NO_TRACE}'
        output = self._low_level_execute_command(script)["stdout"]
        return {"changed": False, "found": _NO_TRACE not in output.split()}
