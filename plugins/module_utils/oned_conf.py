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
_LIST_ATTRIBUTE = re.compile(r".*_ATTR|QUOTA_VM_ATTRIBUTE")
#: A note records a value's path, its former text and the text that b2ct wrote. It is a comment, so
#: it is written together with the value, and disappears when a new package replaces the file.
SECRET_NOTE = "# Changed by b2ct (secret)"  # noqa: S105 - it marks one
_NOTE = re.compile(r"^# Changed by b2ct(?: \(secret\))?: (.*)\n", re.MULTILINE)

if TYPE_CHECKING:
    Scalar = str | int | float
    Value = Scalar | Mapping[str, Scalar]


class ConfError(Exception):
    """The text or the settings are not valid."""


@dataclass(frozen=True)
class ValueSpan:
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
    single: ValueSpan | None = None
    keys: dict[str, ValueSpan] | None = None


class _ConfParser:
    """A parser of oned.conf's syntax, which advances through the text."""

    def __init__(self, text: str) -> None:
        self.text = text
        self.position = 0

    def error(self, message: str) -> ConfError:
        """Return a ConfError with the current line number."""
        return ConfError(f"line {self.text.count(chr(10), 0, self.position) + 1}: {message}")

    def skip_blanks(self) -> None:
        """Skip whitespace and comments."""
        if match := _BLANK.match(self.text, self.position):
            self.position = match.end()

    def accept(self, literal: str) -> bool:
        """Consume a literal if it comes next, and return whether it did."""
        self.skip_blanks()
        if self.text.startswith(literal, self.position):
            self.position += len(literal)
            return True
        return False

    def read_name(self) -> str:
        """Consume the name of an attribute or key, and return it in upper case."""
        self.skip_blanks()
        match = _NAME.match(self.text, self.position)
        if not match:
            raise self.error("a name is expected here")
        self.position = match.end()
        return match[0].upper()

    def read_value(self) -> ValueSpan:
        """Consume a quoted or bare value, and return it unquoted with its position."""
        self.skip_blanks()
        start = self.position
        if match := _QUOTED.match(self.text, start):
            self.position = match.end()
            return ValueSpan(match[1].replace('\\"', '"'), start, self.position)
        if match := _BARE.match(self.text, start):
            self.position = match.end()
            return ValueSpan(match[0], start, self.position)
        raise self.error("a value is expected here")

    def read_entry(self) -> Entry:
        """Parse one attribute: ``NAME = value`` or ``NAME = [ KEY = value, … ]``."""
        start = self.position
        name = self.read_name()
        if not self.accept("="):
            raise self.error(f"an = is expected after {name}")
        if not self.accept("["):
            span = self.read_value()
            return Entry(name, start, span.end, single=span)
        keys: dict[str, ValueSpan] = {}
        while not self.accept("]"):
            key = self.read_name()
            if not self.accept("="):
                raise self.error(f"an = is expected after {key}")
            keys[key] = self.read_value()
            self.accept(",")
        return Entry(name, start, self.position, keys=keys)


def parse(text: str) -> list[Entry]:
    """Return all attributes of a text in their order.

    :raises ConfError: the text does not have this syntax.
    """
    reader = _ConfParser(text)
    entries = []
    reader.skip_blanks()
    while reader.position < len(text):
        entries.append(reader.read_entry())
        reader.skip_blanks()
    return entries


def format_value(value: Scalar) -> str:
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


def _has_value(span: ValueSpan, value: Scalar) -> bool:
    """Return whether a value in the file equals a setting; a boolean is ``yes`` or ``no``."""
    expected = ("yes" if value else "no") if isinstance(value, bool) else str(value)
    return span.value == expected


def _format_vector(name: str, keys: Mapping[str, Scalar]) -> str:
    lines = ",\n".join(f"    {key} = {format_value(value)}" for key, value in keys.items())
    return f"{name} = [\n{lines} ]"


def _find_entry(
    entries: list[Entry], name: str, value: Scalar | Mapping[str, Scalar]
) -> Entry | None:
    """Return the entry that a setting refers to, or None if it does not exist yet.

    A vector is identified by its ``NAME`` key, and a line of a list attribute by its value.
    """
    matching = [entry for entry in entries if entry.name == name]
    if isinstance(value, Mapping) and "NAME" in value:
        vector_name = str(value["NAME"])
        matching = [
            entry
            for entry in matching
            if entry.keys and "NAME" in entry.keys and entry.keys["NAME"].value == vector_name
        ]
    elif _LIST_ATTRIBUTE.fullmatch(name) and not isinstance(value, Mapping):
        matching = [
            entry for entry in matching if entry.single and _has_value(entry.single, value)
        ][:1]
    if len(matching) > 1:
        raise ConfError(f"{name} occurs {len(matching)} times; identify one of them by its NAME")
    if matching and (matching[0].keys is not None) != isinstance(value, Mapping):
        kind = "a list of keys" if matching[0].keys is not None else "a single value"
        raise ConfError(f"{name} is {kind} in the file, but not in the settings")
    return matching[0] if matching else None


