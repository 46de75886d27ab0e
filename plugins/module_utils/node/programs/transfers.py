"""Find the transfers that stopping this node's oned would interrupt, and wait for them.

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
#: Marks a line of Ansible's output that b2ct shows while the task still runs.
PROGRESS_MARKER = "[PROGRESS]: "
#: LOCKED, DELETE, LOCKED_USED and LOCKED_USED_PERS (include/Image.h). A clone's target is LOCKED.
_BUSY_IMAGE_STATES = (4, 7, 9, 10)
#: LOCKED (include/MarketPlaceApp.h).
_BUSY_APP_STATE = 2
_NOUNS = {"vm": "VM", "image": "image", "marketapp": "appliance"}
_DRIVER_SCRIPT = re.compile(r"/remotes/((?:tm|datastore|market|vmm)/\w+/(?!monitor)\w+)")
_PROC = Path("/proc")
#: Matches oned's driver processes. Each has a child per action: a script, or ssh to a hypervisor.
_DRIVER_PATTERN = "/one_(tm|vmm|datastore|market)"
#: The drivers must be idle for five seconds, because no child runs between a transfer's steps.
_IDLE_SAMPLES = 25
_SAMPLE_PAUSE_S = 0.2


class BusyError(OneError):
    """Transfers have outlasted the time limit."""


def _is_busy(kind: str, element: Element) -> bool:
    """Return whether an image, appliance or VM is in a state that waits for a driver."""
    state = number_of(element, "STATE")
    if kind == "image":
        return state in _BUSY_IMAGE_STATES
    if kind == "marketapp":
        return state == _BUSY_APP_STATE
    # In every other LCM state, oned waits for a driver (include/VirtualMachine.h).
    return state == ACTIVE and number_of(element, "LCM_STATE") not in (RUNNING, UNKNOWN, *FAILURES)


def busy_objects(
    query: "Callable[..., Element]", on_unreadable: "Callable[[int, str], object]"
) -> "Iterator[tuple[str, str]]":
    """Yield (label, name) of each VM, image or appliance that waits for a driver.

    A label looks like ``VM 7``. ``query`` and ``on_unreadable`` are passed to :func:`read_pool`.
    """
    # VMs change fastest, so they are read last.
    for kind in ("marketapp", "image", "vm"):
        for element in read_pool(query, f"one.{kind}pool.info", on_unreadable):
            if _is_busy(kind, element):
                label = f"{_NOUNS[kind]} {number_of(element, 'ID')}"
                yield label, printable(text_of(element, "NAME"))


def _driver_processes() -> "Iterator[tuple[str, str]]":
    """Yield (label, script) of each driver action that systemd would kill with oned.

    An example is ``("process 4711", "tm/ssh/clone")``.
    """
    for process in _PROC.glob("[0-9]*"):
        try:
            if b"/opennebula.service" not in (process / "cgroup").read_bytes():
                continue
            command = (process / "cmdline").read_text(encoding="utf-8", errors="replace")
        except OSError:  # the process has ended
            continue
        script = _DRIVER_SCRIPT.search(command)
        if script:
            yield f"process {process.name}", script.group(1)


def _is_oned_active() -> bool:
    argv = ["systemctl", "is-active", "opennebula.service"]
    return subprocess.call(argv, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) == 0


def _output(*argv: str) -> str:
    return subprocess.check_output(argv, stderr=subprocess.DEVNULL).decode().strip()


def _drivers_are_idle() -> bool:
    """Return whether oned's drivers run no action for five seconds; False if unknown."""
    try:
        oned_pid = _output(
            "systemctl", "show", "--property=MainPID", "--value", "opennebula.service"
        )
        driver_pids = _output(
            "pgrep", "--delimiter=,", "--parent", oned_pid, "--full", _DRIVER_PATTERN
        )
    except (OSError, subprocess.CalledProcessError):
        return False
    for _ in range(_IDLE_SAMPLES):
        # Only the exit code 1 means that there is no such process.
        if subprocess.call(["pgrep", "--parent", driver_pids], stdout=subprocess.DEVNULL) != 1:
            return False
        time.sleep(_SAMPLE_PAUSE_S)
    return True


def find(endpoint: str, auth_file: str, ca_file: str = "") -> "dict[str, str]":
    """Return the running transfers as ``{label: name}``, with labels such as ``VM 7``.

    A broken oned must stay restartable. If its API gives no complete answer, look for its driver
    processes instead.
    """
    if not _is_oned_active():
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
    # A restored database dump or a killed oned leaves busy states that no driver works on.
    elif transfers and _drivers_are_idle():
        return {}
    return transfers


def wait(
    find_transfers: "Callable[[], dict[str, str]]",
    show_progress: "Callable[[str], object]",
    timeout_s: float,
    ignored: "Collection[str]",
) -> None:
    """Poll until no transfer is left. This runs on the workstation.

    :param find_transfers: returns the result of :func:`find` on the front-end.

    :param ignored: labels of transfers that are stuck.

    :raises BusyError: the timeout has expired.
    """
    deadline = time.monotonic() + timeout_s
    ignored_labels = {label.strip().lower() for label in ignored}
    last_listing = ""
    while True:
        transfers = find_transfers().items()
        busy = [
            f"{label} ({name})" for label, name in transfers if label.lower() not in ignored_labels
        ]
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
        if listing != last_listing:
            show_progress(f"waiting before oned stops, up to {remaining_s:.0f} s: {listing}")
            last_listing = listing
        time.sleep(min(PAUSE_S, remaining_s))


def main() -> None:
    """Print the running transfers as JSON."""
    print(json.dumps(find(*sys.argv[1:])))
