"""Checks whether anyone besides its owner and the admins could get at a VM's secrets."""

from xml.etree.ElementTree import Element

from ... import serveradmin
from ...bans import Bans, is_enabled
from ...client import Client
from ...user_text import number_of, printable, text_of
from ...vms import Vm

#: USE allows opening the console. ADMIN lets the owner save the VM's memory.
_UNSAFE_PERMISSIONS = ("OWNER_A", "GROUP_U", "GROUP_M", "GROUP_A", "OTHER_U", "OTHER_M", "OTHER_A")
_MEMORY_DUMP_ACTIONS = ("suspend", "stop", "snapshot-create")
#: The bits of an ACL rule (src/acl/AclRule.cc), and its rights USE, MANAGE and ADMIN.
_INDIVIDUAL = 1 << 32
_GROUP = 1 << 33
_ALL = 1 << 34
_VM = 1 << 36
_ACCESS_RIGHTS = 0b111
_ID_MASK = _INDIVIDUAL - 1
_ADMIN_GROUP = 0


def why_no_secrets(oned: Client, vm: Vm) -> str:
    """Return why a VM must not get secrets, with a remedy; ``""`` if it may.

    It must not if its owner is banned or disabled, if other users have access to it, or if its
    memory could be written to a disk.
    """
    owner = oned.info("one.user.info", vm.owner)
    if not is_enabled(owner) or Bans.read(oned.info).note(owner):
        return (
            f"belongs to {vm.owner_name}, who is banned or disabled;"
            " remove the grant, and revoke the secrets that the VM already has"
        )
    if any(number_of(vm.element, f"PERMISSIONS/{right}") for right in _UNSAFE_PERMISSIONS):
        return f"has too many rights; run: onevm chmod {vm.vm_id} 600"
    for action in vm.element.findall("TEMPLATE/SCHED_ACTION"):
        if text_of(action, "ACTION").lower() in _MEMORY_DUMP_ACTIONS:
            return "has a scheduled action that would write its memory to a disk; remove that"
    for rule in oned.info("one.acl.info"):
        if _covers(rule, vm) and _admits_others(oned, rule, vm):
            return (
                f"is open to other users through the ACL rule {printable(text_of(rule, 'STRING'))};"
                " narrow that rule, or give the VM another group"
            )
    return ""


def _rule_bits(rule: Element, name: str) -> int:
    """Return a hexadecimal field of an ACL rule as an integer."""
    return int(text_of(rule, name), 16)


def _covers(rule: Element, vm: Vm) -> bool:
    """Return whether an ACL rule grants USE, MANAGE or ADMIN on this VM.

    In the rule's RESOURCE, the bits below ``_VM`` are its scope: all objects, a group's, or one ID.
    """
    resource = _rule_bits(rule, "RESOURCE")
    scopes = (_ALL, _GROUP | number_of(vm.element, "GID"), _INDIVIDUAL | vm.vm_id)
    return (
        bool(resource & _VM and _rule_bits(rule, "RIGHTS") & _ACCESS_RIGHTS)
        and resource % _VM in scopes
    )


def _admits_others(oned: Client, rule: Element, vm: Vm) -> bool:
    """Return whether an ACL rule applies to anyone but the owner, admins and serveradmin.

    Admins of the owner's group count as admins, because they can set the owner's password.
    """

    def members(group_id: int, kind: str) -> "set[int]":
        id_elements = oned.info("one.group.info", group_id).findall(f"{kind}/ID")
        return {number_of(user, ".") for user in id_elements}

    grantee = _rule_bits(rule, "USER")
    if grantee & _ALL:
        return True
    admitted = members(grantee & _ID_MASK, "USERS") if grantee & _GROUP else {grantee & _ID_MASK}
    owner_group_id = number_of(oned.info("one.user.info", vm.owner), "GID")
    admins = members(_ADMIN_GROUP, "USERS") | members(owner_group_id, "ADMINS")
    return bool(admitted - admins - {vm.owner, serveradmin.ID})
