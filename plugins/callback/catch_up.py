"""The callback plugin ``b2ct.cloud.catch_up``: repeats the reloads of an interrupted run."""

from __future__ import annotations

DOCUMENTATION = r"""
name: catch_up
type: aggregate
short_description: Repeats the reloads that an interrupted deployment has left out
description:
  - Internal to C(b2ct deploy), which uses it with releases of ansible-core that it does not know.
  - Sets C(changed_when) on each task that may have changed something in the interrupted run.
  - Does nothing unless the environment variable C(B2CT_CATCH_UP) names the record of that run.
author:
  - The b2ct maintainers
requirements:
  - enabled in the configuration, with C(callbacks_enabled)
"""

import json
import os
from pathlib import Path
from typing import Any

from ansible.plugins.callback import CallbackBase


class CallbackModule(CallbackBase):
    """Force ``changed_when`` on tasks whose handlers an interrupted run may have missed."""

    CALLBACK_VERSION = 2.0
    CALLBACK_TYPE = "aggregate"
    CALLBACK_NAME = "b2ct.cloud.catch_up"
    CALLBACK_NEEDS_ENABLED = True

    def __init__(self, display: Any = None, options: Any = None) -> None:  # noqa: ANN401
        super().__init__(display=display, options=options)
        record_path = os.environ.get("B2CT_CATCH_UP")
        self.disabled = not record_path
        self._unfinished = json.loads(Path(record_path).read_bytes()) if record_path else {}
        #: The task that was last forced to count as changed, and its original ``changed_when``.
        self._marked: tuple[Any, Any] | None = None

    def v2_runner_on_start(self, host: Any, task: Any) -> None:  # noqa: ANN401
        """Make a task count as changed if an interrupted run may have missed its handlers.

        This sets ``changed_when`` just before this host's worker gets the task. All hosts share the
        task object, so the previous override is undone first.
        """
        from b2ct.plugin_api import counts_as_changed

        if self._marked:
            previous_task, condition = self._marked
            previous_task.changed_when = condition
            self._marked = None
        if counts_as_changed(self._unfinished, host.get_name(), task):
            self._marked = (task, task.changed_when)
            task.changed_when = [True]
