"""Reads and writes OpenNebula's templates: ``KEY="value"`` and ``KEY=[INNER="value", …]``.

A template is a mapping of upper-case keys to a text (single attribute), to a mapping of texts
(vector attribute), or to a list of these when the key occurs several times.

For oned (the lexer of 6.10 and 7.4) a quoted value ends at the next quote without a backslash
before it; ``\\"`` stands for a quote, and there is no other escape. A value that ends in a
backslash therefore has no quoted form; such a template is written as XML, which oned accepts, too.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Mapping
from typing import Any
from xml.sax.saxutils import escape

from ..node.client import OneError

_KEY = re.compile(r"[A-Za-z_][A-Za-z0-9_]*\Z")
_CONTROL = re.compile(r"[\x00-\x08\x0b-\x1f\x7f\ufffe\uffff\ud800-\udfff]")
#: Keys whose values are secret.
_SECRET_KEY = re.compile(r"PASSW|PASSPHRASE|_PASS\Z|SECRET|TOKEN|PRIVATE|ACCESS_KEY|AUTH_KEY")
MASK = "********"
#: Padding that keeps secrets out of oned's log, which has the first 20 characters of each argument
#: (LOG_CALL_FORMAT).
_LOG_PADDING = " " * 20


def normalised(template: Any, option_path: str = "template") -> dict[str, Any]:  # noqa: ANN401 - YAML data
    """Return a template with upper-case keys and texts as values.

    :param template: a mapping, or a text in OpenNebula's syntax.
    :raises OneError: a key or value is not possible in a template; the message says where.
    """
    if template is None:
        return {}
    if isinstance(template, str):
        return parse(template, option_path)
    if not isinstance(template, Mapping):
        raise OneError(f"{option_path} is neither a mapping nor a text", "write KEY: value lines")
    attributes: dict[str, Any] = {}
    for key, value in template.items():
        name = _normalised_key(key, option_path)
        if name in attributes:
            raise OneError(
                f"{option_path} contains {name} twice", "upper and lower case do not matter in keys"
            )
        path = f"{option_path}.{name}"
        if isinstance(value, (list, tuple)):
            attributes[name] = [
                _normalised_value(item, f"{path}[{index}]") for index, item in enumerate(value)
            ]
            if len(attributes[name]) == 1:
                attributes[name] = attributes[name][0]
        else:
            attributes[name] = _normalised_value(value, path)
    return attributes


def _normalised_key(key: Any, option_path: str) -> str:  # noqa: ANN401 - YAML data
    if not isinstance(key, str) or not _KEY.match(key):
        raise OneError(
            f"{option_path}: {key!r} is not a key of a template", "use letters, digits and _"
        )
    return key.upper()


def _normalised_value(value: Any, option_path: str) -> Any:  # noqa: ANN401 - YAML data
    """Normalise an attribute's value: a mapping to a vector of texts, a scalar to a text."""
    if isinstance(value, Mapping):
        return {
            _normalised_key(key, option_path): scalar_text(item, f"{option_path}.{key}")
            for key, item in value.items()
        }
    return scalar_text(value, option_path)


def scalar_text(value: Any, option_path: str) -> str:  # noqa: ANN401 - YAML data
    """Return a scalar as the text that oned stores, or raise OneError if oned cannot."""
    if value is None:
        raise OneError(
            f"{option_path} has no value",
            "omit the key to keep its value; write '' for an empty one",
        )
    if isinstance(value, bool):
        return "YES" if value else "NO"
    if isinstance(value, (Mapping, list, tuple)):
        raise OneError(f"{option_path} is nested too deeply", "OpenNebula has two levels")
    plain = str(value).replace("\r\n", "\n")
    if _CONTROL.search(plain):
        raise OneError(
            f"{option_path} contains a control character", "remove it: oned cannot store it"
        )
    if "]]>" in plain:
        raise OneError(
            f"{option_path} contains ']]>', which oned cannot store", "write it differently"
        )
    return plain


def escaped_subject(subject: str) -> str:
    """Return a subject DN as OpenNebula's x509 driver stores it, with blanks hex-escaped."""
    return re.sub(r"\s", lambda blank: f"\\{ord(blank[0]):x}", subject.strip(), flags=re.ASCII)


def compose(template: Mapping[str, Any]) -> str:
    """Serialize a normalised template for oned.

    A value that ends in a backslash has no quoted form, so such a template is written as XML.
    Leading blanks keep secrets out of oned's log, which shows the start of each argument.
    """
    values = [value for _name, value in _flatten(template)]
    if any(value.endswith("\\") for value in values):
        if not all(values):
            raise OneError(
                "a template cannot contain both an empty value and one that ends in a backslash",
                "OpenNebula's syntax has no form for this: change one of them",
            )
        return _as_xml(template)
    return _LOG_PADDING + "\n".join(_format_lines(template))


def format_for_diff(template: Mapping[str, Any], secret_keys: Collection[str] = ()) -> str:
    """Return a template for the diff: sorted, and without secrets.

    :param secret_keys: keys with secret values, besides those whose name suggests a secret.
    """
    return "\n".join(
        _format_lines(
            {key: mask_secrets(key, template[key], secret_keys) for key in sorted(template)}
        )
    )


def mask_secrets(key: str, value: Any, secret_keys: Collection[str] = ()) -> Any:  # noqa: ANN401 - a part of it
    """Return an attribute's value with each secret replaced by asterisks."""
    if isinstance(value, Mapping):
        return {
            inner_key: mask_secrets(inner_key, item, secret_keys)
            for inner_key, item in value.items()
        }
    if isinstance(value, list):
        return [mask_secrets(key, item, secret_keys) for item in value]
    return MASK if value and _is_secret(key, secret_keys) else value


