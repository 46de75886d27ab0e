"""Keeps the wiring of a user's network or reservation when the user edits it.

oned clears each attribute that an update omits or leaves empty, such as ``VLAN_ID``.
"""

from xml.etree.ElementTree import Element

from ...user_text import number_of, numbers_in, text_of
from . import templates
from .attributes import sections, single_values, violations
from .questions import Caller
from .table import USER, Table
from .values import RejectionError

_GROUPS = "SECURITY_GROUPS"
#: oned adds these to a range's XML, but does not store them.
_COMPUTED = ("LEASES", "USED_LEASES")


def with_stored_wiring(
    table: Table, template: templates.Template, network: Element, *, appends: bool
) -> templates.Template:
    """Return the update of a network, which keeps the stored value of all that a user may not set.

    :param appends: whether oned keeps what the update omits. From 7.4, it refuses an update with a
        VLAN that no rule grants to the user's group, even the stored one (SharedAPI.cc).
    """
    stored = templates.of_element(network.find("TEMPLATE"))
    wiring: templates.Template = [
        (violation.path, violation.value)
        for violation in violations(table, "network", stored)
        if violation.kind != USER and "/" not in violation.path
    ]
    replaced = _replacing(template, wiring)
    return [attribute for attribute in replaced if not (appends and attribute in wiring)]


def with_parent_groups(
    template: templates.Template, network: Element, caller: Caller
) -> templates.Template:
    """Return the update of a network; a reservation keeps the security groups of its parent."""
    if not _is_reservation(network):
        return template
    stored_groups = text_of(network, f"TEMPLATE/{_GROUPS}")
    groups = (*single_values(template, _GROUPS), stored_groups)[0]
    removed = set(numbers_in(stored_groups)) - set(numbers_in(groups))
    if removed:
        parent = caller.read("vn", number_of(network, "PARENT_NETWORK_ID"))
        if removed & set(numbers_in(text_of(parent, f"TEMPLATE/{_GROUPS}"))):
            raise RejectionError(f"a reservation keeps the {_GROUPS} of its parent network")
    return _replacing(template, [(_GROUPS, groups)])


def _replacing(template: templates.Template, new: templates.Template) -> templates.Template:
    """Return a template with new attributes in place of all those with the same names."""
    names = {name for name, _ in new}
    return [attribute for attribute in template if attribute[0].upper() not in names] + new


def stored_ranges(network: Element) -> templates.Template:
    """Return the address ranges of a network as sections named ``AR``."""
    return [
        (name, {key: value for key, value in content.items() if key not in _COMPUTED})
        for name, content in templates.of_element(network.find("AR_POOL"))
        if not isinstance(content, str)
    ]


def with_stored_range(
    table: Table, template: templates.Template, network: Element
) -> templates.Template:
    """Return the update of address ranges, with the stored value of all that a user may not set."""
    ranges = {stored.get("AR_ID"): stored for stored in sections(stored_ranges(network), "AR")}
    updates: templates.Template = []
    for update in sections(template, "AR"):
        stored = ranges.get(update.get("AR_ID"))
        if stored is None:
            raise RejectionError("AR/AR_ID must be the ID of one of the network's address ranges")
        merged = {}
        for key in {**stored, **update}:
            entry = table.entry("range", f"AR/{key}")
            is_editable = entry and entry.form and not (key == _GROUPS and _is_reservation(network))
            source = update if is_editable else stored
            if key in source:
                merged[key] = source[key]
        updates.append(("AR", merged))
    return updates


def _is_reservation(network: Element) -> bool:
    return number_of(network, "PARENT_NETWORK_ID") >= 0
