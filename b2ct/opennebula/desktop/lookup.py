"""Find an object of OpenNebula by what the admin has typed."""

from __future__ import annotations

from collections.abc import Iterable
from xml.etree.ElementTree import Element

from b2ct.errors import B2ctError
from b2ct.node.user_text import printable
from b2ct.text.suggest import did_you_mean


def id_of(element: Element) -> int:
    """Return the ID of an object."""
    return int(element.findtext("ID", ""))


def find(pool: Iterable[Element], word: str, noun: str) -> Element:
    """Return the object with a name; a number is an ID, as in OpenNebula's own commands.

    :raises B2ctError: there is none, or there are several.
    """
    every = list(pool)
    tag = "ID" if word.isdecimal() else "NAME"
    matches = [element for element in every if element.findtext(tag) == word]
    if not matches:
        names = [printable(one.findtext("NAME", "")) for one in every]
        raise B2ctError(f"OpenNebula has no {noun} {word!r}", did_you_mean(word, names))
    if len(matches) > 1:
        choices = ", ".join(f"{id_of(one)} (of {one.findtext('UNAME')})" for one in matches)
        raise B2ctError(
            f"more than one {noun} has the name {word!r}", f"use its ID: {printable(choices)}"
        )
    return matches[0]
