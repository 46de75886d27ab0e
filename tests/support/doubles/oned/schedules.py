"""Changes to the scheduled actions of a machine (VirtualMachineAPI::sched_delete)."""

from __future__ import annotations

from typing import Any

from .core import NO_EXISTS, RefusalError


def vm_scheddelete(oned: Any, user: Any, oid: int, action: int) -> int:
    oned.world.may(user, "MANAGE", "vm", oid)
    one = oned.world.get("vm", oid)
    kept = [it for it in one["scheduled"] if it["ID"] != action]
    if kept == one["scheduled"]:
        raise RefusalError(NO_EXISTS, f"Error getting scheduled action [{action}].")
    one["scheduled"] = kept
    return oid
