"""The common part of the actions that edit lines of a file, and ask the shell first."""

from __future__ import annotations

import hashlib
import shlex
from abc import abstractmethod
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, ClassVar

from ansible.module_utils.common.text.converters import to_bytes
from ansible_collections.b2ct.cloud.plugins.plugin_utils.shell_first import (
    ATTRIBUTES,
    ShellFirstAction,
)

#: The modules convert a boolean to text in any other argument.
_SWITCHES = frozenset({"backrefs", "create"})


@dataclass(frozen=True)
class Proof:
    """A shell command about ``$file``, and its output if the file needs no edit."""

    command: str
    output: str


def grep(options: str, pattern: str) -> str:
    """Return the command that searches ``$file``, whatever bytes it has."""
    return f'grep -a {options} -e {shlex.quote(pattern)} "$file"'


def no_match(search: str) -> Proof:
    """Return the proof that a command which ends with grep finds nothing, and has no error."""
    return Proof(f"{{ {search}; }} 2>&1; echo $?", "1\n")


class LineEditor(ShellFirstAction):
    """Runs Ansible's ``module``, unless the shell proves that it would change nothing."""

    module: ClassVar[str]
    #: The arguments that ``_proof`` knows, besides the path and its attributes.
    known_arguments: ClassVar[frozenset[str]]

    @abstractmethod
    def _proof(self, arguments: Mapping[str, Any]) -> Proof | None:
        """Return what shows that the edit is not needed; None if only the module can tell."""

    def run(self, tmp: Any = None, task_vars: Any = None) -> dict[str, Any]:  # noqa: ANN401 - Ansible has no types
        """Return "unchanged" if the lines, owner, group and mode are right; else run the module."""
        super().run(tmp, task_vars)
        arguments = self._task.args
        is_known = arguments.keys() <= self.known_arguments | ATTRIBUTES | {"path"}
        is_plain = all(isinstance(arguments[name], str) for name in arguments.keys() - _SWITCHES)
        # sudo logs the shell's command, and other users of the host can see it.
        if is_known and is_plain and not self._task.no_log and (proof := self._proof(arguments)):
            sha256 = hashlib.sha256(to_bytes(proof.output)).hexdigest()
            if self._is_right_file(arguments.get("path"), proof.command, sha256):
                return {"changed": False}
        return self._run_builtin(self.module, task_vars)
