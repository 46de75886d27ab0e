"""The action plugin ``b2ct.cloud.node_program``: install a node program and its package."""

from __future__ import annotations

import tempfile
from pathlib import Path
from typing import Any

from ansible.errors import AnsibleActionFail
from ansible.plugins.action import ActionBase
from ansible_collections.b2ct.cloud.plugins.module_utils.node import packing
from ansible_collections.b2ct.cloud.plugins.plugin_utils.other_action import run_action

#: Built on import, and so once: Ansible loads an action before it forks for each task and host.
_ARCHIVE = packing.archive(packing.sources())


class ActionModule(ActionBase):
    """Copy the archive of all node programs, and the entry point script of one of them."""

    def run(self, tmp: Any = None, task_vars: Any = None) -> dict[str, Any]:  # noqa: ANN401 - Ansible has no types
        """Copy the archive of all node programs, then the entry point script of program ``name``.

        Return the script's ``copy`` result, which counts as changed if either file has changed.
        """
        super().run(tmp, task_vars)
        _, options = self.validate_argument_spec(
            {
                "name": {"type": "str", "required": True},
                "dest": {"type": "str", "required": True},
                "interpreter": {"type": "str", "default": "/usr/bin/python3"},
                "group": {"type": "str", "default": "root"},
                "mode": {"type": "str", "default": "0755"},
            }
        )
        try:
            script = packing.entry_point(options["name"], options["interpreter"])
        except KeyError:
            raise AnsibleActionFail(f"the package has no program {options['name']!r}") from None
        archive_path = Path(packing.ARCHIVE)
        with tempfile.TemporaryDirectory() as folder:
            archive = Path(folder, archive_path.name)
            entry = Path(folder, "entry")
            archive.write_bytes(_ARCHIVE)
            entry.write_text(script, encoding="utf-8")
            # With a final slash, copy creates the folder.
            archive_arguments = {
                "dest": f"{archive_path.parent}/",
                "directory_mode": "0755",
                "mode": "0644",
            }
            package_result = self._run_copy(
                task_vars, archive, False, group="root", **archive_arguments
            )
            if package_result.get("failed"):
                return package_result
            entry_arguments = {key: options[key] for key in ("dest", "group", "mode")}
            result = self._run_copy(task_vars, entry, self._task.diff, **entry_arguments)
        changed = bool(package_result.get("changed") or result.get("changed"))
        return result | {"changed": changed, "package": packing.ARCHIVE}

    def _run_copy(self, task_vars: Any, file: Path, diff: bool, **arguments: str) -> dict[str, Any]:  # noqa: ANN401 - Ansible has no types
        """Run the ``copy`` action for a local file, with root as the owner."""
        copy_arguments = {"src": str(file), "owner": "root", **arguments}
        check_mode = self._task.check_mode
        return run_action(
            self, "b2ct.cloud.copy", copy_arguments, task_vars, check_mode=check_mode, diff=diff
        )
