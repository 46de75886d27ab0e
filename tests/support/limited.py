"""Run b2ct on input that is too large, with limits that end it if it does not refuse."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

#: The processor time only ends a run that would take hours.
LIMITS = ("prlimit", "--data=300000000", "--cpu=30")


def refusal_in_300_mb(folder: Path, *words: str, code: str = "") -> str:
    """Return the error of a command, or of Python code that stands for one."""
    program = (
        "from b2ct import cli\n"
        f"try: {code or 'cli.main()'}\n"
        "except cli.B2ctError as error: cli.exit_with_error(error)"
    )
    argv = [*LIMITS, sys.executable, "-c", program, *words]
    done = subprocess.run(argv, cwd=folder, capture_output=True, text=True, check=False)
    assert done.returncode == 2 and "Traceback" not in done.stderr, done.stderr[-2000:]
    return done.stderr
