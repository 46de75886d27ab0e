"""Switch a node off or on with its fence agents, or print its power status.

Usage: b2ct-fence NODE off|on|reboot|status|check
       b2ct-fence NODE compare FILE

The devices of a node are in /etc/b2ct/fence/NODE.json. Levels are tried in order; all devices of
a level must succeed. If the node is already off, off and reboot succeed. reboot returns as soon as
the node is off, and switches it on again ten seconds later, in the background.

check asks every device. It says off if any device does, and on only if all devices of a level
answer, as they must to switch the node off. compare fails if the node's devices pass that check,
and those in FILE do not.

Exit codes: 0 success, or the node is on; 1 failure; 2 the node is off (status, check); 64 usage.
"""

import json
import subprocess
import sys
import syslog
from pathlib import Path
from typing import Any, Dict

from ..commands import capture

Device = Dict[str, Any]

FOLDER = Path("/etc/b2ct/fence")
ACTIONS = ("off", "on", "reboot", "status", "check")
#: Timeout for one agent in seconds; BMCs are slow.
AGENT_TIMEOUT_S = 90
#: Seconds for which the node stays off. After a shorter pause its power supply may still be
#: charged, and some servers then hang, or do not switch on again.
OFF_TIME_S = 10
#: Switches the node on later. A systemd timer is used because it continues when the service that
#: ran this program ends.
DELAYED_RUN_SCRIPT = """\
systemd-run --quiet --collect --on-active="$0" --timer-property=AccuracySec=1 "$@" ||
{ sleep "$0"; exec "$@"; }
"""
ON = 0
FAILED = 1
OFF = 2
USAGE = 64


def log(message: str, priority: int = syslog.LOG_NOTICE) -> None:
    """Write a message to standard error and to the journal."""
    print(f"b2ct-fence: {message}", file=sys.stderr)
    syslog.syslog(priority, message)


def run_agent(device: Device, action: str) -> "tuple[int, str]":
    """Run a device's agent, and return its exit code and message.

    The options are passed on standard input, because other users could see a command line.
    """
    lines = [f"{name}={value}" for name, value in device["options"].items()]
    if any(len(f"{line}.".splitlines()) > 1 for line in lines):
        return FAILED, "an option or the password has a line break"
    text = "\n".join([*lines, f"action={action}", ""])
    try:
        result = capture([device["agent"]], input=text, timeout=AGENT_TIMEOUT_S)
    except FileNotFoundError:
        return FAILED, f"{device['agent']} is not installed"
    except subprocess.TimeoutExpired:
        return FAILED, f"{device['agent']} did not answer within {AGENT_TIMEOUT_S} s"
    lines = (result.stderr.strip() or result.stdout.strip()).splitlines()
    return result.returncode, lines[-1] if lines else ""


def run_level(node: str, level: "list[Device]", action: str) -> bool:
    """Run an action on all devices of a level; return whether all succeeded."""
    for device in level:
        exit_code, message = run_agent(device, action)
        if exit_code != 0:
            log(f"{node}: {action} with {device['agent']} failed: {message}", syslog.LOG_ERR)
            return False
    return True


def _ask_level(node: str, level: "list[Device]") -> "set[int]":
    """Return the exit codes with which a level's devices answer the action status."""
    codes = set()
    for device in level:
        exit_code, message = run_agent(device, "status")
        if exit_code not in (ON, OFF):
            log(f"{node}: status with {device['agent']} failed: {message}", syslog.LOG_ERR)
        codes.add(exit_code)
    return codes


def power_status(node: str, levels: "list[list[Device]]") -> int:
    """Return whether the node has power, as ON, OFF or FAILED.

    The fencing levels are tried in order. The node is on if any device of a level says so, and off
    only if all devices of that level say so.
    """
    for level in levels:
        codes = _ask_level(node, level)
        if ON in codes:
            return ON
        if codes == {OFF}:
            return OFF
    return FAILED


def check(node: str, levels: "list[list[Device]]") -> int:
    """Return ON if the devices can fence a running node, OFF if any says off, or else FAILED.

    A device that says off for a running node is not that node's. Fencing with it would succeed,
    also at a later level, and leave the node running.
    """
    answers = [_ask_level(node, level) for level in levels]
    if any(OFF in codes for codes in answers):
        return OFF
    return ON if {ON} in answers else FAILED


def _read_levels(file: Path) -> "list[list[Device]]":
    levels: list[list[Device]] = json.loads(file.read_text(encoding="utf-8"))["levels"]  # novermin
    return levels


def compare(node: str, new_file: Path) -> int:
    """Return FAILED if the devices in a new file would replace better ones, or else 0."""
    try:
        levels = _read_levels(FOLDER / f"{node}.json")
    except (OSError, ValueError, KeyError):
        return 0
    is_worse = check(node, _read_levels(new_file)) != ON and check(node, levels) == ON
    return FAILED if is_worse else 0


def switch_power(node: str, levels: "list[list[Device]]", action: str) -> int:
    """Switch the node off or on, trying one fencing level after another; return the exit code.

    Success is ``ON`` (0) for any action. A reboot returns as soon as the node is off: a background
    job switches it on again after ``OFF_TIME_S``.
    """
    for level_number, level in enumerate(levels, 1):
        if run_level(node, level, "off" if action == "reboot" else action):
            power = "on" if action == "on" else "off"
            log(f"{node} is {power} (level {level_number}: {level[0]['agent']})")
            if action == "reboot":
                power_on_argv = [
                    sys.executable,
                    "-I",
                    str(Path(sys.argv[0]).absolute()),
                    node,
                    "on",
                ]
                subprocess.Popen(
                    ["/bin/sh", "-c", DELAYED_RUN_SCRIPT, str(OFF_TIME_S), *power_on_argv],
                    stdin=subprocess.DEVNULL,
                    stdout=subprocess.DEVNULL,
                    stderr=subprocess.DEVNULL,
                    start_new_session=True,
                )
            return ON
    log(f"{node}: {action} failed at every level", syslog.LOG_CRIT)
    return FAILED


def main() -> int:
    """Read the node's fence devices, run the action, and return the exit code."""
    arguments = sys.argv[1:]
    syslog.openlog("b2ct-fence", syslog.LOG_PID, syslog.LOG_DAEMON)
    if len(arguments) == 3 and arguments[1] == "compare":
        return compare(arguments[0], Path(arguments[2]))
    if len(arguments) != 2 or arguments[1] not in ACTIONS or "/" in arguments[0]:
        print(__doc__, file=sys.stderr)
        return USAGE
    node, action = arguments
    try:
        levels = _read_levels(FOLDER / f"{node}.json")
    except (OSError, ValueError, KeyError) as error:
        log(f"cannot read the fence devices of {node}: {error}", syslog.LOG_ERR)
        return FAILED
    if action not in ("status", "check"):
        return switch_power(node, levels, action)
    power = check(node, levels) if action == "check" else power_status(node, levels)
    if power != FAILED:
        print("on" if power == ON else "off")
    return power
