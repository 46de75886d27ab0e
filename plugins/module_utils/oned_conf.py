"""Reads OpenNebula's oned.conf and monitord.conf, and changes single attributes in them.

The syntax is that of OpenNebula's templates: ``NAME = value`` and ``NAME = [ KEY = value, … ]``,
values quoted or bare, comments from ``#`` to the end of a line. Some attributes occur several times
(``VM_MAD``, ``TM_MAD_CONF``); their key ``NAME`` identifies them. Others are lists with one
value on each line (``VM_RESTRICTED_ATTR``); they are only added to. All other text, including
comments, is kept.

In quotes, ``\\"`` stands for a quote; any other backslash is an ordinary character for oned.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import TYPE_CHECKING

_BLANK = re.compile(r"(?:\s+|#[^\n]*)+")
_NAME = re.compile(r"[A-Za-z_][A-Za-z0-9_.-]*")
_QUOTED = re.compile(r'"((?:\\"|[^"])*)"')
_BARE = re.compile(r"[^\s#\[\]=,\"]+")
_NUMBER = re.compile(r"-?\d+(?:\.\d+)?")
_SECRET = re.compile(r'(\bPASSWD\s*=\s*)("(?:\\"|[^"])*"|[^\s,\]#]+)', re.IGNORECASE)
#: The attributes of which oned reads every line, even if the package's file has only one.
_LIST = re.compile(r".*_ATTR|QUOTA_VM_ATTRIBUTE")
#: A value's address, its former text and the one that b2ct wrote. As a comment, the note is
#: written together with the value, and goes when a new package replaces the file.
SECRET_NOTE = "# Changed by b2ct (secret)"  # noqa: S105 - it marks one
_NOTE = re.compile(r"^# Changed by b2ct(?: \(secret\))?: (.*)\n", re.MULTILINE)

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
    keys: dict[str, Piece] | None = None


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
    entries = parse(text)
    for name, value in _each(settings):
        entry = _chosen(entries, name, value)
        if entry is None or _changes(entry, value, replace=False):
            raise ConfError(f"{name} cannot be written in this file")
    return text


def only(text: str, settings: Mapping[str, Value | list[Value]], *, secret: bool = False) -> str:
    """Return the text with these settings, and without those of earlier calls."""
    original = _put_back(text)
    changed = merged(original, settings)
    before = _values(original)
    after = _values(changed)
    if after == _values(text):
        return text
    notes = ([key, before.get(key), new] for key, new in after.items() if before.get(key) != new)
    head = SECRET_NOTE if secret else "# Changed by b2ct"
    return "\n".join([changed.removesuffix("\n"), *(f"{head}: {json.dumps(n)}" for n in notes), ""])


def _pieces(entry: Entry) -> dict[str, Piece]:
    """Return the values of an attribute by addresses such as ``VM_MAD/kvm/TYPE``."""
    if entry.single:
        label = f"/{entry.single.value}" if _LIST.fullmatch(entry.name) else ""
        return {entry.name + label: entry.single}
    keys = entry.keys or {}
    label = f"/{keys['NAME'].value}" if "NAME" in keys else ""
    return {f"{entry.name}{label}/{key}": piece for key, piece in keys.items()}


def _values(text: str) -> dict[str, str]:
    return {key: text[p.start : p.end] for one in parse(text) for key, p in _pieces(one).items()}


def _put_back(text: str) -> str:
    """Undo the noted changes, but for values that somebody has changed since."""
    try:
        notes = {(key, new): old for key, old, new in map(json.loads, _NOTE.findall(text))}
    except (ValueError, TypeError):
        raise ConfError("a comment «Changed by b2ct» is damaged; remove it") from None
    text = _NOTE.sub("", text)
    for entry in reversed(parse(text)):
        pieces = _pieces(entry)
        now = [text[piece.start : piece.end] for piece in pieces.values()]
        former = [notes.pop(pair, pair[1]) for pair in zip(pieces, now)]
        if former and not any(former):
            text = text[: entry.start] + text[entry.end :].removeprefix("\n")
            continue
        places = list(pieces.values())
        for at, old in reversed(list(enumerate(former))):
            if old or at:  # an added key reaches back to the value before it
                start = places[at].start if old else places[at - 1].end
                text = text[:start] + (old or "") + text[places[at].end :]
    return text


def without_secrets(text: str) -> str:
    """Return the text with hidden passwords, for a diff."""
    return _SECRET.sub(r"\1********", _NOTE.sub("", text))
