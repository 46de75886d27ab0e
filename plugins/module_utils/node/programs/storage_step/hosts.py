"""Run commands on the hosts and on the front-end."""

import shlex
import subprocess
import sys
import tempfile
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import IO

from ...user_text import printable

#: In place of a host's name: the command runs here, without ssh.
FRONT_END = ""
#: A shared connection to a host that has died would hang without a time limit.
_SSH = (
    *("ssh", "-oControlMaster=no", "-oControlPath=none"),
    *("-oBatchMode=yes", "-oConnectTimeout=30", "-oServerAliveInterval=30"),
)


class StepError(Exception):
    """A step must not run, or has failed."""


def function(name: str, *arguments: object) -> "list[object]":
    """Return the command that calls a function of storage_files.sh."""
    script = Path(sys.argv[0]).with_name("storage_files.sh").read_text(encoding="utf-8")
    return ["bash", "-c", script, "storage_files.sh", name, *arguments]


def call(host: str, name: str, *arguments: object) -> str:
    """Call a function of storage_files.sh on a host, and return its output."""
    return run_on(host, *function(name, *arguments))


def run_on(host: str, *command: object, with_agent: bool = False) -> str:
    """Run a command on a host, and return its output.

    :param with_agent: it may log in to other hosts as oneadmin.
    """
    done = _run(_argv(host, command, with_agent=with_agent))
    if done.returncode:
        raise _failure(host, done.returncode, done.stderr)
    return done.stdout.strip()


def succeeds_on(host: str, *command: object) -> bool:
    """Return whether a command exits with 0 rather than 1. An unreachable host is an error."""
    done = _run(_argv(host, command))
    if done.returncode not in (0, 1):
        raise _failure(host, done.returncode, done.stderr)
    return done.returncode == 0


def is_true_on(host: str, *condition: object) -> bool:
    """Evaluate the arguments of ``test`` on a host."""
    return succeeds_on(host, "test", *condition)


def fetch(host: str, sender: "Sequence[object]", receiver: "Sequence[object]") -> None:
    """Pipe the output of a command on a host into one on the front-end. Both must succeed."""
    with tempfile.TemporaryFile() as errors:
        with subprocess.Popen(
            _argv(host, sender), stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=errors
        ) as sending:
            received = _run(_argv(FRONT_END, receiver), sending.stdout)
        errors.seek(0)
        results = (
            (FRONT_END, received.returncode, received.stderr),
            (host, sending.returncode, errors.read().decode("utf-8", "replace")),
        )
    # Either can be the cause of the other's failure.
    reasons = [str(_failure(place, code, text)) for place, code, text in results if code]
    if reasons:
        raise StepError("; ".join(reasons))


@contextmanager
def staging_folder(host: str, destination: Path) -> "Iterator[Path]":
    """Provide a new folder beside a destination. Those of earlier attempts are removed."""
    try:
        yield Path(call(host, "new_staging", destination).rpartition("\n")[2])
    except StepError:
        with suppress(StepError):
            call(host, "clear_staging", destination)
        raise
    call(host, "clear_staging", destination)


def _argv(host: str, command: "Sequence[object]", *, with_agent: bool = False) -> "list[str]":
    words = [str(word) for word in command]
    if host == FRONT_END:
        return words
    agent = "-oForwardAgent=yes" if with_agent else "-oForwardAgent=no"
    line = " ".join(map(shlex.quote, words))
    return [*_SSH, agent, "--", host, f"PATH=$PATH:/usr/sbin:/sbin; {line}"]


def _run(argv: "list[str]", stdin: "IO[bytes] | None" = None) -> "subprocess.CompletedProcess[str]":
    return subprocess.run(
        argv,
        stdin=stdin or subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        encoding="utf-8",
        errors="replace",
        check=False,
    )


def _failure(host: str, code: int, errors: str) -> StepError:
    # The last line of tar says only that it has failed.
    reason = " ".join(errors.strip().splitlines()[-2:]) or f"exit code {code}"
    return StepError(f"{host or 'the front-end'}: {printable(reason, 300)}")
