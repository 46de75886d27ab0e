"""WireGuard's own command."""

import subprocess

from .client import OneError


def wg(*words: str, feed: str = "") -> str:
    """Run it, and return what it prints. It looks up the name of an endpoint only once."""
    done = subprocess.run(
        ["env", "WG_ENDPOINT_RESOLUTION_RETRIES=0", "wg", *words],
        input=feed,
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        encoding="utf-8",
        check=False,
    )
    if done.returncode:
        raise OneError(f"wg {' '.join(words[:2])}: {done.stderr.strip()}")
    return done.stdout.strip()
