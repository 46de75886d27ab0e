"""A testinfra backend that runs commands as root, over ssh with Ansible's settings.

testinfra's own ``ansible`` backend expands no templates in variables, and has no sudo password.
This one uses the settings that Ansible itself would use (see ``remote.ssh_settings``), runs ssh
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

from b2ct.remote.sudo import sudo, sudo_reader, sudo_refusal
from b2ct.shared.node import packing
from b2ct.shared.node.ssh_errors import LoginFailure, explain
from b2ct.system.workstation import socket_parent_dir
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
    #: Ansible is configured with another ssh executable, so it may reach the host when b2ct cannot.
    other_ssh: bool = False

    @property
    def manual_ssh_command(self) -> str:
        """The ssh command with which the admin can test the login."""
        port = ["-p", str(self.port)] if self.port else []
        user = f"{self.user}@" if self.user else ""
        return shlex.join(["ssh", *port, user + self.address])


class NotReachableError(Exception):
    """The host does not answer, or refuses the login. A refusal's message ends with a hint."""

    def __init__(self, failure: str) -> None:
        super().__init__(failure)
        self.failure = LoginFailure.of(failure)


class CommandTimeoutError(Exception):
    """A command did not end in time."""


class NodeBackend(BaseBackend):  # type: ignore[misc] # testinfra is untyped
    """The testinfra backend that runs commands as root on one host.

    ``sockets`` is the folder for ssh control sockets. Without it, each command opens its own
    connection.
    """

    NAME = "b2ct"

    def __init__(self, connection: Connection, sockets: Path | None, timeout_s: float) -> None:
        super().__init__(connection.address)
        self._connection = connection
        self._sockets = sockets
        self._timeout_s = timeout_s
        debug.hide([connection.become_password or ""])

    def run(self, command: str, *args: str, feed: str = "", **_: object) -> CommandResult:
        """Run a shell command on the host as root.

        :param feed: the command's stdin. Unlike the command line, it may contain secrets.
        """
        command_line = self.quote(command, *args)
        with debug.timed("ssh", self.hostname, command_line) as call:
            result = self._run(command_line, feed)
            call.outcome = f"exit code {result.rc}"
        return result

    def _run(self, command_line: str, feed: str) -> CommandResult:
        """Run a command in a new process; raise if ssh or sudo fails, or the command times out."""
        # The prefix separates the feed's lines from a password that sudo did not ask for.
        script = f"sed -n 's/^b2ct-feed //p' | {{ {command_line}\n}}" if feed else command_line
        argv, stdin = self.call(_with_call_log(script))
        if feed:
            prefixed_feed = "".join(f"b2ct-feed {feed_line}\n" for feed_line in feed.splitlines())
            stdin = (stdin or b"") + prefixed_feed.encode()
        try:
            process = subprocess.run(
                argv, input=stdin, capture_output=True, timeout=self._timeout_s, check=False
            )
        except subprocess.TimeoutExpired:
            raise self._timeout_error(command_line) from None
        except FileNotFoundError:
            raise NotReachableError(
                LoginFailure(f"{argv[0]} is not installed", "install it")
            ) from None
        stderr = debug.log_oned_calls(self.hostname, process.stderr.decode(errors="replace"))
        if not self._connection.local and process.returncode == _SSH_FAILED:
            raise NotReachableError(explain(stderr, self._connection.manual_ssh_command))
        if refusal := sudo_refusal(stderr):
            raise NotReachableError(refusal)
        return self.result(
            process.returncode,
            command_line.encode(),
            process.stdout.decode(errors="replace"),
            stderr,
        )

    def _timeout_error(self, command_line: str) -> CommandTimeoutError:
        return CommandTimeoutError(f"no answer within {self._timeout_s:.0f} s to: {command_line}")

    def call(self, command: str) -> tuple[list[str], bytes | None]:
        """Return the argv that runs a shell command as root on the host, and the stdin for sudo."""
        return self._build_call(command, sudo)

    def call_reader(self, command: str) -> tuple[list[str], bytes | None]:
        """Return the argv and sudo's stdin as :meth:`call` does, for a command that reads stdin."""
        return self._build_call(command, sudo_reader)

    def _build_call(
        self, command: str, as_root: Callable[[str, str | None], tuple[list[str], str]]
    ) -> tuple[list[str], bytes | None]:
        """Wrap a command in sudo and ssh as the connection needs; return the argv and stdin."""
        argv = ["/bin/sh", "-c", command]
        stdin = ""
        if self._connection.become:
            argv, stdin = as_root(command, self._connection.become_password)
        if not self._connection.local:
            argv = [*self.ssh(), self._connection.address, shlex.join(argv)]
        return argv, stdin.encode() or None

    def ssh(self) -> list[str]:
        """Return ssh and its options, without host and command."""
        connection = self._connection
        # A socket path is limited to 107 characters, and ssh's own name (%C) would take 40 of them.
        socket_name = hashlib.sha256(
            f"{connection.user}@{connection.address}:{connection.port}".encode()
        ).hexdigest()[:12]
        socket = f"{self._sockets}/{socket_name}" if self._sockets else "none"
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
    """Prefix a script so that it logs its oned calls, if debugging is enabled."""
    return f"export B2CT_CALL_LOG=1; {script}" if debug.is_enabled() else script


