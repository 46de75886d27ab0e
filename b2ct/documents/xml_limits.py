"""Check the size of untrusted XML before a parser spends time and memory on it."""

from __future__ import annotations

import re
from typing import Final

#: A parser copies a namespace into the name of each element.
_LONG_NAMESPACE: Final = re.compile(
    rb"""xmlns(?:[^=\s<]{999}|[^=\s<]*+\s*+=\s*+(?:"[^"]{999}|'[^']{999}))"""
)


def ascii_markup(text: bytes) -> bytes:
    """Return XML without NUL bytes, so that its markup is ASCII even if it was UTF-16.

    The result is only good for counting and searching tags, not for parsing.
    """
    return text.replace(b"\0", b"")


def count_elements(text: bytes) -> int:
    """Return an upper bound on the number of elements in :func:`ascii_markup` output."""
    return text.count(b"<") - text.count(b"</")


def exceeded_limit(text: bytes, max_elements: int) -> str:
    """Return why :func:`ascii_markup` output is unsafe to parse, or "" if it is safe."""
    if b"<!DOCTYPE" in text:
        return "a DOCTYPE, which can refer to other files"
    if count_elements(text) > max_elements:
        return f"more than {max_elements:,} XML elements"
    if text.count(b"=") > 2 * max_elements:
        return f"more than {2 * max_elements:,} XML attributes"
    if _LONG_NAMESPACE.search(text):
        return "an XML namespace of a thousand characters or more"
    return ""
