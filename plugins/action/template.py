"""The action plugin ``b2ct.cloud.template``: Ansible's ``template``, with ``b2ct.cloud.copy``."""

from __future__ import annotations

from types import SimpleNamespace
from typing import Any

from ansible.plugins import loader
from ansible.plugins.action import template


def _load_action(name: str, **arguments: Any) -> Any:  # noqa: ANN401 - Ansible has no types
    """Return an action like Ansible's loader, but with this collection's ``copy``."""
    if name == "ansible.legacy.copy":
        name = "b2ct.cloud.copy"
    return loader.action_loader.get(name, **arguments | {"shared_loader_obj": loader})


class ActionModule(template.ActionModule):
    """Renders a template, and hands the result to ``b2ct.cloud.copy``."""

    # copy creates its temporary folder on the host only if it has something to transfer.
    TRANSFERS_FILES = False

    def run(self, tmp: Any = None, task_vars: Any = None) -> dict[str, Any]:  # noqa: ANN401 - Ansible has no types
        """Run ``template`` with a loader that gives it this collection's ``copy``."""
        self._shared_loader_obj = SimpleNamespace(action_loader=SimpleNamespace(get=_load_action))
        return dict(super().run(tmp, task_vars))
