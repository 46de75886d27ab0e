"""Run WireGuard's ``wg`` command."""

import subprocess

from .client import OneError


def wg(*args: str, stdin: str = "") -> str:
    """Run ``wg`` and return its output. It does not retry resolving an endpoint's name."""
    result = subprocess.run(
        ["env", "WG_ENDPOINT_RESOLUTION_RETRIES=0", "wg", *args],
        input=stdin,
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        encoding="utf-8",
        check=False,
    )
    if result.returncode:
        raise OneError(f"wg {' '.join(args[:2])}: {result.stderr.strip()}")
    return result.stdout.strip()
