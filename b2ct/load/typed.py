"""Read each value of a document as the type of its key says, not as YAML guesses.

YAML 1.1 makes 6.1 of ``6.10``, 24 of ``030``, false of ``no``, and a number in base 60 of a MAC
address. Here a value is the text that was written, unless its key takes a number or a truth value.
"""

from __future__ import annotations

import functools
import re
from dataclasses import replace
from typing import Any, Final

from pydantic import BaseModel
from pydantic.fields import FieldInfo

from b2ct.documents.yaml_path import YamlPath, dotted
from b2ct.errors import Fault, NewerFormatError, Note, Problem
from b2ct.load import shape
from b2ct.load.document import Document, parse
from b2ct.load.spellings import respelt
from b2ct.load.switches import AMOUNT, SWITCH
from b2ct.model.marks import Doubt
from b2ct.model.types import FORMAT, decimal_comma

_LEADING_ZERO: Final = re.compile(r"[-+]?0[0-9_]+")
_GROUPED: Final = re.compile(r"[1-9]\d{0,2}(?:_\d{3})+")
_THOUSANDS: Final = re.compile(r"[1-9]\d{0,2}\.000")
_ONED_SETTINGS: Final = ("opennebula", "settings")


def read_document(text: str, file: str, model: type[BaseModel]) -> Document:
    """Parse a file that ``model`` describes.

    :raises ProblemsError: it is not valid YAML, or has a newer format.
    """
    refuse_newer(text, file, "format")
    return respelt(typed(parse(text, file), model), model)


def refuse_newer(text: str, file: str, key: str) -> None:
    """Refuse a file of a newer format. The text is searched: such a file might not even parse."""
    found = re.search(rf"""^["']?{key}["']? *:\s+["']?(\d{{1,9}})\b""", text, re.MULTILINE)
    if found and int(found[1]) > FORMAT:
        line = text.count("\n", 0, found.start()) + 1
        message = f"this file has format {found[1]}, and this b2ct reads only format {FORMAT}"
        raise NewerFormatError([Problem(file, line, message, "install a newer b2ct")])


def typed(document: Document, model: type[BaseModel]) -> Document:
    """Return the document with the values that the keys of ``model`` take."""
    reader = _Reader(document)
    data = reader.read(document.written, model, (), None)
    return replace(
        document,
        data=data,
        problems=(*document.problems, *reader.problems.values()),
        notes=tuple(reader.notes),
        reported=frozenset(reader.problems),
    )


@functools.cache
def _marked(field: FieldInfo) -> Any:  # noqa: ANN401 - a type
    return field.rebuild_annotation()


@functools.cache
def _doubts(kind: Any) -> list[Doubt]:  # noqa: ANN401 - a type
    return shape.marks(kind, Doubt)


class _Reader:
    def __init__(self, document: Document) -> None:
        self.document = document
        self.problems: dict[YamlPath, Problem] = {}
        self.notes: list[Note] = []

    def read(self, value: Any, kind: Any, path: YamlPath, text: str | None) -> Any:  # noqa: ANN401 - raw YAML
        if not isinstance(value, dict | list):
            if text is None or value is None:
                return value
            return self._scalar(value, kind, path, text)
        entry = shape.entry(kind) if isinstance(value, dict) else None
        if entry and any(shape.step(entry, key)[1] for key in value):  # the only one of a list
            return [self.read(value, entry, (*path, 0), None)]
        texts = self.document.texts(value)
        parts = {}
        items = value.items() if isinstance(value, dict) else enumerate(value)
        for key, part in items:
            below, field = shape.step(kind, key)
            parts[key] = self.read(part, below, (*path, key), texts.get(key))
            if isinstance(part, str):
                self._doubt(part, _marked(field) if field else below, (*path, key))
        if isinstance(value, list):
            return list(parts.values())
        for key, pieces in self.document.after_commas(value).items():
            if all(shape.step(kind, piece)[1] for piece in pieces):  # keys, left empty
                parts |= {piece: None for piece in pieces if piece not in parts}
            else:
                first = texts.get(key, str(value[key]))
                self._comma((*path, key), [first, *pieces], shape.step(kind, key)[0])
        return parts

    def _doubt(self, text: str, kind: Any, path: YamlPath) -> None:  # noqa: ANN401 - a type
        for doubt in _doubts(kind):
            if (found := doubt.about(text)) and shape.takes(kind, text):
                severity = Fault if doubt.is_fault else Note
                message, hint = found
                self.notes.append(severity(*self._at(path, message), hint))

    def _comma(self, path: YamlPath, pieces: list[str], kind: Any) -> None:  # noqa: ANN401 - a type
        whole = ",".join(pieces)
        takes_text = str in shape.alternatives(kind)
        message = f"between {{ and }} a comma ends the value, so {pieces[1]!r} has no key"
        hint = f'put a value with a comma in quotes: "{whole}"'
        if shape.entry(kind):
            hint = f"put a list in brackets: [{', '.join(pieces)}]"
        elif comma := decimal_comma(whole):
            message, decimal_hint = comma
            hint = f"{decimal_hint}, or {hint}" if takes_text else decimal_hint
        self.problems[path] = Problem(*self._at(path, message), hint)

    def _at(self, path: YamlPath, message: str) -> tuple[str, int, str]:
        return self.document.file, self.document.line(path), f"{dotted(path)}: {message}"

    def _scalar(self, value: float, kind: Any, path: YamlPath, text: str) -> Any:  # noqa: ANN401 - raw YAML
        """Read what YAML takes for a number or a truth value."""
        kinds = list(shape.alternatives(kind))
        if str in kinds and int in kinds:
            return self._free(value, path, text)
        if int in kinds or float in kinds:
            return self._number(value, path, text, whole=float not in kinds)
        return value if bool in kinds else text

    def _number(self, value: float, path: YamlPath, text: str, *, whole: bool) -> float:
        if _LEADING_ZERO.fullmatch(text) and len(text) < 32:
            number = int(text.replace("_", ""))
            if number != value:
                message = f"{text} is read as {number}; b2ct 0.2.0 and older read it as {value}"
                self.notes.append(Note(*self._at(path, message), "write it without the zero"))
            return number
        if ":" in text:
            message = f"{text} is not a plain number"
            self.notes.append(Fault(*self._at(path, message), f"write {value} if you mean that"))
        elif whole and _THOUSANDS.fullmatch(text):
            message = f"{text} can mean {int(value)} or {text.replace('.', '')}"
            self.notes.append(Fault(*self._at(path, message), "write it without the dot"))
        return value

    def _free(self, value: float, path: YamlPath, text: str) -> Any:  # noqa: ANN401 - raw YAML
        """Read an attribute, a setting or an option, whose type b2ct does not know."""
        key = next(step for step in reversed(path) if isinstance(step, str))
        if not isinstance(value, bool):
            is_quantity = path[1] == "settings" or AMOUNT.fullmatch(key)
            if str(value) == text or (is_quantity and _GROUPED.fullmatch(text)):
                return value
            return text
        is_true_or_false = text.lower() in ("true", "false")
        if not SWITCH.fullmatch(key):
            return value if is_true_or_false else text
        if path[:2] != _ONED_SETTINGS:
            return value
        if not is_true_or_false:
            return "YES" if value else "NO"
        if value:
            message = f"{text} is written to oned.conf as 1, which oned reads as NO"
            self.notes.append(Fault(*self._at(path, message), "write YES"))
        return value
