"""Restart systemd units without causing a failover, and undo a configuration that they reject.

Usage: restart [--attempts N] [--action restart|reload|start] UNIT...

A unit that is not running stays stopped, except with "start": the other node of an HA pair may have
taken it over. Heartbeat does not monitor units. Pacemaker would count the restart as a failure, so
this node is in maintenance meanwhile. That attribute is transient: Pacemaker drops it if the node
fails.

If a unit fails, the program prints the unit's own error, and starts it with the files that
"kept_config" has kept. Exit codes: 0 success; 1 failure; 3 the former files were restored.
"""

import argparse
import contextlib
import signal
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path

from ..client import Client, OneError, RefusedError
from ..commands import capture
from ..user_text import printable
from . import kept_config
from .kept_config import unit_property

ONED = "opennebula"
FAILED = 1
RESTORED = 3
RETRY_PAUSE_S = 5
SETTLE_S = 3
_ANSWER_TIMEOUT_S = 150
#: MariaDB has this file on Enterprise Linux.
_LOG_FILES = {ONED: Path("/var/log/one/oned.log"), "mariadb": Path("/var/log/mariadb/mariadb.log")}
_LOG_TAIL_BYTES = 100_000
_SHOWN_LINES = 15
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
    job_fields = set(capture(argv, stderr=None).stdout.split())
    if job_fields & {"start", "restart", "stop"}:
        return "stop" not in job_fields
    state = capture(["systemctl", "is-active", unit], stderr=None).stdout.strip()
    return state in ("active", "activating", "reloading")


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


def _try(action: str, unit: str, attempts: int) -> bool:
    """Restart, reload or start a unit, and return whether that has succeeded."""
    for attempt in range(attempts):
        time.sleep(RETRY_PAUSE_S if attempt else 0)
        # This also lifts the limit on starts, which is three a minute for oned.
        succeeds("systemctl", "reset-failed", unit)
        if subprocess.call(["systemctl", action, unit]) == 0:
            return True
    return False


def _oned_answers() -> bool:
    """Return whether oned's API answers. With some wrong limits, oned starts and then hangs."""
    deadline = time.monotonic() + _ANSWER_TIMEOUT_S
    while True:
        try:
            Client().call("one.system.version")
        except RefusedError:
            return True
        except OneError as error:
            if time.monotonic() > deadline:
                print(error.reason, file=sys.stderr)
                return False
            time.sleep(RETRY_PAUSE_S)
        else:
            return True


def _keeps_running(action: str, unit: str) -> bool:
    """Return whether a unit survives its first seconds, in which it reads its configuration."""
    if unit == ONED:
        return _oned_answers()
    if action != "reload" and unit_property(unit, "Type") in ("notify", "oneshot"):
        return True  # systemctl has waited for that
    invocation = unit_property(unit, "InvocationID")
    time.sleep(SETTLE_S)
    is_active = unit_property(unit, "ActiveState") in ("active", "reloading")
    return is_active and unit_property(unit, "InvocationID") == invocation


def _log_lines(unit: str) -> "list[str]":
    """Return the errors in the log file of a unit that does not write them to the journal."""
    if unit not in _LOG_FILES or not _LOG_FILES[unit].exists():
        return []
    with _LOG_FILES[unit].open("rb") as log:
        log.seek(max(0, _LOG_FILES[unit].stat().st_size - _LOG_TAIL_BYTES))
        lines = log.read().decode(errors="replace").splitlines()
    return [line for line in lines if "[E]" in line or "[ERROR]" in line]


def _own_error(unit: str, since: float, old_log_lines: "list[str]") -> str:
    """Return what a unit has logged since a time."""
    argv = ["journalctl", f"--unit={unit}", f"--since=@{since:.0f}", "--output=cat", "--quiet"]
    lines = []
    with contextlib.suppress(FileNotFoundError):
        journal = capture(argv, stderr=None).stdout
        # Each attempt logs the same lines.
        lines += list(dict.fromkeys(journal.splitlines()))[-_SHOWN_LINES:]
    lines += [line for line in _log_lines(unit) if line not in old_log_lines][-_SHOWN_LINES:]
    return "\n".join(f"  {printable(line, 300)}" for line in lines)


def _apply_to(action: str, unit: str, attempts: int) -> int:
    """Apply a unit's configuration, or else restore the former one; return the exit code."""
    changed_files = kept_config.changed_files(unit)
    if unit_property(unit, "NeedDaemonReload") == "yes":
        succeeds("systemctl", "daemon-reload")
    old_log_lines = _log_lines(unit)
    since = time.time() - 1
    if _try(action, unit, attempts) and (not changed_files or _keeps_running(action, unit)):
        if changed_files:
            kept_config.forget(unit)
        return 0
    print(f"{unit} does not {action}:\n{_own_error(unit, since, old_log_lines)}", file=sys.stderr)
    if not changed_files:
        return FAILED
    kept_config.restore(unit)
    is_active = unit_property(unit, "ActiveState") == "active"
    runs = _try("reload" if action == "reload" and is_active else "restart", unit, attempts)
    outcome = f"{unit} runs again" if runs else f"{unit} does not start with that either"
    names = ", ".join(map(str, changed_files))
    print(f"The former version of {names} is back, and {outcome}.", file=sys.stderr)
    return RESTORED


def apply(action: str, units: "list[str]", attempts: int = 1) -> int:
    """Restart or reload the running units, or start the others; return the exit code."""
    if action == "start":
        stopped = [unit for unit in units if unit_property(unit, "ActiveState") != "active"]
        print(*stopped)
        return max([_apply_to(action, unit, attempts) for unit in stopped], default=0)
    try:
        with contextlib.ExitStack() as stack:
            if any(is_running(unit) and in_pacemaker(unit) for unit in units):
                stack.enter_context(pacemaker_maintenance())
            # Ask just before each restart: the pair may switch over meanwhile.
            running = filter(is_running, units)
            return max([_apply_to(action, unit, attempts) for unit in running], default=0)
    except subprocess.CalledProcessError as error:
        print(error, file=sys.stderr)
        return FAILED


def main() -> int:
    """Apply the configuration of the units, and return the exit code."""
    parser = argparse.ArgumentParser(prog="restart")
    parser.add_argument("--attempts", type=int, default=1)
    parser.add_argument("--action", choices=["restart", "reload", "start"], default="restart")
    parser.add_argument("units", nargs="+")
    options = parser.parse_args()
    return apply(options.action, options.units, options.attempts)
