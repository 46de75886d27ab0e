"""The security groups of a VM's NICs (DispatchManager::attach_sg and detach_sg)."""

from __future__ import annotations

from typing import Any

from . import attributes as attrs
from .core import ACTION, INTERNAL, RefusalError, World


def group_ids_of_nic(nic: dict[str, str]) -> set[int]:
    return {
        int(group_id) for group_id in str(nic.get("SECURITY_GROUPS", "")).split(",") if group_id
    }


def vms_using_group(world: World, group_id: int) -> list[int]:
    """Return the IDs of the VMs that have a NIC in the security group."""
    return [
        vm["id"]
        for vm in world.live_vms()
        if any(group_id in group_ids_of_nic(nic) for nic in attrs.get_all(vm["machine"], "NIC"))
    ]


def rules_xml(world: World, vm: Any) -> str:
    """Return the rules of a VM's security groups, which oned copies into the VM's template."""
    group_ids = {
        group_id
        for nic in attrs.get_all(vm["machine"], "NIC")
        for group_id in group_ids_of_nic(nic)
    }
    groups = [world.pool("secgroup").get(str(group_id)) for group_id in sorted(group_ids)]
    return "".join(
        attrs.vector_xml(
            "SECURITY_GROUP_RULE",
            rule | {"SECURITY_GROUP_ID": str(group["id"]), "SECURITY_GROUP_NAME": group["name"]},
        )
        for group in groups
        if group is not None
        for rule in attrs.get_all(group["template"], "RULE")
    )


def _nic_to_manage(oned: Any, user: Any, oid: int, nic_id: int) -> dict[str, str]:
    """Return a VM's NIC, after checking that the user has the MANAGE right on the VM."""
    oned.world.may(user, "MANAGE", "vm", oid)
    for nic in attrs.get_all(oned.world.get("vm", oid)["machine"], "NIC"):
        if nic["NIC_ID"] == str(nic_id):
            return nic
    raise RefusalError(INTERNAL, f"VM {oid} doesn't have NIC id {nic_id}")


def vm_attachsg(oned: Any, user: Any, oid: int, nic_id: int, group_id: int) -> int:
    nic = _nic_to_manage(oned, user, oid, nic_id)
    if str(group_id) not in oned.world.pool("secgroup"):
        raise RefusalError(ACTION, f"Could not attach SG {group_id} to VM, SG does not exist")
    if group_id in group_ids_of_nic(nic):
        raise RefusalError(ACTION, f"VM {oid} SG {group_id} already in NIC {nic_id}")
    nic["SECURITY_GROUPS"] = ",".join(map(str, sorted(group_ids_of_nic(nic) | {group_id})))
    return oid


def vm_detachsg(oned: Any, user: Any, oid: int, nic_id: int, group_id: int) -> int:
    nic = _nic_to_manage(oned, user, oid, nic_id)
    if group_id not in group_ids_of_nic(nic):
        raise RefusalError(ACTION, f"VM {oid} NIC {nic_id} doesn't contain SG {group_id}")
    nic["SECURITY_GROUPS"] = ",".join(map(str, sorted(group_ids_of_nic(nic) - {group_id})))
    return oid
