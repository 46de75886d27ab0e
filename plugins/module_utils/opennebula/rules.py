"""ACL rules as the numbers that oned stores."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any
from xml.etree.ElementTree import Element

from ansible_collections.b2ct.cloud.plugins.module_utils.node.client import OneError
from ansible_collections.b2ct.cloud.plugins.module_utils.node.user_text import text_of

_ONE = 0x100000000
_GROUP = 0x200000000
_ALL = 0x400000000
_CLUSTER = 0x800000000
_NO_ID = 0xFFFFFFFF
#: In the order of oned's bits, from the 37th on; without ACL and HOOK, which have no rules.
_BITS = (
    "VM", "HOST", "NET", "IMAGE", "USER", "TEMPLATE", "GROUP", None, "DATASTORE", "CLUSTER",
    "DOCUMENT", "ZONE", "SECGROUP", "VDC", "VROUTER", "MARKETPLACE", "MARKETPLACEAPP", "VMGROUP",
    "VNTEMPLATE", None, "BACKUPJOB",
)  # fmt: skip
RESOURCES = {name: 0x1000000000 << at for at, name in enumerate(_BITS) if name}
RIGHTS = {"USE": 1, "MANAGE": 2, "ADMIN": 4, "CREATE": 8}
_KINDS = {
    "HOST": "host",
    "NET": "network",
    "IMAGE": "image",
    "USER": "user",
    "TEMPLATE": "template",
    "GROUP": "group",
    "DATASTORE": "datastore",
    "CLUSTER": "cluster",
    "SECGROUP": "security group",
}


def scope(rule: Mapping[str, Any], number: Callable[[str, str], int]) -> tuple[int, int, int]:
    """Return users, resources and zone of a rule, which identify it.

    :param number: returns the ID for a kind of object and a name.
    """

    def ident(kind: str, name: str) -> int:
        found = int(name) if name.isdigit() else number(kind, name)
        return _NO_ID if found < 0 else found

    return _who(rule["users"], ident), _what(rule, ident), _zone(rule.get("zone", "#0"))


def is_complete(parts: tuple[int, ...]) -> bool:
    """Return whether all objects of a scope exist. In check mode, they need not."""
    return all(part & _NO_ID != _NO_ID for part in parts)


def rights(rule: Mapping[str, Any]) -> int:
    """Return the rights of a rule."""
    return sum(RIGHTS[name] for name in set(rule["rights"]))


def scope_of(rule: Element) -> tuple[int, ...]:
    """Return users, resources and zone of one of oned's rules."""
    return tuple(int(text_of(rule, tag, "0"), 16) for tag in ("USER", "RESOURCE", "ZONE"))


def rights_of(rule: Element) -> int:
    """Return the rights of one of oned's rules."""
    return int(text_of(rule, "RIGHTS", "0"), 16)


def _who(users: str, ident: Callable[[str, str], int]) -> int:
    sign = users[:1]
    name = users[1:]
    if users == "*":
        return _ALL
    if sign in ("@", "#") and name:
        return _GROUP | ident("group", name) if sign == "@" else _ONE | ident("user", name)
    raise OneError(f"users {users!r} is not valid", "write *, @group or #user, in quotes")


def _what(rule: Mapping[str, Any], ident: Callable[[str, str], int]) -> int:
    resources = sorted(set(rule["resources"]))
    bits = sum(RESOURCES[name] for name in resources)
    which = rule.get("which", "*")
    sign = which[:1]
    name = which[1:]
    if which == "*":
        return bits | _ALL
    if sign == "@" and name:
        return bits | _GROUP | ident("group", name)
    if sign == "%" and name:
        return bits | _CLUSTER | ident("cluster", name)
    if sign != "#" or not name:
        raise OneError(
            f"which {which!r} is not valid", "write *, @group, %cluster or #name, in quotes"
        )
    if name.isdigit():
        return bits | _ONE | int(name)
    if len(resources) != 1 or resources[0] not in _KINDS:
        raise OneError(
            f"which '#{name}' is a name, but there are several kinds of resources",
            "list one kind of resource, or write the ID",
        )
    return bits | _ONE | ident(_KINDS[resources[0]], name)


def _zone(zone: str) -> int:
    if zone == "*":
        return _ALL
    if zone[:1] == "#" and zone[1:].isdigit():
        return _ONE | int(zone[1:])
    raise OneError(f"zone {zone!r} is not valid", "write * or #0, in quotes")
