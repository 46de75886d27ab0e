"""The site's own check of machines in the jail."""

import time
from concurrent.futures import Future, ThreadPoolExecutor
from typing import Any

from ...vms import Machine
from .script import run_script

#: It reads what a guest answers, so it gets no rights.
_AS_NOBODY = ("setpriv", "--reuid=65534", "--regid=65534", "--clear-groups", "--no-new-privs")
#: Checks at a time: of all machines, and of those of one owner.
AT_ONCE = 8
OF_ONE_OWNER = 4
#: Seconds before the next attempt; a new guest is often still booting.
PAUSES_S = (20, 40, 60, 120, 300, 900)


def run_check(settings: "dict[str, Any]", machine: Machine, addresses: "list[str]") -> str:
    """Check each address of a machine, and return why it has failed; nothing if it has passed."""
    for address in addresses:
        given = {"ADDRESS": address, "MACHINE_ID": str(machine.number), "OWNER": machine.owner_name}
        failure = run_script(settings["check"], given, settings["check_minutes"] * 60, *_AS_NOBODY)
        if failure:
            return failure
    return ""


class Checks:
    """Runs checks in the background, and repeats failed ones."""

    def __init__(self, settings: "dict[str, Any]") -> None:
        self._settings = settings
        self._pool = ThreadPoolExecutor(AT_ONCE)
        self._running: dict[int, tuple[object, Future[str]]] = {}  # novermin
        self._owners: dict[Future[str], int] = {}  # novermin
        #: By machine: how often its check has failed, when it is repeated, and why it has failed.
        self.failed: dict[int, tuple[int, float, str]] = {}  # novermin

    def is_due(self, machine: Machine) -> bool:
        """Return whether a check of a machine may begin."""
        self._owners = {check: owner for check, owner in self._owners.items() if not check.done()}
        return (
            machine.number not in self._running
            and time.monotonic() >= self.failed.get(machine.number, (0, 0.0))[1]
            and list(self._owners.values()).count(machine.owner) < OF_ONE_OWNER
        )

    def begin(self, machine: Machine, addresses: "list[str]", run: object) -> None:
        """Begin a check.

        :param run: changes whenever the machine starts again, moves, or gets another card.
        """
        begun = self._pool.submit(run_check, self._settings, machine, addresses)
        self._running[machine.number], self._owners[begun] = (run, begun), machine.owner

    def fail(self, number: int, why: str) -> None:
        """Count a failure of a machine, and set the time of its next attempt."""
        count = self.failed.get(number, (0,))[0]
        again = time.monotonic() + PAUSES_S[min(count, len(PAUSES_S) - 1)]
        self.failed[number] = count + 1, again, why

    def passed(self, runs: "dict[int, object]") -> "list[int]":
        """Return the machines that have passed, and have run unchanged since their check began."""
        self.failed = {number: one for number, one in self.failed.items() if number in runs}
        found = []
        for number, (run, check) in list(self._running.items()):
            if runs.get(number) != run:
                check.cancel()
                del self._running[number]
            elif check.done():
                del self._running[number]
                if check.result():
                    self.fail(number, check.result())
                else:
                    self.failed.pop(number, None)
                    found.append(number)
        return found
