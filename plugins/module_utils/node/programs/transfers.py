"""Find the work that stopping this node's oned would interrupt, and wait for its end.

Usage: transfers ENDPOINT AUTH_FILE CA_FILE

The program prints the transfers as JSON. oned resumes none of them after a restart.
"""

import json
import re
import subprocess
import sys
import time
from collections.abc import Callable, Collection, Iterator
from pathlib import Path
from xml.etree.ElementTree import Element

from ..client import Client, OneError
from ..lists import MAX_LISTED, short_list
from ..pools import read_pool
from ..user_text import number_of, printable, text_of
from ..vms import ACTIVE, FAILURES, RUNNING, UNKNOWN

DEFAULT_TIMEOUT_S = 1800
PAUSE_S = 5.0
#: Begins each progress line. b2ct finds these lines in Ansible's output by it.
WAITING = "waiting before oned stops"
#: LOCKED, DELETE, LOCKED_USED and LOCKED_USED_PERS (include/Image.h). A clone's target is LOCKED.
_BUSY_IMAGE = (4, 7, 9, 10)
#: LOCKED (include/MarketPlaceApp.h).
_BUSY_APP = 2
_NOUNS = {"vm": "VM", "image": "image", "marketapp": "appliance"}
_DRIVER_SCRIPT = re.compile(r"/remotes/((?:tm|datastore|market|vmm)/\w+/(?!monitor)\w+)")
_PROC = Path("/proc")
#: These children of oned have a child for each action: a script, or ssh to a hypervisor.
_DRIVERS = "/one_(tm|vmm|datastore|market)"
#: They must be idle for five seconds, because no child runs between two steps of a transfer.
_IDLE_SAMPLES = 25
_SAMPLE_PAUSE_S = 0.2


class BusyError(OneError):
    """Transfers have outlasted the time limit."""


def _is_busy(kind: str, element: Element) -> bool:
    state = number_of(element, "STATE")
    if kind == "image":
        return state in _BUSY_IMAGE
    if kind == "marketapp":
        return state == _BUSY_APP
    # In every other LCM state, oned waits for a driver (include/VirtualMachine.h).
    return state == ACTIVE and number_of(element, "LCM_STATE") not in (RUNNING, UNKNOWN, *FAILURES)


def busy_objects(
    ask: "Callable[..., Element]", leave_out: "Callable[[int, str], object]"
) -> "Iterator[tuple[str, str]]":
    """Yield a label such as ``VM 7`` and the name of each busy object; see :func:`read_pool`."""
    # VMs change fastest, so they are read last.
    for kind in ("marketapp", "image", "vm"):
        for element in read_pool(ask, f"one.{kind}pool.info", leave_out):
            if _is_busy(kind, element):
                label = f"{_NOUNS[kind]} {number_of(element, 'ID')}"
                yield label, printable(text_of(element, "NAME"))


def _driver_processes() -> "Iterator[tuple[str, str]]":
    """Yield label and script of each driver action that systemd would kill together with oned."""
    for process in _PROC.glob("[0-9]*"):
        try:
            if b"/opennebula.service" not in (process / "cgroup").read_bytes():
                continue
            command = (process / "cmdline").read_text(encoding="utf-8", errors="replace")
        except OSError:  # it has ended
            continue
        script = _DRIVER_SCRIPT.search(command)
        if script:
            yield f"process {process.name}", script.group(1)


def _oned_runs() -> bool:
    argv = ["systemctl", "is-active", "opennebula.service"]
    return subprocess.call(argv, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) == 0


def _output(*argv: str) -> str:
    return subprocess.check_output(argv, stderr=subprocess.DEVNULL).decode().strip()


def _drivers_are_idle() -> bool:
    """Whether oned's drivers are known to run no action."""
    try:
        oned = _output("systemctl", "show", "--property=MainPID", "--value", "opennebula.service")
        drivers = _output("pgrep", "--delimiter=,", "--parent", oned, "--full", _DRIVERS)
    except (OSError, subprocess.CalledProcessError):
        return False
    for _ in range(_IDLE_SAMPLES):
        # Only the exit code 1 means that there is no such process.
        if subprocess.call(["pgrep", "--parent", drivers], stdout=subprocess.DEVNULL) != 1:
            return False
        time.sleep(_SAMPLE_PAUSE_S)
    return True


def find(endpoint: str, auth_file: str, ca_file: str = "") -> "dict[str, str]":
    """Return the names of the transfers by their labels.

    A broken oned must stay restartable. If it gives no complete answer, its processes decide.
    """
    if not _oned_runs():
        return {}
    transfers = {}
    errors = []
    try:
        oned = Client(endpoint, auth_file, ca_file)
        for label, name in busy_objects(oned.info, lambda _, reason: errors.append(reason)):
            transfers[label] = name
    except OneError as error:
        errors.append(error.reason)
    if errors:
        transfers.update(_driver_processes())
    # A restored dump, or a killed oned, leaves busy states that no driver works on.
    elif transfers and _drivers_are_idle():
        return {}
    return transfers


def wait(
    look: "Callable[[], dict[str, str]]",
    show: "Callable[[str], object]",
    timeout_s: float,
    ignored: "Collection[str]",
) -> None:
    """Return when no transfer is left. This runs on the workstation.

    :param look: returns the result of :func:`find` on the front-end.
    :param ignored: labels of transfers that are stuck.
    :raises BusyError: the time is over.
    """
    deadline = time.monotonic() + timeout_s
    skipped = {label.strip().lower() for label in ignored}
    shown = ""
    while True:
        transfers = look().items()
        busy = [f"{label} ({name})" for label, name in transfers if label.lower() not in skipped]
        if not busy:
            return
        listing = short_list(busy, MAX_LISTED)
        remaining_s = deadline - time.monotonic()
        if remaining_s <= 0:
            raise BusyError(
                f"oned keeps running, because it is busy with {listing} after {timeout_s:g} s",
                "run this again later. List what is stuck in opennebula_frontend_ignored_transfers;"
                " see docs/core/operate-the-site.md, Wait for transfers",
            )
        if listing != shown:
            show(f"{WAITING}, up to {remaining_s:.0f} s: {listing}")
            shown = listing
        time.sleep(min(PAUSE_S, remaining_s))


def main() -> None:
    """Run the program."""
    print(json.dumps(find(*sys.argv[1:])))
