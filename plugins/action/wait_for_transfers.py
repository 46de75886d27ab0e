"""The action ``b2ct.cloud.wait_for_transfers``: unlike a module, it can show its progress."""

from __future__ import annotations

from functools import partial
from typing import Any

from ansible.errors import AnsibleActionFail, AnsibleConnectionFailure
from ansible.plugins.action import ActionBase
from ansible.utils.display import Display
from ansible_collections.b2ct.cloud.plugins.module_utils.node.programs.transfers import (
    PROGRESS_MARKER,
    BusyError,
    wait,
)
from ansible_collections.b2ct.cloud.plugins.modules.wait_for_transfers import OPTIONS


def _show_progress(message: str) -> None:
    # Use stderr, because Ansible does not flush its standard output into a pipe.
    Display().display(PROGRESS_MARKER + message, stderr=True)


class ActionModule(ActionBase):
    """Run the module repeatedly until oned has no transfer in progress."""

    def run(self, tmp: Any = None, task_vars: Any = None) -> dict[str, Any]:  # noqa: ANN401
        """Wait for oned's transfers to end; at the timeout, fail and list those still running.

        If the task is delegated to another node that is unreachable, that only gives a warning.
        """
        result: dict[str, Any] = super().run(tmp, task_vars) | {"changed": False}
        options = self.validate_argument_spec(OPTIONS)[1]
        if self._task.check_mode:
            return result
        try:
            wait(
                partial(self._list_transfers, task_vars),
                _show_progress,
                options["timeout"],
                options["ignore"],
            )
        except BusyError as error:
            return result | {"failed": True, "msg": str(error)}
        except AnsibleConnectionFailure:
            delegate = self._task.delegate_to
            if delegate in (None, task_vars["inventory_hostname"]):
                raise
            result["warnings"] = [f"{delegate} is unreachable, so its transfers are unknown"]
        return result

    def _list_transfers(self, task_vars: dict[str, Any]) -> dict[str, str]:
        """Run the module once, and return the transfers in progress."""
        module_result = self._execute_module("b2ct.cloud.wait_for_transfers", task_vars=task_vars)
        if "transfers" not in module_result:
            raise AnsibleActionFail(f"cannot list oned's transfers: {module_result.get('msg')}")
        return dict(module_result["transfers"])
