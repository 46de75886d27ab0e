"""The action plugin ``b2ct.cloud.query``: run a program that changes nothing, with no module."""

from __future__ import annotations

import re
import secrets
import shlex
from typing import Any

from ansible.module_utils.common.text.converters import to_bytes
from ansible_collections.b2ct.cloud.plugins.plugin_utils.shell_first import ShellFirstAction

#: All goes to stdout between marks, because logins, sudo and ssh print their own messages.
_SCRIPT = """\
echo {mark}
{{ errors=$(printf %s {stdin} | {environment} env {argv} 2>&1 >&3 3>&-); }} 3>&1
printf '{mark} %s %s{mark}' "$?" "$errors"
"""
_OUTPUT = r"(?s){mark}\n(?P<stdout>.*){mark} (?P<rc>\d+) (?P<stderr>.*){mark}"
#: A program that cannot start, or was killed, has such a code in the shell, but not in the module.
_FIRST_CODE_OF_SHELL = 126


class ActionModule(ShellFirstAction):
    """Like ``command``, but also in check mode, and never "changed"."""

    def run(self, tmp: Any = None, task_vars: Any = None) -> dict[str, Any]:  # noqa: ANN401 - Ansible has no types
        """Return the program's ``rc``, ``stdout`` and ``stderr``; fail unless ``rc`` is 0."""
        super().run(tmp, task_vars)
        _, options = self.validate_argument_spec(
            {
                "argv": {"type": "list", "elements": "str", "required": True},
                "stdin": {"type": "str"},
            }
        )
        result = self._ask_shell(options["argv"], options["stdin"])
        if result is None:
            self._task.check_mode = False
            arguments = options | {"expand_argument_vars": False}
            result = self._run_builtin("command", task_vars, arguments)
        return result | {"changed": False}

    def _ask_shell(self, argv: list[str], stdin: str | None) -> dict[str, Any] | None:
        """Return the program's result, or None if the module must run it."""
        # Mitogen starts a module sooner than a shell, and forbids the question about pipelining.
        has_mitogen = any("mitogen" in base.__module__ for base in type(self).__mro__)
        # The script goes to the shell's input, where no log or process list shows it.
        if has_mitogen or not self._is_pipelining_enabled("new"):
            return None
        mark = secrets.token_hex()
        script = _SCRIPT.format(
            mark=mark,
            stdin=shlex.quote(f"{stdin}\n" if stdin else ""),
            environment=self._compute_environment_string(),
            argv=shlex.join(argv),
        )
        output = self._low_level_execute_command("sh", in_data=to_bytes(script))["stdout"]
        fields = re.search(_OUTPUT.format(mark=mark), output)
        if not fields or int(fields["rc"]) >= _FIRST_CODE_OF_SHELL:
            return None
        result: dict[str, Any] = {"cmd": argv, "rc": int(fields["rc"]), "msg": ""}
        for stream in ("stdout", "stderr"):
            text = fields[stream].rstrip("\r\n")
            result |= {stream: text, f"{stream}_lines": text.splitlines()}
        if result["rc"]:
            result |= {"failed": True, "msg": "non-zero return code"}
        return result
