"""Run commands on the hosts and on the front-end."""

import shlex
import subprocess
import sys
import tempfile
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import IO

from ...commands import capture
from ...user_text import printable

#: Pass this as the host name to run a command locally, without ssh.
FRONT_END = ""
#: No connection sharing: a shared connection to a dead host would hang without a timeout.
_SSH = (
    *("ssh", "-oControlMaster=no", "-oControlPath=none"),
    *("-oBatchMode=yes", "-oConnectTimeout=30", "-oServerAliveInterval=30"),
)


class StepError(Exception):
    """A step must not run, or has failed."""


def helper_command(name: str, *arguments: object) -> "list[object]":
    """Return the command that calls a shell function of storage_files.sh."""
    script = Path(sys.argv[0]).with_name("storage_files.sh").read_text(encoding="utf-8")
    return ["bash", "-c", script, "storage_files.sh", name, *arguments]


def call_helper(host: str, name: str, *arguments: object) -> str:
    """Call a shell function of storage_files.sh on a host, and return its output."""
    return run_on(host, *helper_command(name, *arguments))


def run_on(host: str, *command: object, with_agent: bool = False) -> str:
    """Run a command on a host, and return its output.

    :param with_agent: forward the SSH agent, to log in to other hosts as oneadmin.
    """
    result = _run(_argv_for_host(host, command, with_agent=with_agent))
    if result.returncode:
        raise _command_error(host, result.returncode, result.stderr)
    return result.stdout.strip()


def succeeds_on(host: str, *command: object) -> bool:
    """Return whether a command exits with 0 rather than 1. An unreachable host is an error."""
    result = _run(_argv_for_host(host, command))
    if result.returncode not in (0, 1):
        raise _command_error(host, result.returncode, result.stderr)
    return result.returncode == 0


def is_true_on(host: str, *condition: object) -> bool:
    """Evaluate the arguments of ``test`` on a host."""
    return succeeds_on(host, "test", *condition)


def pipe_from_host(host: str, sender: "Sequence[object]", receiver: "Sequence[object]") -> None:
    """Pipe the output of a command on a host into one on the front-end. Both must succeed."""
    with tempfile.TemporaryFile() as sender_stderr:
        with subprocess.Popen(
            _argv_for_host(host, sender),
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=sender_stderr,
        ) as sender_process:
            receiver_result = _run(_argv_for_host(FRONT_END, receiver), sender_process.stdout)
        sender_stderr.seek(0)
        results = (
            (FRONT_END, receiver_result.returncode, receiver_result.stderr),
            (host, sender_process.returncode, sender_stderr.read().decode("utf-8", "replace")),
        )
    # Report both failures, because either can be the cause of the other.
    reasons = [
        str(_command_error(failed_host, exit_code, stderr))
        for failed_host, exit_code, stderr in results
        if exit_code
    ]
    if reasons:
        raise StepError("; ".join(reasons))


@contextmanager
def staging_folder(host: str, destination: Path) -> "Iterator[Path]":
    """Yield a temporary folder next to ``destination``. Stale staging folders are removed."""
    try:
        yield Path(call_helper(host, "new_staging", destination).rpartition("\n")[2])
    except StepError:
        with suppress(StepError):
            call_helper(host, "clear_staging", destination)
        raise
    call_helper(host, "clear_staging", destination)


def _argv_for_host(
    host: str, command: "Sequence[object]", *, with_agent: bool = False
) -> "list[str]":
    """Return the argv that runs a command on a host: via ssh, except on the front-end."""
    argv = [str(argument) for argument in command]
    if host == FRONT_END:
        return argv
    agent_option = "-oForwardAgent=yes" if with_agent else "-oForwardAgent=no"
    command_line = " ".join(map(shlex.quote, argv))
    return [*_SSH, agent_option, "--", host, f"PATH=$PATH:/usr/sbin:/sbin; {command_line}"]


def _run(argv: "list[str]", stdin: "IO[bytes] | None" = None) -> "subprocess.CompletedProcess[str]":
    return capture(argv, stdin=stdin or subprocess.DEVNULL)


def _command_error(host: str, exit_code: int, stderr: str) -> StepError:
    """Return a StepError that names the host and quotes the end of a command's stderr."""
    # Keep two lines, because tar's last line only says that it has failed.
    reason = " ".join(stderr.strip().splitlines()[-2:]) or f"exit code {exit_code}"
    return StepError(f"{host or 'the front-end'}: {printable(reason, 300)}")
