"""Accept other spellings of a value, if they have one meaning.

Only values that the model refuses are looked at, so no accepted value changes its meaning. The
type of the key then chooses among the spellings, so a new key needs no code here.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from dataclasses import replace
from typing import Any, Final

from pydantic import BaseModel, BeforeValidator, ValidationError

from b2ct.documents.yaml_path import YamlPath, dotted
from b2ct.errors import Problem
from b2ct.load import shape
from b2ct.load.document import Document
from b2ct.load.explain import data_path
from b2ct.model.marks import CaseMatters, Unit
from b2ct.model.vault_values import vault_variable

#: A longer value is a key or a certificate, which nobody types.
_LONGEST: Final = 255
#: What people type, and what it stands for.
_REWRITES: Final = (
    (r"(/.*?)/+", r"\1"),
    (r"(\d:\d\d)(?::00)?", r"0\1"),
    (r"(\d\d:\d\d):00", r"\1"),
    (r"(\d{4})-(\d)", r"\1-0\2"),
    (r"([\d.]+ ?[KMGT]i)", r"\1B"),
    (r"(?i)(mon|tue|wed|thu|fri|sat|sun)(?:s|nes|rs|ur)?day", r"\1"),
)
_HOST_AND_PORT: Final = re.compile(r"(?P<host>[^:\s]+|\[[0-9A-Fa-f:.]+\]):(?P<port>[0-9]{1,5})")
#: In place of a list, these words may be meant as an answer, and not as its only entry.
_NO_ENTRY: Final = frozenset({"none", "no", "false", "off"})
_EACH_ENTRY: Final = frozenset({"all", "any", "*", "yes", "true", "on"})


def respelt(document: Document, model: type[BaseModel]) -> Document:
    """Return the document with the spellings that ``model`` takes."""
    try:
        model.model_validate(document.data)
    except ValidationError as error:
        refused = {data_path(one["loc"], document.data) for one in error.errors(include_url=False)}
    else:
        return document
    speller = _Speller(document, refused - document.reported)
    data = speller.walk(document.data, model, ())
    return replace(
        document,
        data=data,
        problems=(*document.problems, *speller.problems.values()),
        reported=document.reported.union(speller.problems),
    )


class _Speller:
    def __init__(self, document: Document, refused: set[YamlPath]) -> None:
        self.document = document
        self.ways = {path[:end] for path in refused for end in range(len(path) + 1)}
        self.problems: dict[YamlPath, Problem] = {}

    def walk(self, value: Any, kind: Any, path: YamlPath) -> Any:  # noqa: ANN401 - raw YAML
        if path not in self.ways or kind is None:
            return value
        if isinstance(value, dict):
            value = self._with_port(value, kind, path)
            return {
                key: self.walk(part, shape.marked(kind, key), (*path, key))
                for key, part in value.items()
            }
        if (entry := shape.entry(kind)) is None:
            return _spelling(value, kind, path) if isinstance(value, str) else value
        if isinstance(value, list):
            entries = []
            for position, item in enumerate(value):
                entries += self._in_list(item, entry, (*path, position))
            return entries
        is_text = isinstance(value, str) and value.strip()
        return self._as_list(value, kind, path) if is_text else value

    def _with_port(self, section: dict[str, Any], kind: Any, path: YamlPath) -> dict[str, Any]:  # noqa: ANN401 - a type
        """Split an ``endpoint: HOST:PORT``, as WireGuard writes it, in a section with a port."""
        found = _HOST_AND_PORT.fullmatch(str(section.get("endpoint")).strip())
        if found is None or shape.step(kind, "port")[1] is None:
            return section
        port = int(found["port"])
        if section.get("port", port) != port:
            choices = f"port: {port}", f"endpoint: {found['host']}"
            self._refuse((*path, "endpoint"), "its port differs from the setting port", *choices)
        return section | {"endpoint": found["host"].strip("[]"), "port": port}

    def _as_list(self, value: str, kind: Any, path: YamlPath) -> Any:  # noqa: ANN401 - raw YAML
        entry = shape.entry(kind)
        word = value.strip()
        if word.lower() in _NO_ENTRY | _EACH_ENTRY and shape.takes(entry, word):
            if word.lower() in _NO_ENTRY:
                meaning, spelling = "no entry", "[]"
            else:
                meaning, spelling = "every entry", "each of them"
            message = f"{word!r} can mean {meaning}, or one of this name"
            self._refuse(path, message, spelling, f"[{word}]")
            return value
        entries = self._entries(word, entry, path)
        # A key that reads a text by itself says best what is wrong with it.
        reads_text = shape.marks(kind, BeforeValidator)
        return value if reads_text and not shape.takes(kind, entries) else entries

    def _in_list(self, value: Any, entry: Any, path: YamlPath) -> list[Any]:  # noqa: ANN401 - raw YAML
        if path in self.ways and isinstance(value, str) and not shape.takes(entry, value):
            entries = self._entries(value.strip(), entry, path)
            return entries if len(entries) == 1 or _all_fit(entry, entries) else [value]
        return [self.walk(value, entry, path)]

    def _entries(self, text: str, entry: Any, path: YamlPath) -> list[Any]:  # noqa: ANN401 - a type
        """Return the entries of a list that is written as one text."""
        whole = _spelling(text, entry, path)
        fits = shape.takes(entry, whole)
        pieces = [piece for piece in text.split(",") if piece.strip()]
        entries = [_spelling(piece.strip(), entry, path) for piece in pieces]
        if len(pieces) < 2 or not _all_fit(entry, entries):
            return [whole] if fits or not entries else entries
        # An entry of this type may have a comma of its own.
        for position in range(len(pieces) - 1):
            joined = ",".join(pieces[position : position + 2]).strip()
            if int in shape.alternatives(entry) and re.fullmatch(r"\d{1,3},\d{3}", joined):
                joined = joined.replace(",", "")
            if shape.takes(entry, joined):
                two = ", ".join(piece.strip() for piece in pieces[position : position + 2])
                self._refuse(
                    path,
                    "a comma can part two entries, or belong to one",
                    f"[{two}]",
                    f'["{joined}"]',
                )
                break
        return entries

    def _refuse(self, path: YamlPath, message: str, one: str, other: str) -> None:
        self.problems[path] = Problem(
            self.document.file,
            self.document.line(path),
            f"{dotted(path)}: {message}",
            f"write {one} or {other}, whichever you mean",
        )


def _all_fit(kind: Any, values: list[Any]) -> bool:  # noqa: ANN401 - a type
    return all(shape.takes(kind, value) for value in values)


def _spelling(text: str, kind: Any, path: YamlPath) -> Any:  # noqa: ANN401 - raw YAML
    """Return the spelling of a text that a type takes; the text itself if there is none."""
    if len(text) > _LONGEST or shape.takes(kind, text):
        return text
    key = next((step for step in reversed(path) if isinstance(step, str)), "")
    for form in _forms(text.strip(), kind, key):
        for one in (form, *_cases(form, kind), *_numbers(form, kind)):
            if shape.takes(kind, one):
                return one
    return text


def _forms(text: str, kind: Any, key: str) -> Iterator[str]:  # noqa: ANN401 - a type
    yield text
    for pattern, usual in _REWRITES:
        if found := re.fullmatch(pattern, text):
            yield found.expand(usual)
    # Only where nothing but the name of a vault variable fits: elsewhere it would become the value.
    if (variable := vault_variable(text)) and not shape.takes(kind, f"other_{variable}"):
        yield variable
    for unit in shape.marks(kind, Unit):
        yield unit.without(text) or text
    # RAID1 and VLAN 30
    found = re.fullmatch(rf"{re.escape(key)}[ _-]?(\d+)", text, re.IGNORECASE)
    if found and shape.takes(kind, int(found[1])):
        yield found[1]


def _cases(text: str, kind: Any) -> Iterator[str]:  # noqa: ANN401 - a type
    """Iterate over the text in other letter cases, as far as the case has no meaning."""
    if shape.marks(kind, CaseMatters) or not text.isascii():
        return
    plain = re.sub("[ _]", "-", text.lower())
    yield from (one for one in shape.choices(kind) if one.lower().replace("_", "-") == plain)
    scheme, colon, rest = text.partition(":")
    if colon and scheme.isalnum():
        yield f"{scheme.lower()}:{rest}"
    for other in (text.lower(), text.upper(), text.capitalize()):
        # A type that takes any letter in both cases tells them apart.
        mixed = (
            other[:at] + letter.swapcase() + other[at + 1 :]
            for at, letter in enumerate(other)
            if letter.isalpha()
        )
        if shape.takes(kind, other) and not any(shape.takes(kind, one) for one in mixed):
            yield other


def _numbers(text: str, kind: Any) -> Iterator[float]:  # noqa: ANN401 - a type
    if float in shape.alternatives(kind) and re.fullmatch(r"\d+(\.\d+)?", text):
        yield float(text)
