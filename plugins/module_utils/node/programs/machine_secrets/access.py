"""Who could get at the secrets of a VM, besides its owner and the admins."""

from xml.etree.ElementTree import Element

from ... import serveradmin
from ...bans import Bans, is_enabled
from ...client import Client
from ...user_text import number_of, printable, text_of
from ...vms import Machine

#: USE opens the console. ADMIN lets the owner save the memory.
_TOO_MUCH = ("OWNER_A", "GROUP_U", "GROUP_M", "GROUP_A", "OTHER_U", "OTHER_M", "OTHER_A")
_SAVING = ("suspend", "stop", "snapshot-create")
#: The bits of an ACL rule (src/acl/AclRule.cc), and its rights USE, MANAGE and ADMIN.
_INDIVIDUAL = 1 << 32
_GROUP = 1 << 33
_ALL = 1 << 34
_VM = 1 << 36
_ACCESS = 0b111
_ID = _INDIVIDUAL - 1
_ADMIN_GROUP = 0


def objection(oned: Client, machine: Machine) -> str:
    """Return why a VM must not have secrets."""
    owner = oned.info("one.user.info", machine.owner)
    if not is_enabled(owner) or Bans.read(oned.info).note(owner):
        return (
            f"belongs to {machine.owner_name}, who is banned or disabled;"
            " remove the grant, and revoke the secrets that the VM already has"
        )
    if any(number_of(machine.element, f"PERMISSIONS/{right}") for right in _TOO_MUCH):
        return f"has too many rights; run: onevm chmod {machine.number} 600"
    for action in machine.element.findall("TEMPLATE/SCHED_ACTION"):
        if text_of(action, "ACTION").lower() in _SAVING:
            return "has a scheduled action that would write its memory to a disk; remove that"
    for rule in oned.info("one.acl.info"):
        if _covers(rule, machine) and _admits_others(oned, rule, machine):
            return (
                f"is open to other users through the ACL rule {printable(text_of(rule, 'STRING'))};"
                " narrow that rule, or give the VM another group"
            )
    return ""


def _bits(rule: Element, name: str) -> int:
    return int(text_of(rule, name), 16)


def _covers(rule: Element, machine: Machine) -> bool:
    resource = _bits(rule, "RESOURCE")
    scopes = (_ALL, _GROUP | number_of(machine.element, "GID"), _INDIVIDUAL | machine.number)
    return bool(resource & _VM and _bits(rule, "RIGHTS") & _ACCESS) and resource % _VM in scopes


def _admits_others(oned: Client, rule: Element, machine: Machine) -> bool:
    """Return whether a rule is for other users. A group's admin can set its users' passwords."""

    def members(group: int, kind: str) -> "set[int]":
        listed = oned.info("one.group.info", group).findall(f"{kind}/ID")
        return {number_of(user, ".") for user in listed}

    who = _bits(rule, "USER")
    if who & _ALL:
        return True
    admitted = members(who & _ID, "USERS") if who & _GROUP else {who & _ID}
    own_group = number_of(oned.info("one.user.info", machine.owner), "GID")
    admins = members(_ADMIN_GROUP, "USERS") | members(own_group, "ADMINS")
    return bool(admitted - admins - {machine.owner, serveradmin.ID})
