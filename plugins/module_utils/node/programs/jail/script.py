"""Runs the site's check script, so that a broken script never counts as passed."""

import os
import re
import subprocess
import tempfile
from pathlib import Path

from ...user_text import printable

#: The outer timeout ends cat, so that no leftover process keeps the output open.
_TIMEOUT_WRAPPER = 'set -o pipefail; timeout --kill-after=5 "$0" "$@" 2>&1 | cat'
_SHELLS = ("sh", "bash", "dash", "ksh", "zsh")
#: Error messages of dash and bash. In a condition or a pipe, the script continues after them.
_SHELL_ERROR = re.compile(
    "not found|No such file|Permission denied|[Ss]yntax error|[Bb]ad substitution|Illegal number"
    "|(operator|argument|expression|integer) expected|unexpected operator|too many arguments"
)
_TIMEOUT_CODES = (124, 137)
_NOT_STARTED_CODES = (126, 127)
_MAX_LINE_BYTES = 4096
_MAX_SHOWN_CHARS = 400


class CannotRun(str):
    """A failure message for which the site is at fault, and not the VM's owner."""


def has_commands(script: str) -> bool:
    """Return whether a check script has anything but comments and blank lines.

    A script without commands would let every VM pass.
    """
    return bool(re.search(r"(?m)^[ \t]*[^#\s]", script))


def _interpreter(script: str) -> "list[str]":
    """Return the command of the script's #! line, or else sh.

    A shell gets ``-e``, so that it stops at the first failed command.
    """
    argv = script[2:].partition("\n")[0].split() if script.startswith("#!") else []
    argv = [argument for argument in argv if argument not in ("-", "--")] or ["sh"]
    return [*argv, "-e"] if any(Path(argument).name in _SHELLS for argument in argv) else argv


def run_script(script: str, variables: "dict[str, str]", limit_s: float, *wrapper: str) -> str:
    """Run a check script; return why it failed, or ``""`` if it passed.

    :param wrapper: a command prefix, such as setpriv.
    """
    if not has_commands(script):
        return CannotRun("the check cannot run: it has only comments")
    try:
        exit_code, last_line, shell_error = _run(script.lstrip(), variables, limit_s, *wrapper)
    except (OSError, ValueError) as error:
        return CannotRun(f"the check cannot run: {error}")
    if shell_error or exit_code in _NOT_STARTED_CODES:
        return CannotRun(f"the check cannot run: {shell_error or last_line}")
    if exit_code in _TIMEOUT_CODES:
        return "the check has not ended in time"
    return f"the check has failed: {last_line or f'exit code {exit_code}'}" if exit_code else ""


def _run(
    script: str, variables: "dict[str, str]", limit_s: float, *wrapper: str
) -> "tuple[int, str, str]":
    """Run a script; return its exit code, last output line, and first shell error."""
    last_line = shell_error = ""
    with tempfile.NamedTemporaryFile(buffering=0) as file:
        file.write(script.encode())
        os.fchmod(file.fileno(), 0o444)
        timed_argv = [
            "bash",
            "-c",
            _TIMEOUT_WRAPPER,
            str(limit_s),
            *_interpreter(script),
            file.name,
        ]
        with subprocess.Popen(
            ["timeout", str(limit_s + 10), *wrapper, *timed_argv],
            env={"PATH": os.environ["PATH"], **variables},
            cwd="/",
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
        ) as process:
            while process.stdout:
                line = process.stdout.readline(_MAX_LINE_BYTES).decode("utf-8", "replace")
                if not line:
                    break
                shown = printable(line.strip().replace(file.name, "check"), _MAX_SHOWN_CHARS)
                last_line = shown or last_line
                # A guest cannot forge a shell error, because it does not know the file's name.
                if _SHELL_ERROR.search(line.partition(f"{file.name}: ")[2]):
                    shell_error = shell_error or shown
    return process.returncode, last_line, shell_error
