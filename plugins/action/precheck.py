"""The action plugin of ``b2ct.cloud.precheck``: connects, measures the clock, reports problems."""

from __future__ import annotations

import time
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any

from ansible.errors import AnsibleConnectionFailure, AnsibleError
from ansible.module_utils.parsing.convert_bool import boolean
from ansible.plugins.action import ActionBase
from ansible.release import __version__
from ansible_collections.b2ct.cloud.plugins.module_utils import retired
from ansible_collections.b2ct.cloud.plugins.module_utils.node import passwords
from ansible_collections.b2ct.cloud.plugins.module_utils.node.ssh_errors import explain
from ansible_collections.b2ct.cloud.plugins.module_utils.precheck import (
    ansible_version_problems,
    find_problems,
    problem,
)
from ansible_collections.b2ct.cloud.plugins.plugin_utils.b2ct_package import require_b2ct

#: With more nodes, each connection is closed at once, as after a deploy wave: each takes 2 MB.
MAX_OPEN_CONNECTIONS = 60
_CLOCK_SAMPLES = 3
_PYTHONS = ("python3", "/usr/bin/python3", "/usr/libexec/platform-python")
#: The role variables with passwords that b2ct sets, and their minimum lengths.
_PASSWORD_VARIABLES = {
    "opennebula_frontend_password": passwords.MIN_SERVICE_LENGTH,
    "mariadb_password": passwords.MIN_SERVICE_LENGTH,
    "opennebula_objects_user_passwords": passwords.MIN_LENGTH,
}


class ActionModule(ActionBase):
    """Checks a node, and returns its problems instead of failing."""

    _requires_connection = True

    def run(self, tmp: Any = None, task_vars: Any = None) -> dict[str, Any]:  # noqa: ANN401
        """Check the node before a deployment, and return its problems instead of failing.

        The result has the node's ``problems``, those of its ``secrets``, and the bounds of its
        ``clock`` offset if it answers. ``left_out`` is true for an unreachable node that is
        ``optional``.
        """
        result: dict[str, Any] = super().run(tmp, task_vars)
        result |= {"changed": False, "problems": []}
        self._options = dict(self._task.args)
        secrets = self._options.pop("secrets", None) or ()
        optional = boolean(self._options.pop("optional", False))
        result["secrets"] = list(_secret_problems(secrets, task_vars or {}))
        try:
            result["problems"] = list(self._find_node_problems(result, task_vars or {}))
            if len((task_vars or {}).get("ansible_play_hosts_all", ())) > MAX_OPEN_CONNECTIONS:
                self._connection.reset()
        except AnsibleConnectionFailure as error:
            result["left_out"] = optional
            result["problems"] = [_connection_problem(str(error), _ssh_command(task_vars or {}))]
        return result

    def _find_node_problems(
        self, result: dict[str, Any], task_vars: dict[str, Any]
    ) -> Iterator[dict[str, str]]:
        """Yield the node's problems with Python, sudo and the precheck module's findings.

        Also store the clock measurement in ``result``.
        """
        self._low_level_execute_command("true", sudoable=False)  # opens the connection
        result["clock"] = self._measure_clock_offset()
        yield from ansible_version_problems(__version__, self._options)
        for variable in retired.VARIABLES:
            if variable in task_vars:
                yield problem(*retired.refusal(variable))
        python = task_vars.get("ansible_python_interpreter")
        interpreters = [python] if python and not str(python).startswith("auto") else _PYTHONS
        lookup_command = " || ".join(f"command -v {name}" for name in interpreters)
        if self._low_level_execute_command(lookup_command, sudoable=False)["rc"] != 0:
            name = str(python).rpartition("/")[2] if len(interpreters) == 1 else "python3"
            yield problem("it has no Python 3", f"install the package {name}")
            return
        message = self._become_error()
        if message:
            remedy = "give the account sudo without a password, or run with -K"
            if "Incorrect sudo password" in message:
                remedy = "use -K with the account's password; ansible_become_password overrides it"
            yield problem(f"Ansible cannot become root: {message}", remedy)
            return
        module_result = self._execute_module(
            module_name="b2ct.cloud.precheck", module_args=self._options, task_vars=task_vars
        )
        if module_result.get("unreachable"):
            raise AnsibleConnectionFailure(str(module_result.get("msg")))
        if "seen" not in module_result:
            reason = (
                module_result.get("module_stderr")
                or module_result.get("msg")
                or "no reason is given"
            )
            yield problem(f"it cannot be checked: {_one_line(reason)}", "run again with -vvv")
            return
        yield from find_problems(module_result["seen"], self._options)

    def _become_error(self) -> str:
        """Return why Ansible cannot become root on the node, or "" if it can."""
        try:
            result = self._low_level_execute_command("id -u", sudoable=True)
        except AnsibleConnectionFailure:
            raise
        except AnsibleError as error:
            return _one_line(error)
        if result["rc"] == 0 and result["stdout"].split()[-1:] == ["0"]:
            return ""
        return _one_line(result["stderr"] or result["stdout"] or f"id -u gave code {result['rc']}")

    def _measure_clock_offset(self) -> list[float]:
        """Return the lower and upper bound of the seconds by which the node's clock is ahead.

        The node reads its clock at some point during a round trip, so the fastest of several
        samples gives the tightest bounds.
        """
        tightest_bounds = None
        for _ in range(_CLOCK_SAMPLES):
            before = time.time()
            output = self._low_level_execute_command("date +%s.%N", sudoable=False)["stdout"]
            after = time.time()
            node_time = float(output.split()[-1])
            if tightest_bounds is None or after - before < tightest_bounds[1] - tightest_bounds[0]:
                tightest_bounds = (node_time - after, node_time - before)
        assert tightest_bounds is not None
        return list(tightest_bounds)


