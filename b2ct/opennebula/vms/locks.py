"""Act on a machine that its owner has locked. A lock holds back oneadmin, too (AclManager.cc).

While the lock is lifted, the machine's host notes it in an attribute, so that a later run sets it
again if this one is killed.
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterable
from typing import Final

from b2ct.opennebula.oned import Oned, RefusedError
from b2ct.opennebula.vms.state import Host, Machine
from b2ct.text.console import say

_LIFTED: Final = "B2CT_UNLOCKED"
#: The levels "use" and "manage"; "admin" does not keep a machine from starting or stopping.
_IN_THE_WAY: Final = (1, 2)
_MERGE: Final = 1


def act(oned: Oned, machine: Machine, action: str) -> None:
    """Do an action of one.vm.action. The lock of a restore is not lifted.

    :raises RefusedError: oned refuses it.
    """
    if machine.own_lock not in _IN_THE_WAY:
        oned.call("one.vm.action", action, machine.number)
        return
    _note(oned, machine.host, f"{machine.number} {machine.own_lock}")
    oned.call("one.vm.unlock", machine.number)
    try:
        oned.call("one.vm.action", action, machine.number)
    except RefusedError:
        _lock(oned, machine.host, machine.number, machine.own_lock)
        raise
    _lock(oned, machine.host, machine.number, machine.own_lock)
    say(f"  {machine}: its lock was lifted and set again; now only an admin can unlock it")


def set_again(oned: Oned, hosts: Iterable[Host]) -> None:
    """Set the locks that an interrupted run has lifted."""
    for host in hosts:
        words = host.element.findtext(f"TEMPLATE/{_LIFTED}", "").split()
        if len(words) == 2 and all(word.isdecimal() for word in words):
            vm_id, level = map(int, words)
            _lock(oned, host.number, vm_id, level)


def _lock(oned: Oned, host: int, machine: int, level: int) -> None:
    # With the last argument, oned refuses to replace a lock that somebody has set since.
    with contextlib.suppress(RefusedError):
        oned.call("one.vm.lock", machine, level, True)
    _note(oned, host, "")


def _note(oned: Oned, host: int, text: str) -> None:
    oned.call("one.host.update", host, f'{_LIFTED}="{text}"', _MERGE)
