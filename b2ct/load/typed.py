"""Read each value of a document as the type of its key says, not as YAML guesses.

YAML 1.1 reads ``6.10`` as 6.1, ``030`` as 24, ``no`` as false, and a MAC address as a number in
base 60. Here a value is the text that was written, unless its key takes a number or a boolean.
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
from b2ct.load.spellings import normalize_spellings
from b2ct.load.switches import BOOLEAN_ATTRIBUTE, QUANTITY_ATTRIBUTE
from b2ct.model.marks import AmbiguousSpelling
from b2ct.model.types import FORMAT, decimal_comma_problem

_LEADING_ZERO: Final = re.compile(r"[-+]?0[0-9_]+")
_GROUPED_DIGITS: Final = re.compile(r"[1-9]\d{0,2}(?:_\d{3})+")
_DOT_AS_THOUSANDS: Final = re.compile(r"[1-9]\d{0,2}\.000")
_ONED_SETTINGS: Final = ("opennebula", "settings")


def read_document(text: str, file: str, model: type[BaseModel]) -> Document:
    """Parse a file that ``model`` describes.

    :raises ProblemsError: it is not valid YAML, or has a newer format.
    """
    refuse_newer_format(text, file, "format")
    return normalize_spellings(apply_model_types(parse(text, file), model), model)


def refuse_newer_format(text: str, file: str, format_key: str) -> None:
    """Raise :class:`NewerFormatError` if a file's ``format_key`` is newer than b2ct reads.

    The text is searched instead of parsed, because such a file might not even parse.
    """
    match = re.search(rf"""^["']?{format_key}["']? *:\s+["']?(\d{{1,9}})\b""", text, re.MULTILINE)
    if match and int(match[1]) > FORMAT:
        line = text.count("\n", 0, match.start()) + 1
        message = f"this file has format {match[1]}, and this b2ct reads only format {FORMAT}"
        raise NewerFormatError([Problem(file, line, message, "install a newer b2ct")])


def apply_model_types(document: Document, model: type[BaseModel]) -> Document:
    """Return the document with each value converted to the type that ``model`` expects."""
    reader = _TypedReader(document)
    data = reader.read(document.written, model, (), None)
    return replace(
        document,
        data=data,
        problems=(*document.problems, *reader.problems.values()),
        notes=tuple(reader.notes),
        reported=frozenset(reader.problems),
    )


@functools.cache
def _annotated_type(field: FieldInfo) -> Any:  # noqa: ANN401 - a type
    return field.rebuild_annotation()


@functools.cache
def _doubt_marks(annotation: Any) -> list[AmbiguousSpelling]:  # noqa: ANN401 - a type
    """Return a type's ``AmbiguousSpelling`` annotations: valid but often mistaken values."""
    return shape.marks(annotation, AmbiguousSpelling)


