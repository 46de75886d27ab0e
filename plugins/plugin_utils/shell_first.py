"""Ask a host's shell whether a task has anything to do, which is ten times as quick as a module.

An answer that is not clearly "nothing" leaves the task to Ansible's own action or module.
"""

from __future__ import annotations

import re
import shlex
import stat
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

from ansible.plugins.action import ActionBase

#: The arguments that ``PathState.has_attributes`` compares.
ATTRIBUTES = frozenset({"owner", "group", "mode"})
#: An absolute path, or one below a user's home. Modules would also expand variables.
_PLAIN_PATH = re.compile(r"(?P<home>~[a-z_][\w.-]*/|(?=/))(?P<rest>[^$\n]*)")
_STATE_SCRIPT = (
    "export LC_ALL=C; file={path};"
    " stat {follow} --format 'b2ct-state %f %u %U %g %G' -- \"$file\" 2>&1"
)
_CHECKSUM_SCRIPT = ' && if test -f "$file"; then {{ {read}; }} | sha256sum; fi'
_STATE_OUTPUT = re.compile(
    r"^b2ct-state (?P<mode>\w+) (?P<uid>\d+) (?P<user>\S+) (?P<gid>\d+) (?P<group>\S+)\r?$"
    r"(?:\n(?P<sha256>[0-9a-f]{64}) )?",
    re.MULTILINE,
)
#: stat has the same exit code for a path that it may not see, or that is on a stale mount.
_ABSENT_OUTPUT = re.compile(r"^stat: cannot stat.*: No such file or directory\r?$", re.MULTILINE)


@dataclass(frozen=True)
class PathState:
    """What is at a path. ``mode`` is ``st_mode``, and 0 if there is nothing."""

    mode: int = 0
    #: The number and the name of its owner, and of its group.
    owner: tuple[str, ...] = ()
    group: tuple[str, ...] = ()
    sha256: str = ""

    def has_attributes(self, arguments: Mapping[str, Any]) -> bool:
        """Return whether owner, group and mode are surely as a task's arguments give them."""
        permissions = self.mode & 0o7777
        spellings = {
            "owner": self.owner,
            "group": self.group,
            "mode": (f"{permissions:04o}", f"0{permissions:o}"),
        }
        return all(arguments[name] in spellings[name] for name in ATTRIBUTES & arguments.keys())


class ShellFirstAction(ActionBase):
    """An action that can inspect a path without a module."""

    @property
    def _has_short_name(self) -> bool:
        """Whether the task says ``stat``, for example, and so expects all of Ansible's results.

        The keyword ``collections: [b2ct.cloud]`` leads such a name to this collection's action.
        """
        return "." not in self._task.action

    def _path_state(
        self, path: object, *, follow: bool = False, read: str = ""
    ) -> PathState | None:
        """Return what is at a path, or None if the shell cannot tell.

        ``read`` is a shell command that prints a part of the regular file ``$file``. Only the
        checksum of that part leaves the host, because the file may hold secrets.
        """
        plain_path = _PLAIN_PATH.fullmatch(path) if isinstance(path, str) else None
        if not plain_path or self._has_short_name:
            return None
        script = _STATE_SCRIPT.format(
            path=plain_path["home"] + shlex.quote(plain_path["rest"]),
            follow="--dereference" if follow else "",
        )
        if read:
            script += _CHECKSUM_SCRIPT.format(read=read)
        output = self._low_level_execute_command(script)["stdout"]
        if _ABSENT_OUTPUT.search(output):
            return PathState()
        fields = _STATE_OUTPUT.search(output)
        if not fields:
            return None
        owner = (fields["uid"], fields["user"])
        group = (fields["gid"], fields["group"])
        return PathState(int(fields["mode"], 16), owner, group, fields["sha256"] or "")

    def _is_right_file(self, path: object, read: str, sha256: str) -> bool:
        """Return whether a file has the task's attributes, and ``read`` prints what it should."""
        state = self._path_state(path, read=read)
        return bool(
            state
            and stat.S_ISREG(state.mode)
            and state.sha256 == sha256
            and state.has_attributes(self._task.args)
        )

    def _run_builtin(
        self,
        module: str,
        task_vars: Any,  # noqa: ANN401 - Ansible has no types
        arguments: dict[str, Any] | None = None,
    ) -> dict[str, Any]:
        """Run one of Ansible's modules, by default with the task's arguments."""
        name = f"ansible.legacy.{module}"
        try:
            return dict(self._execute_module(name, arguments, task_vars=task_vars))
        finally:
            self._remove_tmp_path(self._connection._shell.tmpdir)
