"""Runs the site's own check script against quarantined VMs."""

import time
from concurrent.futures import Future, ThreadPoolExecutor
from typing import Any

from ...vms import Vm
from .script import run_script

#: The script parses a guest's responses, so it runs without privileges.
_AS_NOBODY = ("setpriv", "--reuid=65534", "--regid=65534", "--clear-groups", "--no-new-privs")
#: Limits on concurrent checks: in total, and for the VMs of one owner.
MAX_CONCURRENT = 8
MAX_PER_OWNER = 4
#: Seconds before the next attempt; a new guest is often still booting.
RETRY_PAUSES_S = (20, 40, 60, 120, 300, 900)


def run_check(settings: "dict[str, Any]", vm: Vm, addresses: "list[str]") -> str:
    """Run the check script on each address of a VM; return the first failure, or ``""``."""
    for address in addresses:
        variables = {"ADDRESS": address, "MACHINE_ID": str(vm.vm_id), "OWNER": vm.owner_name}
        failure = run_script(
            settings["check"], variables, settings["check_minutes"] * 60, *_AS_NOBODY
        )
        if failure:
            return failure
    return ""


class Checks:
    """Runs checks in the background, and schedules retries of failed checks."""

    def __init__(self, settings: "dict[str, Any]") -> None:
        self._settings = settings
        self._pool = ThreadPoolExecutor(MAX_CONCURRENT)
        self._running: dict[int, tuple[object, Future[str]]] = {}  # novermin
        self._owners: dict[Future[str], int] = {}  # novermin
        #: By VM ID: the number of failures, the time of the next attempt, and the last reason.
        self.failed: dict[int, tuple[int, float, str]] = {}  # novermin

    def is_due(self, vm: Vm) -> bool:
        """Return whether a VM may be checked now, given its retry time and owner's limit."""
        self._owners = {check: owner for check, owner in self._owners.items() if not check.done()}
        return (
            vm.vm_id not in self._running
            and time.monotonic() >= self.failed.get(vm.vm_id, (0, 0.0))[1]
            and list(self._owners.values()).count(vm.owner) < MAX_PER_OWNER
        )

    def start(self, vm: Vm, addresses: "list[str]", run: object) -> None:
        """Start a VM's check in the background.

        :param run: a value that changes whenever the VM restarts, migrates, or gets another NIC.
        """
        future = self._pool.submit(run_check, self._settings, vm, addresses)
        self._running[vm.vm_id], self._owners[future] = (run, future), vm.owner

    def record_failure(self, vm_id: int, reason: str) -> None:
        """Count a failed check of a VM, and set the time of the next attempt."""
        count = self.failed.get(vm_id, (0,))[0]
        retry_at = time.monotonic() + RETRY_PAUSES_S[min(count, len(RETRY_PAUSES_S) - 1)]
        self.failed[vm_id] = count + 1, retry_at, reason

    def collect_passed(self, runs: "dict[int, object]") -> "list[int]":
        """Collect finished checks, and return the IDs of the VMs that have passed.

        ``runs`` has a value for each quarantined VM that changes when the VM restarts, migrates or
        gets another NIC. A check is discarded if that value has changed since the check started.
        """
        self.failed = {vm_id: failure for vm_id, failure in self.failed.items() if vm_id in runs}
        passed_ids = []
        for vm_id, (run, check) in list(self._running.items()):
            if runs.get(vm_id) != run:
                check.cancel()
                del self._running[vm_id]
            elif check.done():
                del self._running[vm_id]
                if check.result():
                    self.record_failure(vm_id, check.result())
                else:
                    self.failed.pop(vm_id, None)
                    passed_ids.append(vm_id)
        return passed_ids
