"""The callback plugin ``b2ct.cloud.preload``: load Jinja plugins once, not in every task."""

from __future__ import annotations

DOCUMENTATION = r"""
name: preload
type: aggregate
short_description: Loads Jinja's filters and tests before the first task of a play
description:
  - Ansible forks for each task and host, and each fork would search for the filters and tests,
    and compile Jinja's lexer. That takes longer than many a task.
  - It changes no result. C(b2ct deploy) and C(b2ct plan) enable it.
author:
  - The b2ct maintainers
requirements:
  - enabled in the configuration, with C(callbacks_enabled)
"""

import gc
import os
import sys
from typing import Any

from ansible import template
from ansible.plugins.callback import CallbackBase

#: Uses a filter and a test of both Ansible and Jinja. Using one filter of this collection loads all
#: of its filters.
_WARM_UP_TEMPLATE = (
    "{{ ['a'] | map('basename') | select('match', 'a') | list is defined }}"
    " {{ [] | b2ct.cloud.opennebula_entries([]) }}"
)


class CallbackModule(CallbackBase):
    """Load the Jinja plugins once, in the process from which Ansible forks its workers.

    Otherwise every task would load them again.
    """

    CALLBACK_VERSION = 2.0
    CALLBACK_TYPE = "aggregate"
    CALLBACK_NAME = "b2ct.cloud.preload"
    CALLBACK_NEEDS_ENABLED = True

    def __init__(self) -> None:
        """Keep each worker's garbage collector from copying all memory that it has inherited."""
        super().__init__()
        os.register_at_fork(after_in_child=gc.freeze)

    def v2_playbook_on_play_start(self, play: Any) -> None:  # noqa: ANN401 - Ansible has no types
        """Render a template, so that the workers inherit the loaded Jinja plugins.

        This is repeated for each play, because a role with its own plugins clears Ansible's caches.
        """
        trust = getattr(template, "trust_as_template", str)  # new in ansible-core 2.19
        template.Templar(loader=play.get_loader()).template(trust(_WARM_UP_TEMPLATE))

    def v2_playbook_on_task_start(self, task: Any, is_conditional: bool) -> None:  # noqa: ANN401 - Ansible has no types
        """Let Python cache the answer to a question that Mitogen asks in each worker.

        Finding it visits every subclass, and Mitogen creates one for each task and host.
        """
        if mixins := sys.modules.get("ansible_mitogen.mixins"):
            issubclass(type(None), mixins.ActionModuleMixin)
