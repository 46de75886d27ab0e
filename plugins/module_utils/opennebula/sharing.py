"""Lets the users of a virtual network use its security groups.

oned refuses a NIC unless its owner may use each of them (VirtualMachineNic::authorize), and a new
group is private. An ACL rule leaves the group's owner and mode as the admin has set them. It shows
users nothing new, because oned copies a group's rules into each VM.
"""

from __future__ import annotations

from xml.etree.ElementTree import Element

from ..node.user_text import number_of, text_of
from . import rules
from .directory import NameLookup
from .engine import Step

_USE = rules.RIGHTS["USE"]


def share_security_groups(lookup: NameLookup, network: Element) -> list[Step]:
    """Return a step for each security group of a network, or of its ranges, that is private."""
    group_ids = set()
    for holder in (*network.findall("TEMPLATE"), *network.findall("AR_POOL/AR")):
        group_ids |= {part.strip() for part in text_of(holder, "SECURITY_GROUPS").split(",")}
    steps = []
    for group in lookup.all_of("security group"):
        group_id = text_of(group, "ID")
        if group_id not in group_ids or number_of(group, "PERMISSIONS/OTHER_U") == 1:
            continue
        rule = {"users": "*", "resources": ["SECGROUP"], "which": f"#{group_id}"}
        scope = rules.encode_scope(rule, lookup.id_of)
        existing = (found for found in lookup.rules() if rules.scope_of(found) == scope)
        if not any(rules.rights_of(found) & _USE for found in existing):
            description = f"let all users use the security group {text_of(group, 'NAME')!r}"
            steps.append(Step(description, "one.acl.addrule", rules.arguments_of(scope, _USE)))
    return steps
