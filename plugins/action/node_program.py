"""The action plugin ``b2ct.cloud.node_program``: the programs' package, and one entry point."""

from __future__ import annotations

import tempfile
from pathlib import Path
from typing import Any

from ansible.errors import AnsibleActionFail
from ansible.plugins.action import ActionBase
from ansible_collections.b2ct.cloud.plugins.module_utils.node import packing


class ActionModule(ActionBase):
    """Runs ``copy`` for both files."""

    def run(self, tmp: Any = None, task_vars: Any = None) -> dict[str, Any]:  # noqa: ANN401 - Ansible has no types
        """Return the result for the entry point; it counts as changed with the package, too."""
        super().run(tmp, task_vars)
        _, given = self.validate_argument_spec(
            {
                "name": {"type": "str", "required": True},
                "dest": {"type": "str", "required": True},
                "interpreter": {"type": "str", "default": "/usr/bin/python3"},
                "group": {"type": "str", "default": "root"},
                "mode": {"type": "str", "default": "0755"},
            }
        )
        try:
            script = packing.entry_point(given["name"], given["interpreter"])
        except KeyError:
            raise AnsibleActionFail(f"the package has no program {given['name']!r}") from None
        place = Path(packing.ARCHIVE)
        with tempfile.TemporaryDirectory() as folder:
            archive = Path(folder, place.name)
            entry = Path(folder, "entry")
            archive.write_bytes(packing.archive(packing.sources()))
            entry.write_text(script, encoding="utf-8")
            # With a final slash, copy creates the folder.
            common = {"dest": f"{place.parent}/", "directory_mode": "0755", "mode": "0644"}
            package = self._copy(task_vars, archive, False, group="root", **common)
            if package.get("failed"):
                return package
            own = {key: given[key] for key in ("dest", "group", "mode")}
            result = self._copy(task_vars, entry, self._task.diff, **own)
        changed = bool(package.get("changed") or result.get("changed"))
        return result | {"changed": changed, "package": packing.ARCHIVE}

    def _copy(self, task_vars: Any, file: Path, diff: bool, **arguments: str) -> dict[str, Any]:  # noqa: ANN401 - Ansible has no types
        task = self._task.copy()
        task.args = {"src": str(file), "owner": "root", **arguments}
        task.diff = diff
        action = self._shared_loader_obj.action_loader.get(
            "ansible.legacy.copy",
            task=task,
            connection=self._connection,
            play_context=self._play_context,
            loader=self._loader,
            templar=self._templar,
            shared_loader_obj=self._shared_loader_obj,
        )
        result: dict[str, Any] = action.run(task_vars=task_vars)
        return result