def _secret_problems(
    secrets: Sequence[Mapping[str, Any]], task_vars: Mapping[str, Any]
) -> Iterator[dict[str, str]]:
    """Yield the problems of the secrets that the node's roles need, without their values.

    If vault.yml exists but no ``vault_*`` variable is loaded, the only problem reported is the
    missing vault password.
    """
    variables = task_vars["hostvars"][task_vars["inventory_hostname"]]
    if not secrets:
        if "b2ct_site" not in variables:
            yield from _weak_password_problems(variables)
        return
    require_b2ct("the check of a site's secrets")
    from b2ct.plugin_api import check_required_secret

    vault = Path(str(task_vars.get("inventory_dir") or ".")) / "vault.yml"
    if vault.is_file() and not any(str(name).startswith("vault_") for name in variables):
        yield problem(
            "it is encrypted, and Ansible has no password for it",
            "give the password, such as with --vault-password-file FILE",
        )
        return
    for secret in secrets:
        name = secret["name"]
        keys = tuple(secret.get("keys") or ())
        for variable in secret.get("variables") or [name]:
            value = _expanded_variable(variables, variable)
            is_multiline = bool(secret.get("lines"))
            for fault in check_required_secret(name, value, str(vault), keys, lines=is_multiline):
                yield problem(fault.message, fault.hint)


def _weak_password_problems(variables: Mapping[str, Any]) -> Iterator[dict[str, str]]:
    """Yield a problem for each weak password of a plain inventory."""
    for variable, min_length in _PASSWORD_VARIABLES.items():
        value = _expanded_variable(variables, variable)
        by_name = {variable: value}
        if isinstance(value, Mapping):
            by_name = {f"{variable}.{user}": password for user, password in value.items()}
        for name, password in by_name.items():
            if not password or "/CN=" in password:
                continue  # unset, or the subject DN of a certificate
            if weakness := passwords.weakness(password, min_length):
                reason, remedy = weakness
                yield problem(f"{name} {reason}", remedy)


def _expanded_variable(variables: Mapping[str, Any], name: str) -> Any:  # noqa: ANN401
    """Return a variable, expanded and decrypted; None if it refers to an undefined one."""
    try:
        value = variables.get(name)
    except AnsibleError:
        return None
    # Before Ansible 2.19 a template that cannot be expanded stays as it is.
    is_unexpanded = isinstance(value, str) and value.startswith("{{ vault_")
    return None if is_unexpanded else _as_plain_strings(value)


def _as_plain_strings(value: Any) -> Any:  # noqa: ANN401
    """Convert a value, or each value of a mapping, to a plain str; None stays None."""
    if isinstance(value, Mapping):
        return {str(key): _as_plain_strings(item) for key, item in value.items()}
    return None if value is None else str(value)


def _ssh_command(variables: Mapping[str, Any]) -> str:
    """Return the ssh command with which an admin can try the login manually."""
    port = f"-p {variables['ansible_port']} " if variables.get("ansible_port") else ""
    return f"ssh {port}{variables.get('ansible_host') or variables.get('inventory_hostname')}"


def _connection_problem(error: str, ssh_command: str) -> dict[str, str]:
    """Return the problem and remedy for an ssh connection error."""
    failure = explain(error.split("via ssh: ", 1)[-1], ssh_command)
    if failure.remedy:
        return problem(f"ssh cannot log in: {_one_line(failure.reason)}", failure.remedy)
    return problem(
        f"it does not answer: {_one_line(error)}",
        f"switch it on, look at its console, and try: {ssh_command}",
    )


def _one_line(message: Any) -> str:  # noqa: ANN401
    """Return a message on one line, cut to 300 characters."""
    return " ".join(str(message).split())[:300]
