"""The callback plugin ``b2ct.cloud.catch_up``: repeats the reloads of an interrupted run."""

# Ansible expects the imports below the documentation.
# ruff: noqa: E402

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
    """Sets the keyword just before a task is handed to the worker of a host."""

    CALLBACK_VERSION = 2.0
    CALLBACK_TYPE = "aggregate"
    CALLBACK_NAME = "b2ct.cloud.catch_up"
    CALLBACK_NEEDS_ENABLED = True

    def __init__(self, display: Any = None, options: Any = None) -> None:  # noqa: ANN401
        super().__init__(display=display, options=options)
        record = os.environ.get("B2CT_CATCH_UP")
        self.disabled = not record
        self._unfinished = json.loads(Path(record).read_bytes()) if record else {}
        #: The task that was marked last, and its own condition.
        self._marked: tuple[Any, Any] | None = None

    def v2_runner_on_start(self, host: Any, task: Any) -> None:  # noqa: ANN401
        """Mark the task for this host only: all hosts share the object."""
        from b2ct.deploy.catch_up import counts_as_changed

        if self._marked:
            previous_task, condition = self._marked
            previous_task.changed_when = condition
            self._marked = None
        if counts_as_changed(self._unfinished, host.get_name(), task):
            self._marked = (task, task.changed_when)
            task.changed_when = [True]
