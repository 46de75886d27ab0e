"""OpenNebula hook for a virtual machine in POWEROFF: remove the workers that have finished.

A worker switches itself off after its last job. Until it is removed, its processors, memory and
disk stay reserved. Workers have B2CT_EPHEMERAL = "YES" in their template; other machines are never
removed, and neither is one that somebody has locked (onevm lock --admin ID).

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
from ..vms import EPHEMERAL, POWEROFF, Machine, read_machine, read_machines

#: Seconds before each further attempt, while oned does not answer.
PAUSES_S = (1, 2, 5, 10, 20)
ANSWER_S = 30


def log(message: str, priority: int = syslog.LOG_NOTICE) -> None:
    """Write a message to the hook's log in OpenNebula and to the journal."""
    print(printable(message))
    syslog.syslog(priority, printable(message))


class PatientClient(Client):
    """Tries again while oned does not answer: all calls of this program can be repeated."""

    def call(self, method: str, *arguments: object) -> Any:  # noqa: ANN401 - what XML-RPC carries
        """Call a method, and return its answer."""
        for pause in PAUSES_S:
            try:
                return super().call(method, *arguments)
            except (RefusedError, BadAnswerError):
                raise
            except OneError:
                time.sleep(pause)
        return super().call(method, *arguments)


def finished(oned: Client, number: int) -> "Machine | None":
    """Return a virtual machine if it is a worker that has switched itself off, else None."""
    try:
        # The pool lacks the attributes; and somebody may have started the machine again.
        machine = read_machine(oned, number)
    except (RefusedError, BadAnswerError) as error:
        log(f"machine {number} is left out: {error.reason}", syslog.LOG_WARNING)
        return None
    is_off = machine.state == POWEROFF
    return machine if is_off and machine.flag(EPHEMERAL) and not machine.locked else None


def remove_finished(oned: Client) -> int:
    """Remove all finished workers, and return how many could not be removed."""
    failed = 0
    pool = read_machines(
        oned, lambda _, sentence: log(sentence, syslog.LOG_WARNING), extended=False, state=POWEROFF
    )
    for number in sorted(one.number for one in pool):
        machine = finished(oned, number)
        if machine is None:
            continue
        try:
            oned.call("one.vm.action", "terminate", number)
        except RefusedError as error:
            # oned may have done it when its answer was lost, and refuses to do it again.
            if finished(oned, number) is not None:
                log(f"worker {number} could not be removed: {error.reason}", syslog.LOG_ERR)
                failed += 1
                continue
        log(f"worker {number} ({machine.name}) has finished and is removed")
    return failed


def main() -> int:
    """Run the hook, and return the exit code."""
    syslog.openlog("b2ct-finished-workers", syslog.LOG_PID, syslog.LOG_DAEMON)
    try:
        # Many workers may finish at the same time: the runs take turns.
        fcntl.flock(os.open(DEFAULT_AUTH_FILE, os.O_RDONLY), fcntl.LOCK_EX)
        return 1 if remove_finished(PatientClient(timeout=ANSWER_S)) else 0
    except (OneError, OSError) as error:
        reason = getattr(error, "reason", error)
        log(f"finished workers could not be removed: {reason}", syslog.LOG_ERR)
        return 1
