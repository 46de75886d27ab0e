"""The action plugin ``b2ct.cloud.package``: query dpkg or rpm before starting apt or dnf."""

from __future__ import annotations

import re
from typing import Any

from ansible.plugins.action import package

#: Commands that succeed only if all packages are installed, by package manager.
_QUERIES = {
    "apt": "s=$(dpkg-query -Wf '${{Status}}\\n' {}) && ! echo \"$s\" | grep -qv 'ok installed$'",
    "dnf": "rpm --quiet -q {}",
}
#: After a power cut or fencing during an installation, apt refuses to work until this has run.
_FINISH_DPKG = (
    '[ -z "$(ls /var/lib/dpkg/updates)" ] || DEBIAN_FRONTEND=noninteractive'
    " dpkg --configure --pending --force-confdef --force-confold"
)


class ActionModule(package.ActionModule):
    """Run ``ansible.builtin.package``, unless all packages are installed already."""

    def run(self, tmp: Any = None, task_vars: Any = None) -> dict[str, Any]:  # noqa: ANN401 - Ansible has no types
        """Return "unchanged" if all packages are installed; else run the package module.

        Asking dpkg or rpm is quicker than starting apt or dnf, but works only for plain package
        names. Before apt runs, an interrupted dpkg run is finished, or apt would refuse to work.
        """
        _, options = self.validate_argument_spec(
            {
                "name": {"type": "list", "elements": "str", "required": True},
                "state": {"choices": ["present"]},
                "nobest": {"type": "bool"},
            }
        )
        names = options["name"]
        query = _QUERIES.get(task_vars["ansible_facts"].get("pkg_mgr"))
        if query and names and all(re.fullmatch(r"\w[\w.+-]*", name) for name in names):
            query_result = self._low_level_execute_command(query.format(" ".join(names)))
            if query_result["rc"] == 0:
                return {"changed": False}
        if task_vars["ansible_facts"].get("pkg_mgr") != "dnf":
            self._task.args.pop("nobest", None)
        if query == _QUERIES["apt"] and not self._task.check_mode:
            self._low_level_execute_command(_FINISH_DPKG)
        result: dict[str, Any] = super().run(tmp, task_vars)
        return result
