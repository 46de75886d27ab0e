"""Runs the site's check script, so that a broken script never counts as passed."""

import os
import re
import subprocess
import tempfile
from pathlib import Path

from ...user_text import printable

#: How a verdict begins for which the site is to blame, and not the VM's owner.
CANNOT_RUN = "the check cannot run"
#: The outer timeout ends cat, so that no leftover process keeps the output open.
_LIMITED = 'set -o pipefail; timeout --kill-after=5 "$0" "$@" 2>&1 | cat'
_SHELLS = ("sh", "bash", "dash", "ksh", "zsh")
#: Complaints of dash and bash. In a condition or a pipe, the script goes on after them.
_SHELL_ERROR = re.compile(
    "not found|No such file|Permission denied|[Ss]yntax error|[Bb]ad substitution|Illegal number"
    "|(operator|argument|expression|integer) expected|unexpected operator|too many arguments"
)
_TIMED_OUT = (124, 137)
_NOT_STARTED = (126, 127)
_LONGEST_LINE = 4096
_SHOWN = 400


def has_commands(script: str) -> bool:
    """Return whether a script has more than comments, with which every VM would pass."""
    return bool(re.search(r"(?m)^[ \t]*[^#\s]", script))


def _interpreter(script: str) -> "list[str]":
    """Return the command of the #! line, or sh. A shell stops at the first failed command."""
    words = script[2:].partition("\n")[0].split() if script.startswith("#!") else []
    words = [word for word in words if word not in ("-", "--")] or ["sh"]
    return [*words, "-e"] if any(Path(word).name in _SHELLS for word in words) else words


def run_script(script: str, variables: "dict[str, str]", limit_s: float, *wrapper: str) -> str:
    """Return why a script has failed; nothing if it has passed.

    :param wrapper: a command that runs it, such as setpriv.
    """
    if not has_commands(script):
        return f"{CANNOT_RUN}: it has only comments"
    try:
        code, last_line, complaint = _run(script.lstrip(), variables, limit_s, *wrapper)
    except (OSError, ValueError) as error:
        return f"{CANNOT_RUN}: {error}"
    if complaint or code in _NOT_STARTED:
        return f"{CANNOT_RUN}: {complaint or last_line}"
    if code in _TIMED_OUT:
        return "the check has not ended in time"
    return f"the check has failed: {last_line or f'exit code {code}'}" if code else ""


def _run(
    script: str, variables: "dict[str, str]", limit_s: float, *wrapper: str
) -> "tuple[int, str, str]":
    """Return the exit code, the last line of the output, and the shell's first complaint."""
    last_line = complaint = ""
    with tempfile.NamedTemporaryFile(buffering=0) as file:
        file.write(script.encode())
        os.fchmod(file.fileno(), 0o444)
        limited = ["bash", "-c", _LIMITED, str(limit_s), *_interpreter(script), file.name]
        with subprocess.Popen(
            ["timeout", str(limit_s + 10), *wrapper, *limited],
            env={"PATH": os.environ["PATH"], **variables},
            cwd="/",
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
        ) as process:
            while process.stdout:
                line = process.stdout.readline(_LONGEST_LINE).decode("utf-8", "replace")
                if not line:
                    break
                shown = printable(line.strip().replace(file.name, "check"), _SHOWN)
                last_line = shown or last_line
                # A guest cannot forge a complaint, because it does not know the file's name.
                if _SHELL_ERROR.search(line.partition(f"{file.name}: ")[2]):
                    complaint = complaint or shown
    return process.returncode, last_line, complaint
