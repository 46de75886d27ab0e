"""Changes to a VM's scheduled actions (VirtualMachineAPI::sched_delete)."""

from __future__ import annotations

from typing import Any

from .core import NO_EXISTS, RefusalError


def vm_scheddelete(oned: Any, user: Any, oid: int, action_id: int) -> int:
    oned.world.may(user, "MANAGE", "vm", oid)
    vm = oned.world.get("vm", oid)
    remaining = [action for action in vm["scheduled"] if action["ID"] != action_id]
    if remaining == vm["scheduled"]:
        raise RefusalError(NO_EXISTS, f"Error getting scheduled action [{action_id}].")
    vm["scheduled"] = remaining
    return oid
