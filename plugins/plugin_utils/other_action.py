"""Let an action plugin hand its work to another one."""

from __future__ import annotations

import copy
from typing import Any

from ansible.plugins.action import ActionBase


def run_action(caller: ActionBase, name: str, task_vars: Any, **keywords: object) -> dict[str, Any]:  # noqa: ANN401 - Ansible has no types
    """Run the action ``name`` for the caller's task, with other ``args``, ``diff`` and the like."""
    # The task's own copy() would also copy every task of the blocks around it.
    task = copy.copy(caller._task)
    for keyword, value in keywords.items():
        setattr(task, keyword, value)
    action = caller._shared_loader_obj.action_loader.get(
        name,
        task=task,
        connection=caller._connection,
        play_context=caller._play_context,
        loader=caller._loader,
        templar=caller._templar,
        shared_loader_obj=caller._shared_loader_obj,
    )
    return dict(action.run(task_vars=task_vars))
