"""OpenNebula hook for a VM in POWEROFF: terminate the workers that have finished.

A worker powers itself off after its last job. Until it is terminated, its CPUs, memory and disk
stay reserved. Workers have B2CT_EPHEMERAL = "YES" in their template; other VMs are never
terminated, and neither is a locked worker (onevm lock --admin ID).

Each run removes all finished workers, so it needs no arguments: oned would store them, and the
description of a worker contains the credentials of its jobs. b2ct-finished-workers.timer runs the
same program, in case that oned or its hooks were down when a worker finished.
"""

import fcntl
import os
import syslog
import time
from typing import Any

from ..client import DEFAULT_AUTH_FILE, BadAnswerError, Client, OneError, RefusedError
from ..user_text import printable
from ..vms import EPHEMERAL, POWEROFF, Vm, read_vm, read_vms

#: Seconds before each retry, while oned does not answer.
RETRY_PAUSES_S = (1, 2, 5, 10, 20)
ONED_TIMEOUT_S = 30


def log(message: str, priority: int = syslog.LOG_NOTICE) -> None:
    """Write a message to the hook's log in OpenNebula and to the journal."""
    print(printable(message))
    syslog.syslog(priority, printable(message))


class RetryingClient(Client):
    """A client that retries each call while oned is unreachable.

    That is safe here, because all calls of this program can be repeated.
    """

    def call(self, method: str, *arguments: object) -> Any:  # noqa: ANN401 - what XML-RPC carries
        """Call a method, and retry with growing pauses while oned is unreachable."""
        for pause in RETRY_PAUSES_S:
            try:
                return super().call(method, *arguments)
            except (RefusedError, BadAnswerError):
                raise
            except OneError:
                time.sleep(pause)
        return super().call(method, *arguments)


def read_finished_worker(oned: Client, vm_id: int) -> "Vm | None":
    """Return the VM if it is an unlocked worker that has powered itself off, else None."""
    try:
        # Read it again: the pool lacks the attributes, and the VM may have been resumed since.
        vm = read_vm(oned, vm_id)
    except (RefusedError, BadAnswerError) as error:
        log(f"machine {vm_id} is left out: {error.reason}", syslog.LOG_WARNING)
        return None
    is_off = vm.state == POWEROFF
    return vm if is_off and vm.flag(EPHEMERAL) and not vm.locked else None


def remove_finished(oned: Client) -> int:
    """Remove all finished workers, and return how many could not be removed."""
    failed = 0
    pool = read_vms(
        oned, lambda _, message: log(message, syslog.LOG_WARNING), extended=False, state=POWEROFF
    )
    for vm_id in sorted(listed_vm.vm_id for listed_vm in pool):
        vm = read_finished_worker(oned, vm_id)
        if vm is None:
            continue
        try:
            oned.call("one.vm.action", "terminate", vm_id)
        except RefusedError as error:
            # If a response was lost, oned may have terminated the VM already and now refuses the
            # retry.
            if read_finished_worker(oned, vm_id) is not None:
                log(f"worker {vm_id} could not be removed: {error.reason}", syslog.LOG_ERR)
                failed += 1
                continue
        log(f"worker {vm_id} ({vm.name}) has finished and is removed")
    return failed


def main() -> int:
    """Run the hook, and return the exit code."""
    syslog.openlog("b2ct-finished-workers", syslog.LOG_PID, syslog.LOG_DAEMON)
    try:
        # Many workers may finish at the same time, so the runs are serialized.
        fcntl.flock(os.open(DEFAULT_AUTH_FILE, os.O_RDONLY), fcntl.LOCK_EX)
        return 1 if remove_finished(RetryingClient(timeout=ONED_TIMEOUT_S)) else 0
    except (OneError, OSError) as error:
        reason = getattr(error, "reason", error)
        log(f"finished workers could not be removed: {reason}", syslog.LOG_ERR)
        return 1
