"""A testinfra backend that runs commands as root, over ssh with Ansible's settings.

testinfra's own ``ansible`` backend expands no templates in variables, and has no sudo password.
This one uses the settings that Ansible itself would use (see ``b2ct.remote.fleet``), runs ssh
without a local shell, and gives each command a time limit.
"""

from __future__ import annotations

import contextlib
import hashlib
import json
import os
import select
import shlex
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import Any, Final

from testinfra.backend.base import BaseBackend, CommandResult

from b2ct.node import packing
from b2ct.node.ssh_errors import HINT, explain
from b2ct.remote.sudo import sudo, sudo_reader, sudo_refusal
from b2ct.system.workstation import socket_place
from b2ct.text import debug

#: ssh's own exit code for "no connection".
_SSH_FAILED = 255


@dataclass(frozen=True)
class Connection:
    """How to reach a host and become root on it. Passwords are never command arguments."""

    address: str
    local: bool = False
    user: str | None = None
    port: int | None = None
    key: str | None = None
    options: tuple[str, ...] = ()
    become: bool = True
    become_password: str | None = field(default=None, repr=False)
    #: Ansible is set to use another program than ssh, so it may reach the host where b2ct does not.
    other_ssh: bool = False

    @property
    def by_hand(self) -> str:
        """The command with which the admin tries the login."""
        port = ["-p", str(self.port)] if self.port else []
        user = f"{self.user}@" if self.user else ""
        return shlex.join(["ssh", *port, user + self.address])


class NotReachableError(Exception):
    """The host does not answer, or refuses the login. A refusal ends with its remedy."""


class TooSlowError(Exception):
    """A command did not end in time."""


class NodeBackend(BaseBackend):  # type: ignore[misc] # testinfra is untyped
    """The testinfra backend of one host. Without ``sockets``, connections are not shared."""

    NAME = "b2ct"

    def __init__(self, connection: Connection, sockets: Path | None, timeout_s: float) -> None:
        super().__init__(connection.address)
        self._connection = connection
        self._sockets = sockets
        self._timeout_s = timeout_s
        debug.hide([connection.become_password or ""])

    def run(self, command: str, *args: str, feed: str = "", **_: object) -> CommandResult:
        """Run a shell command on the host, as root. It reads ``feed``, which may be a secret."""
        line = self.quote(command, *args)
        with debug.timed("ssh", self.hostname, line) as call:
            result = self._run(line, feed)
            call.outcome = f"exit code {result.rc}"
        return result

    def _run(self, line: str, feed: str) -> CommandResult:
        # The mark tells these lines from a password that sudo has not asked for.
        script = f"sed -n 's/^b2ct-feed //p' | {{ {line}\n}}" if feed else line
        argv, typed = self.call(_with_call_log(script))
        if feed:
            marked = "".join(f"b2ct-feed {one}\n" for one in feed.splitlines())
            typed = (typed or b"") + marked.encode()
        try:
            done = subprocess.run(
                argv, input=typed, capture_output=True, timeout=self._timeout_s, check=False
            )
        except subprocess.TimeoutExpired:
            raise self._too_slow(line) from None
        except FileNotFoundError:
            raise NotReachableError(f"{argv[0]} is not installed{HINT}install it") from None
        errors = debug.log_oned_calls(self.hostname, done.stderr.decode(errors="replace"))
        if not self._connection.local and done.returncode == _SSH_FAILED:
            raise NotReachableError(explain(errors, self._connection.by_hand))
        if refusal := sudo_refusal(errors):
            raise NotReachableError(HINT.join(refusal))
        return self.result(
            done.returncode, line.encode(), done.stdout.decode(errors="replace"), errors
        )

    def _too_slow(self, line: str) -> TooSlowError:
        return TooSlowError(f"no answer within {self._timeout_s:.0f} s to: {line}")

    def call(self, command: str) -> tuple[list[str], bytes | None]:
        """Return the arguments that run a shell command as root, and the input for sudo."""
        return self._call(command, sudo)

    def call_reader(self, command: str) -> tuple[list[str], bytes | None]:
        """Return :meth:`call` for a command that reads its input."""
        return self._call(command, sudo_reader)

    def _call(
        self, command: str, as_root: Callable[[str, str | None], tuple[list[str], str]]
    ) -> tuple[list[str], bytes | None]:
        argv = ["/bin/sh", "-c", command]
        typed = ""
        if self._connection.become:
            argv, typed = as_root(command, self._connection.become_password)
        if not self._connection.local:
            argv = [*self.ssh(), self._connection.address, shlex.join(argv)]
        return argv, typed.encode() or None

    def ssh(self) -> list[str]:
        """Return ssh and its options, without host and command."""
        connection = self._connection
        # A socket's path has at most 107 characters: ssh's own name for it (%C) takes 40 of them.
        name = hashlib.sha256(
            f"{connection.user}@{connection.address}:{connection.port}".encode()
        ).hexdigest()[:12]
        socket = f"{self._sockets}/{name}" if self._sockets else "none"
        argv = ["ssh", "-o", f"ControlPath={socket}", "-o", "BatchMode=yes"]
        if connection.port:
            argv += ["-p", str(connection.port)]
        if connection.user:
            argv += ["-l", connection.user]
        if connection.key:
            argv += ["-i", connection.key, "-o", "IdentitiesOnly=yes"]
        return [*argv, *connection.options]

    def close(self) -> None:
        """End the shared connection, if there is one."""
        if not self._connection.local:
            subprocess.run(
                [*self.ssh(), "-O", "exit", self._connection.address],
                capture_output=True,
                timeout=10,
                check=False,
            )

    def get_variables(self) -> Mapping[str, Any]:
        """Refuse: checks get the variables from the fixture ``variables``."""
        raise NotImplementedError("use the fixture 'variables'")