def _text_edits(
    entry: Entry, value: Scalar | Mapping[str, Scalar], replace: bool
) -> list[tuple[int, int, str]]:
    """Return the edits, as (start, end, new text), that give an entry the desired value.

    With ``replace``, a vector also loses the keys that the value does not have.
    """
    if not isinstance(value, Mapping):
        assert entry.single is not None
        span = entry.single
        return [] if _has_value(span, value) else [(span.start, span.end, format_value(value))]
    assert entry.keys is not None
    extra_keys = set(entry.keys) - set(value)
    if replace and extra_keys:
        return [(entry.start, entry.end, _format_vector(entry.name, value))]
    edits = []
    added_text = ""
    for key, key_value in value.items():
        if key not in entry.keys:
            added_text += f",\n    {key} = {format_value(key_value)}"
        elif not _has_value(entry.keys[key], key_value):
            edits.append((entry.keys[key].start, entry.keys[key].end, format_value(key_value)))
    if added_text:
        insert_at = max((span.end for span in entry.keys.values()), default=entry.end - 1)
        edits.append((insert_at, insert_at, added_text if entry.keys else added_text.lstrip(",")))
    return edits


def _iter_settings(settings: Mapping[str, Value | list[Value]]) -> Iterator[tuple[str, Value]]:
    """Yield (name, value) for each setting; a list yields one pair per item."""
    for name, value in settings.items():
        for item in value if isinstance(value, list) else [value]:
            yield name, item


def merge_settings(
    text: str,
    settings: Mapping[str, Value | list[Value]],
    replace: frozenset[str] = frozenset(),
) -> str:
    """Return the text with these settings: values changed in place, new attributes at the end.

    :param replace: names of vector attributes that keep only the keys in the settings.
    :raises ConfError: the text does not have this syntax, or the entry to change is ambiguous.
    """
    entries = parse(text)
    for name, value in _iter_settings(settings):
        entry = _find_entry(entries, name, value)
        if entry is None:
            line = (
                _format_vector(name, value)
                if isinstance(value, Mapping)
                else f"{name} = {format_value(value)}"
            )
            text = text + ("" if not text or text.endswith("\n") else "\n") + line + "\n"
            # A value of a list is never edited, so its position does not matter.
            entries = entries + parse(line) if _LIST_ATTRIBUTE.fullmatch(name) else parse(text)
            continue
        for start, end, new_text in sorted(
            _text_edits(entry, value, name in replace), reverse=True
        ):
            text = text[:start] + new_text + text[end:]
            entries = parse(text)
    entries = parse(text)
    for name, value in _iter_settings(settings):
        entry = _find_entry(entries, name, value)
        if entry is None or _text_edits(entry, value, replace=False):
            raise ConfError(f"{name} cannot be written in this file")
    return text


def replace_settings(
    text: str, settings: Mapping[str, Value | list[Value]], *, secret: bool = False
) -> str:
    """Return the text with these settings, after undoing those of earlier calls.

    Each changed value is recorded in a comment, so that the next call can restore it.
    """
    original = _undo_noted_changes(text)
    changed = merge_settings(original, settings)
    before = _raw_values_by_path(original)
    after = _raw_values_by_path(changed)
    if after == _raw_values_by_path(text):
        return text
    notes = ([key, before.get(key), new] for key, new in after.items() if before.get(key) != new)
    note_prefix = SECRET_NOTE if secret else "# Changed by b2ct"
    return "\n".join(
        [changed.removesuffix("\n"), *(f"{note_prefix}: {json.dumps(note)}" for note in notes), ""]
    )


def _spans_by_path(entry: Entry) -> dict[str, ValueSpan]:
    """Return an attribute's values by path, such as ``VM_MAD/kvm/TYPE``.

    A path contains what tells repeated attributes apart: a vector's ``NAME``, or the value itself
    for a list such as ``VM_RESTRICTED_ATTR``.
    """
    if entry.single:
        label = f"/{entry.single.value}" if _LIST_ATTRIBUTE.fullmatch(entry.name) else ""
        return {entry.name + label: entry.single}
    keys = entry.keys or {}
    label = f"/{keys['NAME'].value}" if "NAME" in keys else ""
    return {f"{entry.name}{label}/{key}": span for key, span in keys.items()}


def _raw_values_by_path(text: str) -> dict[str, str]:
    """Return the source text of every value in a file, by path."""
    return {
        path: text[span.start : span.end]
        for entry in parse(text)
        for path, span in _spans_by_path(entry).items()
    }


def _undo_noted_changes(text: str) -> str:
    """Undo the changes that the "Changed by b2ct" comments record, and drop the comments.

    Each comment holds a value's path, its former text and the text that b2ct wrote. A value that
    was edited by hand since then stays. A former text of None means that b2ct added the key or
    attribute, so it is removed.
    """
    try:
        notes = {(path, new): old for path, old, new in map(json.loads, _NOTE.findall(text))}
    except (ValueError, TypeError):
        raise ConfError("a comment «Changed by b2ct» is damaged; remove it") from None
    text = _NOTE.sub("", text)
    for entry in reversed(parse(text)):
        spans_by_path = _spans_by_path(entry)
        current_texts = [text[span.start : span.end] for span in spans_by_path.values()]
        former_texts = [
            notes.pop(path_and_text, path_and_text[1])
            for path_and_text in zip(spans_by_path, current_texts)
        ]
        if former_texts and not any(former_texts):
            text = text[: entry.start] + text[entry.end :].removeprefix("\n")
            continue
        spans = list(spans_by_path.values())
        for index, old in reversed(list(enumerate(former_texts))):
            if old or index:  # remove an added key from the end of the value before it
                start = spans[index].start if old else spans[index - 1].end
                text = text[:start] + (old or "") + text[spans[index].end :]
    return text


def without_secrets(text: str) -> str:
    """Return the text with hidden passwords, for a diff."""
    return _SECRET.sub(r"\1********", _NOTE.sub("", text))