def secret_values(template: Mapping[str, Any], secret_keys: Collection[str] = ()) -> set[str]:
    """Return the values that must not be printed."""
    return {value for key, value in _flatten(template) if value and _is_secret(key, secret_keys)}


def encrypted_keys(listed: Mapping[str, Any], decrypted: Mapping[str, Any]) -> set[str]:
    """Return the keys that oned encrypts: their values differ in the decrypted template."""
    return {key for key, _value in set(_flatten(decrypted)) - set(_flatten(listed))} & {
        key for key, _value in _flatten(listed)
    }


def _is_secret(key: str, secret_keys: Collection[str]) -> bool:
    return key in secret_keys or _SECRET_KEY.search(key) is not None


def _flatten(template: Mapping[str, Any]) -> list[tuple[str, str]]:
    """Return all (key, text) pairs of a template, including those inside vectors."""
    pairs: list[tuple[str, str]] = []
    for key, value in template.items():
        for item in value if isinstance(value, list) else [value]:
            pairs += list(item.items()) if isinstance(item, Mapping) else [(key, item)]
    return pairs


def _format_lines(template: Mapping[str, Any]) -> list[str]:
    """Return a ``KEY=value`` line for each attribute, repeating the key for a list."""
    return [
        f"{key}={_format_value(item)}"
        for key, value in template.items()
        for item in (value if isinstance(value, list) else [value])
    ]


def _format_value(item: Any) -> str:  # noqa: ANN401 - a part of a template
    if isinstance(item, Mapping):
        return "[" + ", ".join(f"{key}={_quoted(value)}" for key, value in item.items()) + "]"
    return _quoted(item)


def _quoted(value: str) -> str:
    return '"' + value.replace('"', '\\"') + '"'


def _as_xml(template: Mapping[str, Any]) -> str:
    """Serialize a template as XML, with padding that keeps its values out of oned's log."""
    elements = []
    for key, value in template.items():
        for item in value if isinstance(value, list) else [value]:
            if isinstance(item, Mapping):
                inner = "".join(
                    f"<{name}>{escape(inner_value)}</{name}>" for name, inner_value in item.items()
                )
            else:
                inner = escape(item)
            elements.append(f"<{key}>{inner}</{key}>")
    return "<TEMPLATE>" + _LOG_PADDING + "".join(elements) + "</TEMPLATE>"


_BLANK = re.compile(r"(?:[ \t\n]+|#[^\n]*(?:\n|\Z))*")
_NAME = re.compile(r"[A-Za-z0-9_]+")
_EQUALS = re.compile(r"[ \t]*=[ \t]*")
_QUOTED = re.compile(r'"((?:\\"|[^"])*)"')
_BARE = re.compile(r"[^=#\s,\[\]\"][^=#\s,\[\]]*")


class _TemplateParser:
    """Parses a text in OpenNebula's syntax."""

    def __init__(self, source: str, option_path: str) -> None:
        self.source = source.replace("\r\n", "\n")
        self.option_path = option_path
        self.position = 0

    def error(self, expected: str) -> OneError:
        """Return an error that says what was expected on the current line."""
        line = self.source.count("\n", 0, self.position) + 1
        return OneError(
            f"{self.option_path}, line {line}: {expected} expected",
            'write KEY="value" or KEY=[INNER="value", …]',
        )

    def consume(self, pattern: re.Pattern[str]) -> re.Match[str] | None:
        """Match a pattern at the current position, and advance past it if it matches."""
        match = pattern.match(self.source, self.position)
        if match is not None:
            self.position = match.end()
        return match

    def name(self) -> str:
        """Consume the key at the current position, and return it."""
        match = self.consume(_NAME)
        if match is None:
            raise self.error("a key")
        return match[0]

    def read_value(self) -> str:
        """Consume a quoted or bare value, and return it unquoted."""
        match = self.consume(_QUOTED)
        if match is not None:
            return match[1].replace('\\"', '"')
        match = self.consume(_BARE)
        if match is None:
            raise self.error("a value")
        return match[0]

    def accept(self, character: str) -> bool:
        """Consume a character and the blanks around it; return False if it is not next."""
        self.consume(_BLANK)
        if self.source[self.position : self.position + 1] != character:
            return False
        self.position += 1
        self.consume(_BLANK)
        return True

    def read_vector(self) -> dict[str, str]:
        """Parse the ``KEY=value`` pairs of a vector, up to its closing bracket."""
        pairs: dict[str, str] = {}
        while not self.accept("]"):
            if pairs and not self.accept(","):
                raise self.error("a comma or ]")
            key = self.name()
            if self.consume(_EQUALS) is None:
                raise self.error("=")
            pairs[key] = self.read_value()
        return pairs


def parse(source: str, option_path: str = "template") -> dict[str, Any]:
    """Read OpenNebula's syntax into a normalised template.

    :raises OneError: a line is not valid; the message has its number.
    """
    reader = _TemplateParser(source, option_path)
    values: dict[str, list[Any]] = {}
    while True:
        reader.consume(_BLANK)
        if reader.position >= len(reader.source):
            break
        key = reader.name().upper()
        if reader.consume(_EQUALS) is None:
            raise reader.error("=")
        if reader.source[reader.position : reader.position + 1] in ("\n", ""):
            values.setdefault(key, []).append("")
        elif reader.accept("["):
            values.setdefault(key, []).append(reader.read_vector())
        else:
            values.setdefault(key, []).append(reader.read_value())
    return normalised(
        {
            key: occurrences[0] if len(occurrences) == 1 else occurrences
            for key, occurrences in values.items()
        },
        option_path,
    )
