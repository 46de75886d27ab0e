"""Encode ACL rules as the bit masks that oned stores."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any
from xml.etree.ElementTree import Element

from ..node.client import OneError
from ..node.user_text import number_of, text_of

_INDIVIDUAL_FLAG = 0x100000000
_GROUP_FLAG = 0x200000000
_ALL_FLAG = 0x400000000
_CLUSTER_FLAG = 0x800000000
_NO_ID = 0xFFFFFFFF
#: Resource types in the order of oned's bits, from bit 36 on. ACL and HOOK have no rules.
_RESOURCE_ORDER = (
    "VM", "HOST", "NET", "IMAGE", "USER", "TEMPLATE", "GROUP", None, "DATASTORE", "CLUSTER",
    "DOCUMENT", "ZONE", "SECGROUP", "VDC", "VROUTER", "MARKETPLACE", "MARKETPLACEAPP", "VMGROUP",
    "VNTEMPLATE", None, "BACKUPJOB",
)  # fmt: skip
RESOURCES = {name: 0x1000000000 << bit for bit, name in enumerate(_RESOURCE_ORDER) if name}
RIGHTS = {"USE": 1, "MANAGE": 2, "ADMIN": 4, "CREATE": 8}
_KIND_BY_RESOURCE = {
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


def encode_scope(rule: Mapping[str, Any], id_of: Callable[[str, str], int]) -> tuple[int, int, int]:
    """Return the (users, resources, zone) bit masks that identify a rule of site.yml.

    :param id_of: returns the ID for a kind of object and a name.
    """

    def resolve_id(kind: str, name: str) -> int:
        """Return the ID for a name or number; ``_NO_ID`` if the object does not exist yet."""
        object_id = int(name) if name.isdigit() else id_of(kind, name)
        return _NO_ID if object_id < 0 else object_id

    return (
        _encode_users(rule["users"], resolve_id),
        _encode_resources(rule, resolve_id),
        _encode_zone(rule.get("zone", "#0")),
    )


def is_complete(masks: tuple[int, ...]) -> bool:
    """Return whether all objects that an ACL rule's bit masks refer to exist.

    In check mode an object may not exist yet. Its mask then has the placeholder ``_NO_ID``.
    """
    return all(mask & _NO_ID != _NO_ID for mask in masks)


def encode_rights(rule: Mapping[str, Any]) -> int:
    """Return the rights of a rule in site.yml as a bit mask."""
    return sum(RIGHTS[name] for name in set(rule["rights"]))


def scope_of(rule: Element) -> tuple[int, ...]:
    """Return the (users, resources, zone) bit masks of an ``ACL`` element from oned."""
    return tuple(int(text_of(rule, tag, "0"), 16) for tag in ("USER", "RESOURCE", "ZONE"))


def rights_of(rule: Element) -> int:
    """Return the rights bit mask of an ``ACL`` element from oned."""
    return int(text_of(rule, "RIGHTS", "0"), 16)


def arguments_of(scope: tuple[int, ...], rights: int) -> tuple[str, ...]:
    """Return the arguments of ``one.acl.addrule`` for a scope of :func:`encode_scope`."""
    users, resources, zone = scope
    return tuple(f"{mask:x}" for mask in (users, resources, rights, zone))


def creation_rules(pool: Element, group_id: int) -> dict[int, list[str]]:
    """Return a group's rules of the form ``@group TYPES/* CREATE *``: the types by rule ID.

    ``onegroup create`` adds such a rule. Those of site.yml's ``acls`` name a single zone.
    """
    types_by_id = {}
    for rule in pool.findall("ACL"):
        users, resources, zone = scope_of(rule)
        is_groups = users == _GROUP_FLAG | group_id and rights_of(rule) == RIGHTS["CREATE"]
        if is_groups and resources & zone & _ALL_FLAG:
            types = [name for name, bit in RESOURCES.items() if resources & bit]
            types_by_id[number_of(rule, "ID")] = types
    return types_by_id


def _encode_users(users: str, resolve_id: Callable[[str, str], int]) -> int:
    """Encode a rule's ``users``, which is ``*``, ``@group`` or ``#user``, as a bit mask."""
    prefix = users[:1]
    name = users[1:]
    if users == "*":
        return _ALL_FLAG
    if prefix in ("@", "#") and name:
        return (
            _GROUP_FLAG | resolve_id("group", name)
            if prefix == "@"
            else _INDIVIDUAL_FLAG | resolve_id("user", name)
        )
    raise OneError(f"users {users!r} is not valid", "write *, @group or #user, in quotes")


def _encode_resources(rule: Mapping[str, Any], resolve_id: Callable[[str, str], int]) -> int:
    """Encode a rule's resource types and its ``which`` selector as a bit mask.

    The selector is ``*``, ``@group``, ``%cluster``, ``#ID`` or ``#name``. A name is possible only
    with a single resource type.
    """
    resources = sorted(set(rule["resources"]))
    type_bits = sum(RESOURCES[name] for name in resources)
    selector = rule.get("which", "*")
    prefix = selector[:1]
    name = selector[1:]
    if selector == "*":
        return type_bits | _ALL_FLAG
    if prefix == "@" and name:
        return type_bits | _GROUP_FLAG | resolve_id("group", name)
    if prefix == "%" and name:
        return type_bits | _CLUSTER_FLAG | resolve_id("cluster", name)
    if prefix != "#" or not name:
        raise OneError(
            f"which {selector!r} is not valid", "write *, @group, %cluster or #name, in quotes"
        )
    if name.isdigit():
        return type_bits | _INDIVIDUAL_FLAG | int(name)
    if len(resources) != 1 or resources[0] not in _KIND_BY_RESOURCE:
        raise OneError(
            f"which '#{name}' is a name, but there are several kinds of resources",
            "list one kind of resource, or write the ID",
        )
    return type_bits | _INDIVIDUAL_FLAG | resolve_id(_KIND_BY_RESOURCE[resources[0]], name)


def _encode_zone(zone: str) -> int:
    """Encode a rule's ``zone``, which is ``*`` or ``#ID``, as a bit mask."""
    if zone == "*":
        return _ALL_FLAG
    if zone[:1] == "#" and zone[1:].isdigit():
        return _INDIVIDUAL_FLAG | int(zone[1:])
    raise OneError(f"zone {zone!r} is not valid", "write * or #0, in quotes")
