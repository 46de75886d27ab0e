"""Let an action plugin hand its work to another one."""

from __future__ import annotations

import copy
from collections.abc import Mapping
from typing import Any

from ansible.plugins.action import ActionBase


def run_action(
    caller: ActionBase,
    name: str,
    arguments: Mapping[str, Any],
    task_vars: Any,  # noqa: ANN401 - Ansible has no types
    *,
    check_mode: bool,
    diff: bool,
) -> dict[str, Any]:
    """Run the action ``name`` for the caller's task and host, and return its result."""
    # The task's own copy() would also copy every task of the blocks around it.
    task = copy.copy(caller._task)
    task.args = dict(arguments)
    task.check_mode = check_mode
    task.diff = diff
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
