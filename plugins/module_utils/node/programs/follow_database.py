"""Restart a running oned after MariaDB has started, but not during a transfer.

Usage: b2ct-follow-database [--wait]

oned tries once to reconnect. If MariaDB is down at that moment, it refuses all logins until it
restarts. A restart kills its transfers, so they are waited for in a unit of their own.
"""

import subprocess
import sys
import time

from ..client import DEFAULT_AUTH_FILE, DEFAULT_ENDPOINT
from . import restart, transfers
from .kept_config import unit_property
from .restart import ONED


def _is_busy() -> bool:
    return bool(transfers.find(DEFAULT_ENDPOINT, DEFAULT_AUTH_FILE))


def main() -> int:
    """Restart oned now or later, and return the exit code."""
    if sys.argv[1:] == ["--wait"]:
        invocation = unit_property(ONED, "InvocationID")
        while unit_property(ONED, "InvocationID") == invocation:
            if not _is_busy():
                return restart.apply("restart", [ONED])
            time.sleep(transfers.PAUSE_S)
        return 0
    if _is_busy():
        print("oned is restarted when its transfers have ended")
        as_unit = ["systemd-run", "--quiet", "--collect", "--unit=b2ct-follow-database"]
        return subprocess.call([*as_unit, sys.argv[0], "--wait"])
    # MariaDB's start waits for this program, and oned's start waits for MariaDB's.
    return subprocess.call(["systemctl", "--no-block", "try-restart", f"{ONED}.service"])
