"""Refuses a termination that would not save a persistent disk, also for admins."""

from collections.abc import Callable

from ...client import Client, OneError
from ...persistent_disks import termination_risk
from ...vms import read_vm
from .calls import Call
from .questions import raise_unless_refusal
from .values import RejectionError

_ACTIONS = (("terminate",), ("terminate-hard",))


def check_termination(call: Call, as_caller: "Callable[[Call], Client]") -> None:
    """Refuse ``onevm terminate`` in a state in which oned would discard a disk's writes.

    If the caller cannot read the VM, oned decides, and storage_step keeps the disk.
    """
    if call.method != "one.vm.action" or call.arguments[:1] not in _ACTIONS:
        return
    vm_id = call.arguments[1] if len(call.arguments) > 1 else None
    # With empty credentials, ``Client`` would fall back to oneadmin's auth file.
    if not call.login or not isinstance(vm_id, int):
        return
    try:
        risk = termination_risk(read_vm(as_caller(call), vm_id))
    except OneError as error:
        raise_unless_refusal(error)
        return
    if risk:
        raise RejectionError(risk)
