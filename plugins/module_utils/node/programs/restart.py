"""Restart systemd units that an HA pair may manage, without causing a failover.

Usage: restart [--attempts N] UNIT...

A unit that is not running stays stopped, because the other node may have taken it over.
Heartbeat does not monitor units. Pacemaker would count the restart as a failure, so this node is in
maintenance meanwhile. That attribute is transient: Pacemaker drops it if the node fails.
"""

import argparse
import contextlib
import signal
import subprocess
import sys
import time
from collections.abc import Iterator

#: oned's unit allows three starts in a minute.
RETRY_PAUSE_S = 30
_MAINTENANCE_ARGV = ("crm_attribute", "--name", "maintenance", "--lifetime", "reboot")


def succeeds(*argv: str) -> bool:
    """Run a command with its output discarded, and return whether it exited with 0."""
    try:
        return subprocess.call(argv, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) == 0
    except FileNotFoundError:
        return False


def is_running(unit: str) -> bool:
    """Return whether a unit is active, starting or restarting, and is not about to stop."""
    argv = ["systemctl", "list-jobs", "--no-legend", f"{unit}.service"]
    job_fields = set(subprocess.run(argv, stdout=subprocess.PIPE, check=False).stdout.split())
    if job_fields & {b"start", b"restart", b"stop"}:
        return b"stop" not in job_fields
    argv = ["systemctl", "is-active", unit]
    state = subprocess.run(argv, stdout=subprocess.PIPE, check=False).stdout.strip()
    return state in (b"active", b"activating", b"reloading")


def in_pacemaker(unit: str) -> bool:
    """Return whether Pacemaker manages a unit."""
    return succeeds("crm_resource", "--resource", f"b2ct-unit-{unit}", "--query-xml")


@contextlib.contextmanager
def pacemaker_maintenance() -> "Iterator[None]":
    """Suspend Pacemaker's monitoring of this node's resources."""
    for signal_number in (signal.SIGHUP, signal.SIGTERM):
        signal.signal(signal_number, lambda *_: sys.exit(1))
    try:
        subprocess.check_call([*_MAINTENANCE_ARGV, "--update", "true"])
        # The attribute reaches the CIB a moment later; only then are the monitors cancelled.
        for _ in range(60):
            if succeeds(*_MAINTENANCE_ARGV, "--query"):
                break
            time.sleep(0.5)
        subprocess.check_call(["crm_resource", "--wait", "--timeout=300"])
        yield
    finally:
        subprocess.check_call([*_MAINTENANCE_ARGV, "--delete"], stdout=subprocess.DEVNULL)


def restart(unit: str, attempts: int) -> bool:
    """Restart a unit, and return whether it has started."""
    for attempt in range(attempts):
        time.sleep(RETRY_PAUSE_S if attempt else 0)
        if subprocess.call(["systemctl", "restart", unit]) == 0:
            return True
    return False


def main() -> int:
    """Restart the running units, and return the exit code."""
    parser = argparse.ArgumentParser(prog="restart")
    parser.add_argument("--attempts", type=int, default=1)
    parser.add_argument("units", nargs="+")
    options = parser.parse_args()
    try:
        with contextlib.ExitStack() as stack:
            if any(is_running(unit) and in_pacemaker(unit) for unit in options.units):
                stack.enter_context(pacemaker_maintenance())
            # Ask just before each restart: the pair may switch over meanwhile.
            running = filter(is_running, options.units)
            started = [restart(unit, options.attempts) for unit in running]
    except subprocess.CalledProcessError as error:
        print(f"Pacemaker's maintenance could not be changed: {error}", file=sys.stderr)
        return 1
    return 0 if all(started) else 1
