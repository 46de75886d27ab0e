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
from ansible_collections.b2ct.cloud.plugins.module_utils.node.ssh_errors import diagnose
from ansible_collections.b2ct.cloud.plugins.module_utils.precheck import (
    find_problems,
    problem,
    too_new,
)

#: With more nodes, each connection is closed at once, as after a wave: it takes 2 MB.
MOST_OPEN = 60
_ROUNDS = 3
_PYTHONS = ("python3", "/usr/bin/python3", "/usr/libexec/platform-python")


class ActionModule(ActionBase):
    """Checks a node, and returns its problems instead of failing."""

    _requires_connection = True

    def run(self, tmp: Any = None, task_vars: Any = None) -> dict[str, Any]:  # noqa: ANN401
        """Return ``problems``, ``secrets`` and, when the node answers, ``clock``."""
        result: dict[str, Any] = super().run(tmp, task_vars)
        result |= {"changed": False, "problems": []}
        self._options = dict(self._task.args)
        secrets = self._options.pop("secrets", None) or ()
        optional = boolean(self._options.pop("optional", False))
        result["secrets"] = list(_unfit(secrets, task_vars or {}))
        try:
            result["problems"] = list(self._problems(result, task_vars or {}))
            if len((task_vars or {}).get("ansible_play_hosts_all", ())) > MOST_OPEN:
                self._connection.reset()
        except AnsibleConnectionFailure as error:
            result["left_out"] = optional
            result["problems"] = [_no_login(str(error), _login_by_hand(task_vars or {}))]
        return result

    def _problems(
        self, result: dict[str, Any], task_vars: dict[str, Any]
    ) -> Iterator[dict[str, str]]:
        self._low_level_execute_command("true", sudoable=False)  # opens the connection
        result["clock"] = self._clock()
        yield from too_new(__version__, self._options)
        python = task_vars.get("ansible_python_interpreter")
        interpreters = [python] if python and not str(python).startswith("auto") else _PYTHONS
        looks = " || ".join(f"command -v {name}" for name in interpreters)
        if self._low_level_execute_command(looks, sudoable=False)["rc"] != 0:
            name = str(python).rpartition("/")[2] if len(interpreters) == 1 else "python3"
            yield problem("it has no Python 3", f"install the package {name}")
            return
        message = self._not_root()
        if message:
            remedy = "give the account sudo without a password, or run with -K"
            if "Incorrect sudo password" in message:
                remedy = "use -K with the account's password; ansible_become_password overrides it"
            yield problem(f"Ansible cannot become root: {message}", remedy)
            return
        seen = self._execute_module(
            module_name="b2ct.cloud.precheck", module_args=self._options, task_vars=task_vars
        )
        if seen.get("unreachable"):
            raise AnsibleConnectionFailure(str(seen.get("msg")))
        if "seen" not in seen:
            why = seen.get("module_stderr") or seen.get("msg") or "no reason is given"
            yield problem(f"it cannot be checked: {_one_line(why)}", "run again with -vvv")
            return
        yield from find_problems(seen["seen"], self._options)

    def _not_root(self) -> str:
        try:
            done = self._low_level_execute_command("id -u", sudoable=True)
        except AnsibleConnectionFailure:
            raise
        except AnsibleError as error:
            return _one_line(error)
        if done["rc"] == 0 and done["stdout"].split()[-1:] == ["0"]:
            return ""
        return _one_line(done["stderr"] or done["stdout"] or f"id -u gave code {done['rc']}")

    def _clock(self) -> list[float]:
        """Return the least and the greatest seconds that the node's clock may be ahead."""
        best = None
        for _ in range(_ROUNDS):
            before = time.time()
            output = self._low_level_execute_command("date +%s.%N", sudoable=False)["stdout"]
            after = time.time()
            theirs = float(output.split()[-1])
            if best is None or after - before < best[1] - best[0]:
                best = (theirs - after, theirs - before)
        assert best is not None
        return list(best)


def _unfit(
    secrets: Sequence[Mapping[str, Any]], task_vars: Mapping[str, Any]
) -> Iterator[dict[str, str]]:
    """Yield the problems of the secrets that the node's roles need, without their values."""
    if not secrets:
        return
    # The inventory that names them comes from the same package.
    from b2ct.inventory.secrets import check_required_secret

    variables = task_vars["hostvars"][task_vars["inventory_hostname"]]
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
            value = _value(variables, variable)
            lines = bool(secret.get("lines"))
            for fault in check_required_secret(name, value, str(vault), keys, lines=lines):
                yield problem(fault.message, fault.hint)


def _value(variables: Mapping[str, Any], name: str) -> Any:  # noqa: ANN401
    """Return a variable, expanded and decrypted; None if it refers to an undefined one."""
    try:
        value = variables.get(name)
    except AnsibleError:
        return None
    # Before Ansible 2.19 a template that cannot be expanded stays as it is.
    unknown = isinstance(value, str) and value.startswith("{{ vault_")
    return None if unknown else _plain(value)


def _plain(value: Any) -> Any:  # noqa: ANN401
    if isinstance(value, Mapping):
        return {str(key): _plain(part) for key, part in value.items()}
    return None if value is None else str(value)


def _login_by_hand(variables: Mapping[str, Any]) -> str:
    port = f"-p {variables['ansible_port']} " if variables.get("ansible_port") else ""
    return f"ssh {port}{variables.get('ansible_host') or variables.get('inventory_hostname')}"


def _no_login(error: str, login: str) -> dict[str, str]:
    reason, remedy = diagnose(error.split("via ssh: ", 1)[-1], login)
    if remedy:
        return problem(f"ssh cannot log in: {_one_line(reason)}", remedy)
    return problem(
        f"it does not answer: {_one_line(error)}",
        f"switch it on, look at its console, and try: {login}",
    )


def _one_line(message: Any) -> str:  # noqa: ANN401
    return " ".join(str(message).split())[:300]
