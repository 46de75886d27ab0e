"""Helpers that the metrics collectors share."""

import os
import subprocess
import sys
from pathlib import Path

from ...commands import capture
from ...user_text import printable

CONFIG_FILE = Path(os.environ.get("B2CT_METRICS", "/etc/b2ct/metrics.json"))
TIMEOUT_S = 12  # for one command or request


class MetricsError(Exception):
    """A collector has failed; the message is one line."""


def log_error(message: str) -> None:
    """Write a line to the journal."""
    print(f"b2ct-metrics: {printable(message)}", file=sys.stderr)


def run(*argv: str) -> str:
    """Run a program in the C locale and return its output; raise MetricsError on failure."""
    try:
        result = capture(argv, env={**os.environ, "LC_ALL": "C"}, timeout=TIMEOUT_S)
    except (OSError, subprocess.TimeoutExpired) as error:
        raise MetricsError(f"{argv[0]}: {error}") from None
    if result.returncode:
        errors = result.stderr.strip().splitlines() or [f"exit code {result.returncode}"]
        raise MetricsError(f"{argv[0]}: {errors[-1]}")
    return result.stdout
