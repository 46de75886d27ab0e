"""Judge XML that somebody else has written, before a parser spends time and memory on it."""

from __future__ import annotations

import re
from typing import Final

#: A parser copies a namespace into the name of each element.
_LONG_NAMESPACE: Final = re.compile(
    rb"""xmlns(?:[^=\s<]{999}|[^=\s<]*+\s*+=\s*+(?:"[^"]{999}|'[^']{999}))"""
)


def markup(text: bytes) -> bytes:
    """Return XML with its markup in ASCII, also if it is UTF-16; for counting, not for parsing."""
    return text.replace(b"\0", b"")


def elements(text: bytes) -> int:
    """Return how many elements the :func:`markup` of a document has at most."""
    return text.count(b"<") - text.count(b"</")


def excess(text: bytes, most_elements: int) -> str:
    """Return why the :func:`markup` of a document must not be parsed; empty if it may."""
    if b"<!DOCTYPE" in text:
        return "a DOCTYPE, which can refer to other files"
    if elements(text) > most_elements:
        return f"more than {most_elements:,} XML elements"
    if text.count(b"=") > 2 * most_elements:
        return f"more than {2 * most_elements:,} XML attributes"
    if _LONG_NAMESPACE.search(text):
        return "an XML namespace of a thousand characters or more"
    return ""
