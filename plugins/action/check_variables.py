"""The action plugin ``b2ct.cloud.check_variables``: lists all wrong variables of a role."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from ansible.errors import AnsibleError
from ansible.plugins.action import ActionBase
from ansible_collections.b2ct.cloud.plugins.module_utils.rules.roles import ROLES, wrong_variables


class ActionModule(ActionBase):
    """Applies the rules of ``b2ct check`` to a role's variables, on the Ansible controller."""

    _requires_connection = False

    def run(self, tmp: Any = None, task_vars: Any = None) -> dict[str, Any]:  # noqa: ANN401 - Ansible has no types
        """Fail with a line for each wrong value."""
        result: dict[str, Any] = super().run(tmp, task_vars)
        _, arguments = self.validate_argument_spec(
            {"role": {"required": True, "choices": list(ROLES)}}
        )
        role = arguments["role"]
        problems = wrong_variables(role, _TaskHost(self._task, self._templar, task_vars))
        result["changed"] = False
        if problems:
            heading = f"The role {role} has wrong variables, and has changed nothing:"
            result |= {"failed": True, "msg": "\n".join([heading, *problems])}
        return result


class _TaskHost:
    """The inventory and the variables as a task sees them."""

    def __init__(self, task: Any, templar: Any, task_vars: Mapping[str, Any]) -> None:  # noqa: ANN401 - Ansible has no types
        self._task = task
        self._templar = templar
        self._task_vars = task_vars
        # hostvars would be slow for all hosts, and lacks the variables of plays and roles.
        self._hosts = task.get_variable_manager()._inventory.hosts
        self.name = str(task_vars["inventory_hostname"])
        self.has_site_file = "b2ct_site" in task_vars
        # With a port, the address may be that of a gateway, which also leads to the BMC.
        self.inventory: Mapping[str, str] = {
            str(name): "" if "ansible_port" in host.vars else str(host.vars.get("ansible_host", ""))
            for name, host in self._hosts.items()
        }

    def variable(self, name: str, host: str = "") -> object:
        """Return a variable of this host or another one, or raise ``LookupError``."""
        variables = self._task_vars
        if host:
            manager = self._task.get_variable_manager()
            variables = manager.get_vars(self._task.get_play(), self._hosts[host], self._task)
        templar = self._templar.copy_with_new_env(available_variables=variables)
        try:
            return _plain(templar.template(variables[name]))
        except AnsibleError:
            # Ansible's message may quote the value, with a password in it.
            raise LookupError(name) from None


def _plain(value: object) -> object:
    """Return a value without Ansible's own types, such as that of an encrypted text."""
    if isinstance(value, Mapping):
        return {str(key): _plain(entry) for key, entry in value.items()}
    if isinstance(value, list | tuple):
        return [_plain(entry) for entry in value]
    return value if value is None or isinstance(value, int | float) else str(value)
