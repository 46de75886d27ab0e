"""Find an OpenNebula object by the name or ID that the admin entered."""

from __future__ import annotations

from collections.abc import Iterable
from xml.etree.ElementTree import Element

from b2ct.errors import B2ctError
from b2ct.shared.node.user_text import printable
from b2ct.shared.suggest import did_you_mean


def id_of(element: Element) -> int:
    """Return the ID in the XML of an OpenNebula object."""
    return int(element.findtext("ID", ""))


def find(pool: Iterable[Element], name_or_id: str, kind: str) -> Element:
    """Return the object with this name or ID. Digits mean an ID, as in OpenNebula's CLI.

    :raises B2ctError: no object matches, or several do.
    """
    elements = list(pool)
    tag = "ID" if name_or_id.isdecimal() else "NAME"
    matches = [element for element in elements if element.findtext(tag) == name_or_id]
    if not matches:
        names = [printable(element.findtext("NAME", "")) for element in elements]
        raise B2ctError(f"OpenNebula has no {kind} {name_or_id!r}", did_you_mean(name_or_id, names))
    if len(matches) > 1:
        choices = ", ".join(
            f"{id_of(element)} (of {element.findtext('UNAME')})" for element in matches
        )
        raise B2ctError(
            f"more than one {kind} has the name {name_or_id!r}", f"use its ID: {printable(choices)}"
        )
    return matches[0]