class _TypedReader:
    """Converts a document's values to the model's types, and collects problems and notes."""

    def __init__(self, document: Document) -> None:
        self.document = document
        self.problems: dict[YamlPath, Problem] = {}
        self.notes: list[Note] = []

    def read(self, value: Any, annotation: Any, path: YamlPath, text: str | None) -> Any:  # noqa: ANN401 - raw YAML
        """Return a parsed YAML value converted to the model's type ``annotation``, recursively.

        ``text`` is the source text if YAML read the value as a number, boolean or null.
        ``stray_items`` are what commas cut off in ``{key: a,b}``. If they all name settings, they
        become empty settings. Otherwise the comma is reported.
        """
        if not isinstance(value, dict | list):
            if text is None or value is None:
                return value
            return self._read_scalar(value, annotation, path, text)
        entry_type = shape.list_entry_type(annotation) if isinstance(value, dict) else None
        # a lone mapping stands for a one-entry list
        if entry_type and any(shape.child_type(entry_type, key)[1] for key in value):
            return [self.read(value, entry_type, (*path, 0), None)]
        texts = self.document.texts(value)
        converted = {}
        items = value.items() if isinstance(value, dict) else enumerate(value)
        for key, child in items:
            child_annotation, field = shape.child_type(annotation, key)
            converted[key] = self.read(child, child_annotation, (*path, key), texts.get(key))
            if spelling := child if isinstance(child, str) else texts.get(key):
                self._note_doubtful_value(
                    spelling, _annotated_type(field) if field else child_annotation, (*path, key)
                )
        if isinstance(value, list):
            return list(converted.values())
        for key, stray_items in self.document.after_commas(value).items():
            # keys without values
            if all(shape.child_type(annotation, stray_item)[1] for stray_item in stray_items):
                converted |= {
                    stray_item: None for stray_item in stray_items if stray_item not in converted
                }
            else:
                first_item = texts.get(key, str(value[key]))
                self._report_stray_comma(
                    (*path, key), [first_item, *stray_items], shape.child_type(annotation, key)[0]
                )
        return converted

    def _note_doubtful_value(self, text: str, annotation: Any, path: YamlPath) -> None:  # noqa: ANN401 - a type
        """Warn about a valid value by which people often mean something else.

        The type's ``AmbiguousSpelling`` annotations describe such strings, and ``about`` returns
        (message, hint) for a match. A ``Fault`` fails `b2ct check`, while a ``Note`` is only
        advice.
        """
        for doubt in _doubt_marks(annotation):
            if (message_and_hint := doubt.about(text)) and shape.accepts(annotation, text):
                message, hint = message_and_hint
                self.notes.append(doubt.severity(*self._located(path, message), hint))
                return

    def _report_stray_comma(self, path: YamlPath, pieces: list[str], annotation: Any) -> None:  # noqa: ANN401 - a type
        """Report a value in braces that a comma has split, as in ``{key: a,b}``."""
        joined = ",".join(pieces)
        takes_text = str in shape.alternatives(annotation)
        message = f"between {{ and }} a comma ends the value, so {pieces[1]!r} has no key"
        hint = f'put a value with a comma in quotes: "{joined}"'
        if shape.list_entry_type(annotation):
            hint = f"put a list in brackets: [{', '.join(pieces)}]"
        elif decimal_problem := decimal_comma_problem(joined):
            message, decimal_hint = decimal_problem
            hint = f"{decimal_hint}, or {hint}" if takes_text else decimal_hint
        self.problems[path] = Problem(*self._located(path, message), hint)

    def _located(self, path: YamlPath, message: str) -> tuple[str, int, str]:
        """Return the file, line and path-prefixed message for a problem or note at a path."""
        return self.document.file, self.document.line(path), f"{dotted(path)}: {message}"

    def _read_scalar(self, value: float, annotation: Any, path: YamlPath, text: str) -> Any:  # noqa: ANN401 - raw YAML
        """Convert a scalar that YAML read as a number or boolean to the type of its setting.

        A setting that takes neither gets the source ``text``, so that ``6.10`` does not become 6.1.
        One that takes both strings and integers is a free-form attribute.
        """
        allowed_types = list(shape.alternatives(annotation))
        if str in allowed_types and int in allowed_types:
            return self._read_untyped(value, path, text)
        if int in allowed_types or float in allowed_types:
            return self._read_number(value, path, text, integers_only=float not in allowed_types)
        return value if bool in allowed_types else text

    def _read_number(
        self, value: float, path: YamlPath, text: str, *, integers_only: bool
    ) -> float:
        """Return the number for a numeric setting, and flag spellings that YAML 1.1 misreads.

        YAML read ``text`` as ``value``. ``030`` is returned as 30 instead of octal 24, with a note.
        ``1:30`` (base 60) and ``1.000`` (1 or 1000?) keep YAML's value, but get a ``Fault``, which
        fails `b2ct check`.
        """
        if _LEADING_ZERO.fullmatch(text) and len(text) < 32:
            number = int(text.replace("_", ""))
            if number != value:
                message = f"{text} is read as {number}; b2ct 0.2.0 and older read it as {value}"
                self.notes.append(Note(*self._located(path, message), "write it without the zero"))
            return number
        if ":" in text:
            message = f"{text} is not a plain number"
            self.notes.append(
                Fault(*self._located(path, message), f"write {value} if you mean that")
            )
        elif integers_only and _DOT_AS_THOUSANDS.fullmatch(text):
            message = f"{text} can mean {int(value)} or {text.replace('.', '')}"
            self.notes.append(Fault(*self._located(path, message), "write it without the dot"))
        return value

    def _read_untyped(self, value: float, path: YamlPath, text: str) -> Any:  # noqa: ANN401 - raw YAML
        """Read an OpenNebula attribute, a setting or an option, whose type b2ct does not know.

        YAML read ``text`` as ``value``. A number stays text if YAML would change its spelling,
        except for a quantity such as ``10_240``. ``yes``, ``off`` and the like are booleans only
        for OpenNebula's known boolean attributes. In oned.conf they become ``YES`` or ``NO``, and
        ``true`` is flagged, because oned would read it as NO.
        """
        key = next(step for step in reversed(path) if isinstance(step, str))
        if not isinstance(value, bool):
            is_quantity = path[1] == "settings" or QUANTITY_ATTRIBUTE.fullmatch(key)
            if str(value) == text or (is_quantity and _GROUPED_DIGITS.fullmatch(text)):
                return value
            return text
        is_true_or_false = text.lower() in ("true", "false")
        if not BOOLEAN_ATTRIBUTE.fullmatch(key):
            return value if is_true_or_false else text
        if path[:2] != _ONED_SETTINGS:
            return value
        if not is_true_or_false:
            return "YES" if value else "NO"
        if value:
            message = f"{text} is written to oned.conf as 1, which oned reads as NO"
            self.notes.append(Fault(*self._located(path, message), "write YES"))
        return value