def _with_call_log(script: str) -> str:
    return f"export B2CT_CALL_LOG=1; {script}" if debug.is_enabled() else script


#: For the host: reads a shell command in JSON a line, and answers with its code, output and errors.
_SESSION: Final = packing.script("shell_session")
#: How long the login and the start of that program may take.
_START_S: Final = 30.0


class LineProgram:
    """A Python program on a host, run as root, to which lines are written, and which writes lines.

    Its input ends when it is closed, and also when this process dies. It gets no signal from the
    terminal, so that it can still be talked to after Ctrl-C.
    """

    def __init__(self, backend: NodeBackend, source: str, *arguments: str) -> None:
        command = shlex.join(["python3", "-c", source, *arguments])
        argv, typed = backend.call_reader(f"exec {command}")
        self._log = partial(debug.log, "ssh", backend.hostname, command)
        self._start = time.monotonic()
        self._errors = tempfile.TemporaryFile()  # noqa: SIM115 - closed in close()
        self._process = subprocess.Popen(
            argv,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=self._errors,
            start_new_session=True,
        )
        self._rest = bytearray()
        if typed:
            self._write(typed)

    def write(self, line: str) -> None:
        """Write a line; a program that has ended does not read it."""
        self._write(line.encode() + b"\n")

    def _write(self, data: bytes) -> None:
        assert self._process.stdin is not None
        with contextlib.suppress(BrokenPipeError):
            self._process.stdin.write(data)
            self._process.stdin.flush()

    def read(self, limit_s: float) -> str:
        """Return the next line; an empty text if the program has ended.

        :raises TimeoutError: no line comes in time.
        """
        assert self._process.stdout is not None
        end = time.monotonic() + limit_s
        part = bytes(self._rest)
        while b"\n" not in part:
            remaining_s = max(end - time.monotonic(), 0)
            readable, _, _ = select.select([self._process.stdout], [], [], remaining_s)
            if not readable:
                raise TimeoutError
            part = os.read(self._process.stdout.fileno(), 1 << 16)
            if not part:
                return ""
            self._rest += part
        line, _, self._rest = self._rest.partition(b"\n")
        return line.decode(errors="replace") + "\n"

    @property
    def error(self) -> str:
        """The last line that the program or ssh wrote to standard error."""
        self._errors.seek(0)
        lines = self._errors.read().decode(errors="replace").strip().splitlines()
        return lines[-1] if lines else ""

    def close(self, patience_s: float = 0.0) -> None:
        """End the input, wait for the program to end by itself, then kill it."""
        assert self._process.stdin is not None
        assert self._process.stdout is not None
        with contextlib.suppress(BrokenPipeError):
            self._process.stdin.close()
        with contextlib.suppress(subprocess.TimeoutExpired):
            self._process.wait(patience_s)
        self._process.kill()
        self._process.wait()
        self._process.stdout.close()
        self._errors.close()
        self._log(time.monotonic() - self._start, "closed")


class SessionBackend(NodeBackend):
    """A backend for many commands, which pays for ssh, the login and sudo only once."""

    def __init__(self, connection: Connection, sockets: Path, timeout_s: float) -> None:
        super().__init__(connection, sockets, timeout_s)
        self._session: LineProgram | None = None

    def _run(self, line: str, feed: str) -> CommandResult:
        if self._session is None and self._connection.become_password is not None:
            # After a wrong password, sudo would wait for another one on the session's input.
            super()._run("true", "")
        answer = self._ask(line)
        if not answer:
            # The host does not answer, or has no Python: a call of its own works, or says why not.
            return super()._run(line, feed)
        code, output, errors = json.loads(answer)
        return self.result(code, line.encode(), output, debug.log_oned_calls(self.hostname, errors))

    def _ask(self, line: str) -> str:
        """Return the session's answer to a command; nothing when the session has ended."""
        limit_s = self._timeout_s
        if self._session is None:
            limit_s += _START_S
            self._session = LineProgram(self, _SESSION)
        self._session.write(json.dumps(_with_call_log(line)))
        try:
            return self._session.read(limit_s)
        except TimeoutError:
            self._session.close()
            self._session = None
            raise self._too_slow(line) from None


@contextlib.contextmanager
def socket_folder() -> Iterator[Path]:
    """Make a folder for the sockets of shared connections, which need short paths."""
    with tempfile.TemporaryDirectory(
        prefix="b2ct-", dir=socket_place(), ignore_cleanup_errors=True
    ) as folder:
        yield Path(folder)