#: Runs on the host: reads one JSON shell command per line, and replies with exit code, stdout,
#: stderr.
_SESSION_SCRIPT: Final = packing.script("shell_session")
#: How long the login and the start of that program may take.
_SESSION_START_S: Final = 30.0


class LineProgram:
    """A Python program that runs as root on a host, and exchanges lines over stdin and stdout.

    Its stdin ends on :meth:`close`, and also when this process dies. It gets no signals from the
    terminal, so it remains usable after Ctrl-C.
    """

    def __init__(self, backend: NodeBackend, source: str, *arguments: str) -> None:
        command = shlex.join(["python3", "-c", source, *arguments])
        argv, stdin = backend.call_reader(f"exec {command}")
        self._log = partial(debug.log, "ssh", backend.hostname, command)
        self._started_at = time.monotonic()
        self._stderr = tempfile.TemporaryFile()  # noqa: SIM115 - closed in close()
        self._process = subprocess.Popen(
            argv,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=self._stderr,
            start_new_session=True,
        )
        self._buffer = bytearray()
        if stdin:
            self._write(stdin)

    def write(self, line: str) -> None:
        """Send a line to the program; ignore the error if the program has exited."""
        self._write(line.encode() + b"\n")

    def _write(self, data: bytes) -> None:
        assert self._process.stdin is not None
        with contextlib.suppress(BrokenPipeError):
            self._process.stdin.write(data)
            self._process.stdin.flush()

    def read(self, limit_s: float) -> str:
        """Return the program's next line, or an empty string if it has exited.

        :raises TimeoutError: no line comes in time.
        """
        assert self._process.stdout is not None
        deadline = time.monotonic() + limit_s
        chunk = bytes(self._buffer)
        while b"\n" not in chunk:
            remaining_s = max(deadline - time.monotonic(), 0)
            readable, _, _ = select.select([self._process.stdout], [], [], remaining_s)
            if not readable:
                raise TimeoutError
            chunk = os.read(self._process.stdout.fileno(), 1 << 16)
            if not chunk:
                return ""
            self._buffer += chunk
        line, _, self._buffer = self._buffer.partition(b"\n")
        return line.decode(errors="replace") + "\n"

    @property
    def error(self) -> str:
        """The last line that the program or ssh wrote to standard error."""
        self._stderr.seek(0)
        lines = self._stderr.read().decode(errors="replace").strip().splitlines()
        return lines[-1] if lines else ""

    def close(self, timeout_s: float = 0.0) -> None:
        """Close the program's stdin, wait up to ``timeout_s`` for it to exit, then kill it."""
        assert self._process.stdin is not None
        assert self._process.stdout is not None
        with contextlib.suppress(BrokenPipeError):
            self._process.stdin.close()
        with contextlib.suppress(subprocess.TimeoutExpired):
            self._process.wait(timeout_s)
        self._process.kill()
        self._process.wait()
        self._process.stdout.close()
        self._stderr.close()
        self._log(time.monotonic() - self._started_at, "closed")


class SessionBackend(NodeBackend):
    """A backend that runs many commands in one session, so ssh and sudo start only once."""

    def __init__(self, connection: Connection, sockets: Path, timeout_s: float) -> None:
        super().__init__(connection, sockets, timeout_s)
        self._session: LineProgram | None = None

    def _run(self, command_line: str, feed: str) -> CommandResult:
        """Run a command in the session; fall back to a separate ssh call if the session ends."""
        if self._session is None and self._connection.become_password is not None:
            # Test the login first: after a wrong password, sudo would wait for another on the
            # session's stdin.
            super()._run("true", "")
        response = self._run_in_session(command_line)
        if not response:
            # The host is unreachable or lacks Python. A separate call either works or reports why
            # not.
            return super()._run(command_line, feed)
        code, output, errors = json.loads(response)
        return self.result(
            code, command_line.encode(), output, debug.log_oned_calls(self.hostname, errors)
        )

    def _run_in_session(self, command_line: str) -> str:
        """Run a command in the session; return its JSON reply, or "" if the session has ended."""
        limit_s = self._timeout_s
        if self._session is None:
            limit_s += _SESSION_START_S
            self._session = LineProgram(self, _SESSION_SCRIPT)
        self._session.write(json.dumps(_with_call_log(command_line)))
        try:
            return self._session.read(limit_s)
        except TimeoutError:
            self._session.close()
            self._session = None
            raise self._timeout_error(command_line) from None


@contextlib.contextmanager
def socket_folder() -> Iterator[Path]:
    """Yield a temporary folder for ssh control sockets, which need short paths."""
    with tempfile.TemporaryDirectory(
        prefix="b2ct-", dir=socket_parent_dir(), ignore_cleanup_errors=True
    ) as folder:
        yield Path(folder)
