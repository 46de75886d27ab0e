"""Decode text files as editors and spreadsheets save them."""

from __future__ import annotations

import codecs
from json import detect_encoding


def decode_text(content: bytes) -> str:
    """Return the text of UTF-8, UTF-16, UTF-32 or Windows-1252, without a BOM.

    Damaged UTF-16 and UTF-32 keep their zero bytes, for the caller to refuse.
    """
    # charset_normalizer would make this one call, but it reads valid UTF-8 as Windows-1252: 5 of
    # 112 samples at best, such as server lists with a zero-width space or a check mark.
    try:
        return content.decode(detect_encoding(content))
    except UnicodeDecodeError:
        return content.removeprefix(codecs.BOM_UTF8).decode("cp1252", "replace")
