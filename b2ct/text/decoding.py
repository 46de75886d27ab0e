"""Decode text files as editors and spreadsheets save them."""

from __future__ import annotations

import codecs
import math
from typing import Final

#: Latin-1 accepts any bytes, so there is always a match, and callers can report the zero byte.
_WITH_ZERO_BYTES: Final = ["utf_16", "utf_32", "utf_16_le", "utf_16_be", "utf_8", "latin_1"]


def decode_text(content: bytes) -> str:
    """Return the text of UTF-8, UTF-16, UTF-32 or Windows-1252, without a BOM."""
    if b"\0" in content:
        from charset_normalizer import from_bytes  # slow to import

        return str(from_bytes(content, cp_isolation=_WITH_ZERO_BYTES, threshold=math.inf).best())
    # charset_normalizer must not guess here: it takes UTF-8 with a zero-width space for
    # Windows-1252, and finds no encoding for short lists in other code pages.
    try:
        return content.decode("utf-8-sig")
    except UnicodeDecodeError:
        return content.removeprefix(codecs.BOM_UTF8).decode("cp1252", "replace")
