"""Accept other spellings of a value, if they are unambiguous.

Only values that the model refuses are examined, so no accepted value changes its meaning. The type
of the key then chooses among the spellings, so a new key needs no code here.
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

#: A longer value is a key or a certificate, which nobody types by hand.
_MAX_VALUE_LENGTH: Final = 255
#: Patterns that people type, each with its canonical form.
_REWRITES: Final = (
    (r"(/.*?)/+", r"\1"),
    (r"(\d:\d\d)(?::00)?", r"0\1"),
    (r"(\d\d:\d\d):00", r"\1"),
    (r"(\d{4})-(\d)", r"\1-0\2"),
    (r"([\d.]+ ?[KMGT]i)", r"\1B"),
    (r"(?i)(mon|tue|wed|thu|fri|sat|sun)(?:s|nes|rs|ur)?day", r"\1"),
)
_HOST_AND_PORT: Final = re.compile(r"(?P<host>[^:\s]+|\[[0-9A-Fa-f:.]+\]):(?P<port>[0-9]{1,5})")
#: In place of a list, these words may mean "no entry" or "every entry", not a single entry.
_MEANS_NONE: Final = frozenset({"none", "no", "false", "off"})
_MEANS_ALL: Final = frozenset({"all", "any", "*", "yes", "true", "on"})


def normalize_spellings(document: Document, model: type[BaseModel]) -> Document:
    """Return the document with refused values rewritten to spellings that ``model`` accepts.

    For example, ``RAID1`` becomes ``1``, and ``a, b`` becomes a list. Valid values are never
    touched, nor are those with a known problem (``document.reported``). An ambiguous spelling is
    added as a problem.
    """
    try:
        model.model_validate(document.data)
    except ValidationError as error:
        refused_paths = {
            data_path(detail["loc"], document.data) for detail in error.errors(include_url=False)
        }
    else:
        return document
    normalizer = _SpellingNormalizer(document, refused_paths - document.reported)
    data = normalizer.walk(document.data, model, ())
    return replace(
        document,
        data=data,
        problems=(*document.problems, *normalizer.problems.values()),
        reported=document.reported.union(normalizer.problems),
    )


class _SpellingNormalizer:
    """Rewrites the refused values of a document, and records ambiguous ones as problems."""

    def __init__(self, document: Document, refused: set[YamlPath]) -> None:
        self.document = document
        self.affected_paths = {path[:end] for path in refused for end in range(len(path) + 1)}
        self.problems: dict[YamlPath, Problem] = {}

    def walk(self, value: Any, annotation: Any, path: YamlPath) -> Any:  # noqa: ANN401 - raw YAML
        """Return a value with the parts that the model refused rewritten to accepted spellings.

        ``annotation`` is the type expected at ``path``. Only ``affected_paths``, the refused values
        and their parents, are visited.
        """
        if path not in self.affected_paths or annotation is None:
            return value
        if isinstance(value, dict):
            value = self._split_endpoint_port(value, annotation, path)
            return {
                key: self.walk(child, shape.annotated_child_type(annotation, key), (*path, key))
                for key, child in value.items()
            }
        if (entry_type := shape.list_entry_type(annotation)) is None:
            return _accepted_spelling(value, annotation, path) if isinstance(value, str) else value
        if isinstance(value, list):
            entries = []
            for position, item in enumerate(value):
                entries += self._normalize_list_item(item, entry_type, (*path, position))
            return entries
        is_text = isinstance(value, str) and value.strip()
        return self._text_as_list(value, annotation, path) if is_text else value

    def _split_endpoint_port(
        self,
        section: dict[str, Any],
        annotation: Any,  # noqa: ANN401 - a type
        path: YamlPath,
    ) -> dict[str, Any]:
        """Return a section with ``endpoint: HOST:PORT`` split into ``endpoint`` and ``port``.

        WireGuard's own files write it that way. A section whose type has no ``port`` setting is
        unchanged, and a port that contradicts that setting is reported.
        """
        match = _HOST_AND_PORT.fullmatch(str(section.get("endpoint")).strip())
        if match is None or shape.child_type(annotation, "port")[1] is None:
            return section
        port = int(match["port"])
        if section.get("port", port) != port:
            choices = f"port: {port}", f"endpoint: {match['host']}"
            self._report_ambiguity(
                (*path, "endpoint"), "its port differs from the setting port", *choices
            )
        return section | {"endpoint": match["host"].strip("[]"), "port": port}

    def _text_as_list(self, value: str, annotation: Any, path: YamlPath) -> Any:  # noqa: ANN401 - raw YAML
        """Convert a comma-separated string to the list that its setting expects.

        A word such as "all" or "none" could also be an entry's name, so it is reported as ambiguous
        and left unchanged.
        """
        entry_type = shape.list_entry_type(annotation)
        text = value.strip()
        if text.lower() in _MEANS_NONE | _MEANS_ALL and shape.accepts(entry_type, text):
            if text.lower() in _MEANS_NONE:
                meaning, spelling = "no entry", "[]"
            else:
                meaning, spelling = "every entry", "each of them"
            message = f"{text!r} can mean {meaning}, or one of this name"
            self._report_ambiguity(path, message, spelling, f"[{text}]")
            return value
        entries = self._split_entries(text, entry_type, path)
        # A key whose validator parses strings itself gives the best error message.
        parses_text = shape.marks(annotation, BeforeValidator)
        return value if parses_text and not shape.accepts(annotation, entries) else entries

    def _normalize_list_item(self, value: Any, entry_type: Any, path: YamlPath) -> list[Any]:  # noqa: ANN401 - raw YAML
        """Return the entries for one list item: several if it is a comma-separated string."""
        if (
            path in self.affected_paths
            and isinstance(value, str)
            and not shape.accepts(entry_type, value)
        ):
            entries = self._split_entries(value.strip(), entry_type, path)
            return entries if len(entries) == 1 or _all_accepted(entry_type, entries) else [value]
        return [self.walk(value, entry_type, path)]

    def _split_entries(self, text: str, entry_type: Any, path: YamlPath) -> list[Any]:  # noqa: ANN401 - a type
        """Return the entries of a list that was written as one comma-separated string.

        If the pieces are not valid entries but the whole string is, it is the only entry. If two
        neighbours would also be valid as one entry, such as ``1,000``, the comma is reported as
        ambiguous.
        """
        single_entry = _accepted_spelling(text, entry_type, path)
        whole_is_valid = shape.accepts(entry_type, single_entry)
        pieces = [piece for piece in text.split(",") if piece.strip()]
        entries = [_accepted_spelling(piece.strip(), entry_type, path) for piece in pieces]
        if len(pieces) < 2 or not _all_accepted(entry_type, entries):
            return [single_entry] if whole_is_valid or not entries else entries
        # An entry of this type may itself contain a comma.
        for position in range(len(pieces) - 1):
            joined = ",".join(pieces[position : position + 2]).strip()
            if int in shape.alternatives(entry_type) and re.fullmatch(r"\d{1,3},\d{3}", joined):
                joined = joined.replace(",", "")
            if shape.accepts(entry_type, joined):
                as_two_entries = ", ".join(
                    piece.strip() for piece in pieces[position : position + 2]
                )
                self._report_ambiguity(
                    path,
                    "a comma can part two entries, or belong to one",
                    f"[{as_two_entries}]",
                    f'["{joined}"]',
                )
                break
        return entries

    def _report_ambiguity(
        self, path: YamlPath, message: str, first_option: str, second_option: str
    ) -> None:
        """Record a problem that asks the user to choose between two spellings."""
        self.problems[path] = Problem(
            self.document.file,
            self.document.line(path),
            f"{dotted(path)}: {message}",
            f"write {first_option} or {second_option}, whichever you mean",
        )


def _all_accepted(annotation: Any, values: list[Any]) -> bool:  # noqa: ANN401 - a type
    return all(shape.accepts(annotation, value) for value in values)


def _accepted_spelling(text: str, annotation: Any, path: YamlPath) -> Any:  # noqa: ANN401 - raw YAML
    """Return a spelling of a string that a type accepts; the string itself if none is."""
    if len(text) > _MAX_VALUE_LENGTH or shape.accepts(annotation, text):
        return text
    key = next((step for step in reversed(path) if isinstance(step, str)), "")
    for form in _rewritten_forms(text.strip(), annotation, key):
        for candidate in (
            form,
            *_case_variants(form, annotation),
            *_float_variants(form, annotation),
        ):
            if shape.accepts(annotation, candidate):
                return candidate
    return text


def _rewritten_forms(text: str, annotation: Any, key: str) -> Iterator[str]:  # noqa: ANN401 - a type
    """Yield a string, and then other spellings of it that the setting ``key`` may accept.

    These are the forms of ``_REWRITES`` (such as ``03:00`` for ``3:00``), the bare name in a vault
    reference, and the number without its unit or the setting's name.
    """
    yield text
    for pattern, replacement in _REWRITES:
        if match := re.fullmatch(pattern, text):
            yield match.expand(replacement)
    # Only if the key accepts nothing but a vault variable's name: elsewhere the name would become
    # the value.
    if (variable := vault_variable(text)) and not shape.accepts(annotation, f"other_{variable}"):
        yield variable
    for unit in shape.marks(annotation, Unit):
        yield unit.without(text) or text
    # A number prefixed with its key, such as RAID1 or VLAN 30.
    match = re.fullmatch(rf"{re.escape(key)}[ _-]?(\d+)", text, re.IGNORECASE)
    if match and shape.accepts(annotation, int(match[1])):
        yield match[1]


def _case_variants(text: str, annotation: Any) -> Iterator[str]:  # noqa: ANN401 - a type
    """Yield a string in other letter cases, unless case matters for the type.

    Tried in turn are the type's fixed choices, a lower-case URL scheme, and the whole text in
    lower, upper or capitalised form.
    """
    if shape.marks(annotation, CaseMatters) or not text.isascii():
        return
    normalized = re.sub("[ _]", "-", text.lower())
    yield from (
        choice
        for choice in shape.choices(annotation)
        if choice.lower().replace("_", "-") == normalized
    )
    scheme, colon, after_scheme = text.partition(":")
    if colon and scheme.isalnum():
        yield f"{scheme.lower()}:{after_scheme}"
    for recased in (text.lower(), text.upper(), text.capitalize()):
        # If the type also accepts a mixed-case variant, it is case-sensitive: do not guess.
        mixed_case = (
            recased[:index] + letter.swapcase() + recased[index + 1 :]
            for index, letter in enumerate(recased)
            if letter.isalpha()
        )
        if shape.accepts(annotation, recased) and not any(
            shape.accepts(annotation, variant) for variant in mixed_case
        ):
            yield recased


def _float_variants(text: str, annotation: Any) -> Iterator[float]:  # noqa: ANN401 - a type
    """Yield the string as a float, if it is a number and the type allows floats."""
    if float in shape.alternatives(annotation) and re.fullmatch(r"\d+(\.\d+)?", text):
        yield float(text)
