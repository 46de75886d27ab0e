"""Edit kernel command lines as text.

They are not split and joined again: a vendor's ``\\x20`` in
``inst.stage2=hd:LABEL=CentOS\\x207\\x20x86_64`` must stay as it is, but shell-like parsers remove
the backslash. So these functions find the positions of arguments, and cut or replace only those.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from dataclasses import dataclass

#: Arguments that make the installer check the medium: Anaconda's dracut since EL 7, EL 6's loader.
MEDIA_CHECK = ("rd.live.check", "mediacheck")

# A word ends at white space outside of double quotes, as for the kernel.
_WORD = re.compile(r'(?:[^\s"]|"[^"]*"?)+')
_REFERENCE = re.compile(
    r'(?:(?<![A-Za-z])(?:CD)?LABEL=|/dev/disk/by-label/)(?P<label>(?:\\x[0-9A-Fa-f]{2}|[^\s:"\'\\])*)'
)
_QUOTED_REFERENCE = re.compile(
    r'(?:(?<![A-Za-z])(?:CD)?LABEL=|/dev/disk/by-label/)(?P<label>(?:\\x[0-9A-Fa-f]{2}|[^:"\\])*)'
)


@dataclass(frozen=True)
class Word:
    """One kernel argument and its position in the command line."""

    text: str
    start: int
    end: int

    @property
    def name(self) -> str:
        """The part before the ``=``, without quotes."""
        return self.text.lstrip('"').partition("=")[0]


def words(text: str) -> Iterator[Word]:
    """Yield the arguments of a command line with their positions."""
    for match in _WORD.finditer(text):
        yield Word(match[0], match.start(), match.end())


def has_argument(text: str, *names: str) -> bool:
    """Return whether there is an argument with one of these names."""
    return any(word.name in names for word in words(text))


def remove_arguments(text: str, *names: str) -> str:
    """Remove the arguments with these names, each with the white space before it."""
    kept_parts = []
    position = 0
    for word in words(text):
        if word.name in names:
            kept_parts.append(text[position : word.start].rstrip())
            position = word.end
    kept_parts.append(text[position:])
    joined = "".join(kept_parts)
    # Removing the first argument leaves the white space that followed it, so strip that.
    return joined.lstrip() if text[:1].strip() else joined


def append(text: str, more: str) -> str:
    """Return ``text`` and ``more`` with one space between them."""
    if not more:
        return text
    return f"{text.rstrip()} {more}" if text.strip() else f"{text}{more}"


def label_pattern(label: str) -> str:
    """Return a regular expression for a label whose characters may be escaped as ``\\x20``."""
    alternatives = []
    for character in label:
        escaped = "".join(f"\\\\x{byte:02x}" for byte in character.encode())
        alternatives.append(f"(?:{re.escape(character)}|(?i:{escaped}))")
    return "".join(alternatives)


def move_label(text: str, old: str, new: str) -> str:
    """Replace the volume label ``old`` by ``new`` in each ``LABEL=`` or by-label argument."""
    pattern = re.compile(
        r"(?P<kind>(?<![A-Za-z])(?:CD)?LABEL=|/dev/disk/by-label/)"
        + label_pattern(old)
        + r"(?=[:\s\"']|$)"
    )
    return pattern.sub(lambda match: match["kind"] + new, text)


def unescape(label: str) -> str:
    """Return a label without escapes such as ``\\x20``, which udev writes."""
    raw = re.sub(
        r"\\x([0-9A-Fa-f]{2})",
        lambda match: chr(int(match[1], 16)),
        label,
    )
    if raw == label:
        return label
    # Each escape stands for one byte of UTF-8.
    return raw.encode("latin-1", "replace").decode("utf-8", "replace")


def labels(text: str) -> Iterator[tuple[str, str]]:
    """Yield ``(argument name, decoded label)`` for each volume that the command line names."""
    for word in words(text):
        pattern = _QUOTED_REFERENCE if '"' in word.text else _REFERENCE
        for match in pattern.finditer(word.text):
            yield word.name, unescape(match["label"])
