"""Run b2ct on oversized input, under resource limits that kill it unless it refuses the input."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

#: The CPU limit only serves to stop a run that would take hours.
LIMITS = ("prlimit", "--data=300000000", "--cpu=30")


def refusal_in_300_mb(folder: Path, *arguments: str, code: str = "") -> str:
    """Run b2ct (or ``code``) limited to 300 MB; assert a clean refusal and return its stderr."""
    program = (
        "from b2ct import cli\n"
        f"try: {code or 'cli.main()'}\n"
        "except cli.B2ctError as error: cli.exit_with_error(error)"
    )
    argv = [*LIMITS, sys.executable, "-c", program, *arguments]
    result = subprocess.run(argv, cwd=folder, capture_output=True, text=True, check=False)
    assert result.returncode == 2 and "Traceback" not in result.stderr, result.stderr[-2000:]
    return result.stderr
