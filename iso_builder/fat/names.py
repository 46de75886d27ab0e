"""FAT file names: validity, case-insensitive collisions, and the 8.3 aliases of long names."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Sequence

#: The maximum length of a long name, in UTF-16 code units.
LONG_NAME_LIMIT = 255
LABEL_LIMIT = 11

_SHORT_LEGAL = frozenset("ABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789!#$%&'()-@^_`{}~")
_LONG_ILLEGAL = frozenset('"*/:<>?\\|\x7f')
_VALID_LABEL = re.compile(r"[A-Z0-9_-]{1,11}")


def label_problem(label: str) -> str | None:
    """Return why ``label`` cannot be the volume label of a USB key; None if it can.

    FAT itself allows a few more characters (blank, ``$``, quotes…); they are refused because
    the label is also written on kernel command lines and in boot menus, where they need
    escapes that boot loaders do not agree on.
    """
    if not label:
        return "a volume label needs at least one character"
    if len(label) > LABEL_LIMIT:
        return f"the volume label {label!r} has {len(label)} characters, FAT holds {LABEL_LIMIT}"
    if not _VALID_LABEL.fullmatch(label):
        return f"the volume label {label!r} may hold only A-Z, 0-9, '-' and '_'"
    return None


def name_problem(name: str) -> str | None:
    """Return why ``name`` is invalid for a file or folder on FAT; None if it is valid."""
    try:
        units = len(name.encode("utf-16-le")) // 2
    except UnicodeEncodeError:
        return "its name is not valid Unicode"
    if name in ("", ".", ".."):
        return "it has no name"
    if units > LONG_NAME_LIMIT:
        return f"its name is longer than {LONG_NAME_LIMIT} characters"
    illegal_chars = sorted({char for char in name if char in _LONG_ILLEGAL or ord(char) < 0x20})
    if illegal_chars:
        quoted = ", ".join(repr(char) for char in illegal_chars)
        return f"its name holds {quoted}, which FAT does not allow"
    if name[-1] in ". " or name[0] == " ":
        return "its name begins with a blank or ends with a blank or dot, which FAT drops"
    return None


def fold(name: str) -> str:
    """Return a name in upper case as FAT compares it: names with equal results collide."""
    folded = []
    for char in name:
        upper = char.upper()
        folded.append(upper if len(upper) == 1 else char)
    return "".join(folded)


def short_names(names: Sequence[str]) -> list[bytes]:
    """Return the 11-byte 8.3 name for each of the valid ``names`` of one folder.

    A name that fits 8.3 apart from its case is kept. The others get a numeric tail (``TREEIN~1``)
    that is unique in the folder.
    """
    exact_names = [_exact_short_name(fold(name)) for name in names]
    used = {short for short in exact_names if short is not None}
    tail_counts: Counter[tuple[str, str]] = Counter()
    result: list[bytes] = []
    for name, exact in zip(names, exact_names, strict=True):
        short = exact
        if short is None:
            base, extension = _short_name_basis(name)
            while short is None or short in used:
                tail_counts[base, extension] += 1
                tail = f"~{tail_counts[base, extension]}"
                short = _pack_short_name(base[: 8 - len(tail)] + tail, extension)
            used.add(short)
        result.append(short)
    return result


def is_stored_short(name: str, short: bytes) -> bool:
    """Return whether the 8.3 name is exactly ``name``, so that no long name is needed."""
    base = short[:8].rstrip(b" ")
    extension = short[8:].rstrip(b" ")
    return name == (base + (b"." + extension if extension else b"")).decode("ascii")


def _pack_short_name(base: str, extension: str) -> bytes:
    return f"{base:<8}{extension:<3}".encode("ascii")


def _exact_short_name(upper_name: str) -> bytes | None:
    """Return the 11-byte form of an upper-case name that already fits 8.3, else None."""
    base, dot, extension = upper_name.partition(".")
    is_legal = _SHORT_LEGAL.issuperset(base) and _SHORT_LEGAL.issuperset(extension)
    if is_legal and 1 <= len(base) <= 8 and len(extension) <= 3 and bool(dot) == bool(extension):
        return _pack_short_name(base, extension)
    return None


def _short_name_basis(name: str) -> tuple[str, str]:
    """Return the (base, extension) from which a long name's 8.3 alias is derived."""

    def replace_illegal(text: str) -> str:
        return "".join(char if char in _SHORT_LEGAL else "_" for char in text)

    stem = fold(name).lstrip(".").replace(" ", "")
    base, dot, extension = stem.rpartition(".")
    if not dot:
        base = stem
        extension = ""
    return replace_illegal(base.replace(".", ""))[:6] or "_", replace_illegal(extension)[:3]
