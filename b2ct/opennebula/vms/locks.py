"""Act on a VM that its owner has locked. A lock also blocks oneadmin (AclManager.cc).

While the lock is lifted, an attribute of the VM's host records it, so that a later run can restore
the lock if this run is killed.
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterable
from typing import Final

from b2ct.opennebula.oned import Oned, RefusedError
from b2ct.opennebula.vms.state import Host, PlacedVm
from b2ct.text.console import say

_LIFTED_LOCK_ATTRIBUTE: Final = "B2CT_UNLOCKED"
#: The lock levels "use" and "manage". The level "admin" does not block starting or stopping a VM.
_BLOCKING_LEVELS: Final = (1, 2)
_MERGE: Final = 1


def act_despite_lock(oned: Oned, vm: PlacedVm, action: str) -> None:
    """Perform a one.vm.action on a VM, lifting its owner's lock for the duration of the call.

    The lifted lock is recorded on the VM's host, so that a later run can restore it if this one is
    killed. A lock set by a restore from backup is never lifted.

    :raises RefusedError: oned refuses the action.
    """
    if vm.own_lock not in _BLOCKING_LEVELS:
        oned.call("one.vm.action", action, vm.number)
        return
    _write_lock_record(oned, vm.host, f"{vm.number} {vm.own_lock}")
    oned.call("one.vm.unlock", vm.number)
    try:
        oned.call("one.vm.action", action, vm.number)
    except RefusedError:
        _restore_lock(oned, vm.host, vm.number, vm.own_lock)
        raise
    _restore_lock(oned, vm.host, vm.number, vm.own_lock)
    say(f"  {vm}: its lock was lifted and set again; now only an admin can unlock it")


def restore_lifted_locks(oned: Oned, hosts: Iterable[Host]) -> None:
    """Restore the VM locks that an interrupted run lifted and recorded on these hosts."""
    for host in hosts:
        fields = host.element.findtext(f"TEMPLATE/{_LIFTED_LOCK_ATTRIBUTE}", "").split()
        if len(fields) == 2 and all(value.isdecimal() for value in fields):
            vm_id, level = map(int, fields)
            _restore_lock(oned, host.number, vm_id, level)


def _restore_lock(oned: Oned, host_id: int, vm_id: int, level: int) -> None:
    """Lock a VM again, and clear the host's record of the lifted lock."""
    # The last argument makes oned refuse to replace a lock that somebody has set since.
    with contextlib.suppress(RefusedError):
        oned.call("one.vm.lock", vm_id, level, True)
    _write_lock_record(oned, host_id, "")


def _write_lock_record(oned: Oned, host_id: int, record: str) -> None:
    """Store the ID and lock level of an unlocked VM on its host; an empty record clears it."""
    oned.call("one.host.update", host_id, f'{_LIFTED_LOCK_ATTRIBUTE}="{record}"', _MERGE)
