"""Reads OpenNebula's oned.conf and monitord.conf, and changes single attributes in them.

The syntax is that of OpenNebula's templates: ``NAME = value`` and ``NAME = [ KEY = value, … ]``,
values quoted or bare, comments from ``#`` to the end of a line. Some attributes occur several times
(``VM_MAD``, ``TM_MAD_CONF``); their key ``NAME`` identifies them. Others are lists with one
value on each line (``VM_RESTRICTED_ATTR``); they are only added to. All other text, including
comments, is kept.

In quotes, ``\\"`` stands for a quote; any other backslash is an ordinary character for oned.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

_BLANK = re.compile(r"(?:\s+|#[^\n]*)+")
_NAME = re.compile(r"[A-Za-z_][A-Za-z0-9_.-]*")
_QUOTED = re.compile(r'"((?:\\"|[^"])*)"')
_BARE = re.compile(r"[^\s#\[\]=,\"]+")
_NUMBER = re.compile(r"-?\d+(?:\.\d+)?")
_SECRET = re.compile(r'(\bPASSWD\s*=\s*)("(?:\\"|[^"])*"|[^\s,\]#]+)', re.IGNORECASE)
#: The attributes of which oned reads every line, even if the package's file has only one.
_LIST = re.compile(r".*_ATTR|QUOTA_VM_ATTRIBUTE")

if TYPE_CHECKING:
    Scalar = str | int | float
    Value = Scalar | Mapping[str, Scalar]


class ConfError(Exception):
    """The text or the settings are not valid."""


@dataclass(frozen=True)
class Piece:
    """A value and its position in the text."""

    value: str
    start: int
    end: int


@dataclass(frozen=True)
class Entry:
    """An attribute. ``keys`` are those of a vector attribute, None for a single value.

    ``end`` is the end of the value, or the position after a vector's closing bracket.
    """

    name: str
    start: int
    end: int
    single: Piece | None = None
    keys: dict[str, Piece] | None = field(default=None)


class _Reader:
    def __init__(self, text: str) -> None:
        self.text = text
        self.at = 0

    def fail(self, what: str) -> ConfError:
        return ConfError(f"line {self.text.count(chr(10), 0, self.at) + 1}: {what}")

    def blank(self) -> None:
        if match := _BLANK.match(self.text, self.at):
            self.at = match.end()

    def take(self, literal: str) -> bool:
        self.blank()
        if self.text.startswith(literal, self.at):
            self.at += len(literal)
            return True
        return False

    def name(self) -> str:
        self.blank()
        match = _NAME.match(self.text, self.at)
        if not match:
            raise self.fail("a name is expected here")
        self.at = match.end()
        return match[0].upper()

    def value(self) -> Piece:
        self.blank()
        start = self.at
        if match := _QUOTED.match(self.text, start):
            self.at = match.end()
            return Piece(match[1].replace('\\"', '"'), start, self.at)
        if match := _BARE.match(self.text, start):
            self.at = match.end()
            return Piece(match[0], start, self.at)
        raise self.fail("a value is expected here")

    def entry(self) -> Entry:
        start = self.at
        name = self.name()
        if not self.take("="):
            raise self.fail(f"an = is expected after {name}")
        if not self.take("["):
            piece = self.value()
            return Entry(name, start, piece.end, single=piece)
        keys: dict[str, Piece] = {}
        while not self.take("]"):
            key = self.name()
            if not self.take("="):
                raise self.fail(f"an = is expected after {key}")
            keys[key] = self.value()
            self.take(",")
        return Entry(name, start, self.at, keys=keys)


def parse(text: str) -> list[Entry]:
    """Return all attributes of a text in their order.

    :raises ConfError: the text does not have this syntax.
    """
    reader = _Reader(text)
    entries = []
    reader.blank()
    while reader.at < len(text):
        entries.append(reader.entry())
        reader.blank()
    return entries


def written(value: Scalar) -> str:
    """Return a value in oned's syntax: numbers bare, all others quoted.

    :raises ConfError: the value ends in a backslash, which would escape the closing quote.
    """
    text = str(value)
    if not isinstance(value, bool) and _NUMBER.fullmatch(text):
        return text
    if isinstance(value, bool):
        text = "yes" if value else "no"
    if text.endswith("\\"):
        raise ConfError("a value that ends in a backslash cannot be written in this file")
    return '"' + text.replace('"', '\\"') + '"'


def _same(piece: Piece, value: Scalar) -> bool:
    plain = ("yes" if value else "no") if isinstance(value, bool) else str(value)
    return piece.value == plain


def _vector(name: str, keys: Mapping[str, Scalar]) -> str:
    lines = ",\n".join(f"    {key} = {written(value)}" for key, value in keys.items())
    return f"{name} = [\n{lines} ]"


def _chosen(entries: list[Entry], name: str, value: Scalar | Mapping[str, Scalar]) -> Entry | None:
    """Return the entry to change; None if it does not exist yet."""
    matching = [entry for entry in entries if entry.name == name]
    if isinstance(value, Mapping) and "NAME" in value:
        label = str(value["NAME"])
        matching = [
            e for e in matching if e.keys and "NAME" in e.keys and e.keys["NAME"].value == label
        ]
    elif _LIST.fullmatch(name) and not isinstance(value, Mapping):
        matching = [e for e in matching if e.single and _same(e.single, value)][:1]
    if len(matching) > 1:
        raise ConfError(f"{name} occurs {len(matching)} times; identify one of them by its NAME")
    if matching and (matching[0].keys is not None) != isinstance(value, Mapping):
        kind = "a list of keys" if matching[0].keys is not None else "a single value"
        raise ConfError(f"{name} is {kind} in the file, but not in the settings")
    return matching[0] if matching else None


def _changes(
    entry: Entry, value: Scalar | Mapping[str, Scalar], replace: bool
) -> list[tuple[int, int, str]]:
    """Return the replacements as (start, end, text)."""
    if not isinstance(value, Mapping):
        assert entry.single is not None
        piece = entry.single
        return [] if _same(piece, value) else [(piece.start, piece.end, written(value))]
    assert entry.keys is not None
    stray = set(entry.keys) - set(value)
    if replace and stray:
        return [(entry.start, entry.end, _vector(entry.name, value))]
    changes = []
    more = ""
    for key, one in value.items():
        if key not in entry.keys:
            more += f",\n    {key} = {written(one)}"
        elif not _same(entry.keys[key], one):
            changes.append((entry.keys[key].start, entry.keys[key].end, written(one)))
    if more:
        last = max((piece.end for piece in entry.keys.values()), default=entry.end - 1)
        changes.append((last, last, more if entry.keys else more.lstrip(",")))
    return changes


def _each(settings: Mapping[str, Value | list[Value]]) -> Iterator[tuple[str, Value]]:
    """Iterate over the names and values; a list has one value for each occurrence."""
    for name, value in settings.items():
        for one in value if isinstance(value, list) else [value]:
            yield name, one


def merged(
    text: str,
    settings: Mapping[str, Value | list[Value]],
    replace: frozenset[str] = frozenset(),
) -> str:
    """Return the text with these settings: values changed in place, new attributes at the end.

    :param replace: names of vector attributes that keep only the keys in the settings.
    :raises ConfError: the text does not have this syntax, or the entry to change is ambiguous.
    """
    for name, value in _each(settings):
        entry = _chosen(parse(text), name, value)
        if entry is None:
            line = (
                _vector(name, value) if isinstance(value, Mapping) else f"{name} = {written(value)}"
            )
            text = text + ("" if not text or text.endswith("\n") else "\n") + line + "\n"
            continue
        for start, end, new in sorted(_changes(entry, value, name in replace), reverse=True):
            text = text[:start] + new + text[end:]
    _verify(text, settings)
    return text


def _verify(text: str, settings: Mapping[str, Value | list[Value]]) -> None:
    """Parse the result again, and raise an error unless it contains the settings."""
    entries = parse(text)
    for name, value in _each(settings):
        entry = _chosen(entries, name, value)
        good = entry is not None and (
            all(
                key in (entry.keys or {}) and _same((entry.keys or {})[key], one)
                for key, one in value.items()
            )
            if isinstance(value, Mapping)
            else entry.single is not None and _same(entry.single, value)
        )
        if not good:
            raise ConfError(f"{name} cannot be written in this file")


def without_secrets(text: str) -> str:
    """Return the text with hidden passwords, for a diff."""
    return _SECRET.sub(r"\1********", text)
