"""Refuse what a newer b2ct has stored, instead of misreading or overwriting it.

A stored JSON object names the version of its format under the key ``format``; without the key it
has format 1. The version rises only if an older reader would go wrong, not for a new key.
"""

from __future__ import annotations

import json
from collections.abc import Callable

from iso_builder.errors import MediaError


def refuse_newer(
    content: object,
    origin: object,
    error: Callable[[str, str], Exception] = MediaError,
    known: int = 1,
) -> None:
    """Raise ``error(message, hint)`` if an object, or its JSON text, has an unknown format.

    Other damage is left to the caller, who knows the remedy.
    """
    if isinstance(content, bytes | str):
        try:
            content = json.loads(content)
        except (ValueError, RecursionError):
            return
    found = content.get("format", 1) if isinstance(content, dict) else 1
    if str(found) not in map(str, range(1, known + 1)):
        raise error(
            f"{origin} was written by a newer b2ct: it has format {found!a:.20},"
            f" and this b2ct reads up to format {known}",
            "update b2ct",
        )
