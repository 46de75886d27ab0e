"""Run WireGuard's ``wg`` command."""

from .client import OneError
from .commands import capture


def wg(*args: str, stdin: str = "") -> str:
    """Run ``wg`` and return its output. It does not retry resolving an endpoint's name."""
    result = capture(["env", "WG_ENDPOINT_RESOLUTION_RETRIES=0", "wg", *args], input=stdin)
    if result.returncode:
        raise OneError(f"wg {' '.join(args[:2])}: {result.stderr.strip()}")
    return result.stdout.strip()
