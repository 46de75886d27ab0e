"""The security groups of a machine's cards (DispatchManager::attach_sg and detach_sg)."""

from __future__ import annotations

from typing import Any

from . import attributes as at
from .core import ACTION, INTERNAL, RefusalError, World


def of_card(card: dict[str, str]) -> set[int]:
    return {int(one) for one in str(card.get("SECURITY_GROUPS", "")).split(",") if one}


def users_of(world: World, group: int) -> list[int]:
    """Give the machines that have a group."""
    return [
        vm["id"]
        for vm in world.live_vms()
        if any(group in of_card(card) for card in at.get_all(vm["machine"], "NIC"))
    ]


def rules_xml(world: World, one: Any) -> str:
    """Give the rules of a machine's groups, which oned copies into its template."""
    numbers = {number for card in at.get_all(one["machine"], "NIC") for number in of_card(card)}
    groups = [world.pool("secgroup").get(str(number)) for number in sorted(numbers)]
    return "".join(
        at.vector_xml(
            "SECURITY_GROUP_RULE",
            rule | {"SECURITY_GROUP_ID": str(group["id"]), "SECURITY_GROUP_NAME": group["name"]},
        )
        for group in groups
        if group is not None
        for rule in at.get_all(group["template"], "RULE")
    )


def _card(oned: Any, user: Any, oid: int, nic: int) -> dict[str, str]:
    oned.world.may(user, "MANAGE", "vm", oid)
    for card in at.get_all(oned.world.get("vm", oid)["machine"], "NIC"):
        if card["NIC_ID"] == str(nic):
            return card
    raise RefusalError(INTERNAL, f"VM {oid} doesn't have NIC id {nic}")


def vm_attachsg(oned: Any, user: Any, oid: int, nic: int, group: int) -> int:
    card = _card(oned, user, oid, nic)
    if str(group) not in oned.world.pool("secgroup"):
        raise RefusalError(ACTION, f"Could not attach SG {group} to VM, SG does not exist")
    if group in of_card(card):
        raise RefusalError(ACTION, f"VM {oid} SG {group} already in NIC {nic}")
    card["SECURITY_GROUPS"] = ",".join(map(str, sorted(of_card(card) | {group})))
    return oid


def vm_detachsg(oned: Any, user: Any, oid: int, nic: int, group: int) -> int:
    card = _card(oned, user, oid, nic)
    if group not in of_card(card):
        raise RefusalError(ACTION, f"VM {oid} NIC {nic} doesn't contain SG {group}")
    card["SECURITY_GROUPS"] = ",".join(map(str, sorted(of_card(card) - {group})))
    return oid
