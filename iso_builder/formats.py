"""Refuse files stored by a newer b2ct, instead of misreading or overwriting them.

A stored JSON object has its format version under the key ``format``; without the key, the version
is 1. The version rises only if an older reader would misread the object, not for a new key.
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
    """Raise ``error(message, hint)`` if a dict, or its JSON text, has an unknown format.

    ``origin`` names the file in the message; ``known`` is the highest version that the caller
    reads. Other damage is left to the caller, which knows the remedy.
    """
    if isinstance(content, bytes | str):
        try:
            content = json.loads(content)
        except (ValueError, RecursionError):
            return
    version = content.get("format", 1) if isinstance(content, dict) else 1
    if str(version) not in map(str, range(1, known + 1)):
        raise error(
            f"{origin} was written by a newer b2ct: it has format {version!a:.20},"
            f" and this b2ct reads up to format {known}",
            "update b2ct",
        )
