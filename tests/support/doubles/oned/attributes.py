"""OpenNebula templates as oned stores them: an ordered multimap, parsed from text or XML.

A template is a list of ``[KEY, value]``; a value is a text, or a mapping for a vector attribute.
The reader follows oned's lexer: of all patterns that match, the longest wins.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from xml.etree import ElementTree

Value = str | dict
Template = list


class ParseError(ValueError):
    """oned's template parser would reject the text."""


_SKIP = re.compile(r"(?:[ \t]*#[^\n]*\n|[ \t\n]+)*")
_VARIABLE = re.compile(r"[A-Za-z0-9_]+")
_EQUAL_EMPTY = re.compile(r"[ \t]*=[ \t]*\n")
_EQUAL = re.compile(r"[ \t]*=[ \t]*")
_OPEN = re.compile(r"[ \t]*\[[ \t\n]*")
_CDATA_END = re.compile(r"[^\n]*\]\]>[^\n]*")
_QUOTED = re.compile(r'"(?:\\"|[^"])*"')
_BARE = re.compile(r"[^=# \t\n,\[\]]+")
_COMMA = re.compile(r"[ \t\n]*,[ \t\n]*")
_CLOSE = re.compile(r"[ \t\n]*\][ \t\n]*")


def parse(text: str) -> Template:
    """Parse a template in OpenNebula's text syntax or in XML."""
    if text.startswith("<"):
        return _from_xml(text)
    template: Template = []
    position = 0
    while True:
        position = _SKIP.match(text, position).end()
        if position >= len(text):
            return template
        position = _parse_statement(text, position, template)


def _syntax_error(text: str, position: int, expecting: str) -> ParseError:
    """Return a ParseError with the message that oned gives for a syntax error at ``position``."""
    line = text.count("\n", 0, position)
    unexpected = "$end" if position >= len(text) else "VARIABLE"
    return ParseError(
        f"Parse error: syntax error, unexpected {unexpected}, expecting {expecting} at line {line},"
        f" columns {position}:{position + 1}"
    )


def _parse_statement(text: str, position: int, template: Template) -> int:
    """Parse one ``KEY = value``, append it to ``template``, and return the position after it."""
    name = _VARIABLE.match(text, position)
    if name is None:
        raise _syntax_error(text, position, "VARIABLE")
    key = name[0].upper()
    position = name.end()
    empty = _EQUAL_EMPTY.match(text, position)
    if empty:
        template.append([key, ""])
        return empty.end()
    equal = _EQUAL.match(text, position)
    if equal is None:
        raise _syntax_error(text, position, "EQUAL or EQUAL_EMPTY")
    position = equal.end()
    opening = _OPEN.match(text, position)
    if opening and not _CDATA_END.match(text, position):
        vector: dict[str, str] = {}
        position = _parse_vector(text, opening.end(), vector)
        template.append([key, vector])
        return position
    value, position = _parse_string(text, position)
    template.append([key, value])
    return position


def _parse_string(text: str, position: int) -> tuple[str, int]:
    """Parse a quoted or bare value, whichever is longer; return it and the position after it."""
    matches = [
        match for match in (_QUOTED.match(text, position), _BARE.match(text, position)) if match
    ]
    if _CDATA_END.match(text, position) or not matches:
        raise _syntax_error(text, position, "STRING")
    longest = max(matches, key=lambda match: match.end())
    value = longest[0]
    if longest.re is _QUOTED:
        value = value[1:-1]
    return value.replace('\\"', '"'), longest.end()


def _parse_vector(text: str, position: int, vector: dict[str, str]) -> int:
    """Parse the pairs after ``[`` into ``vector``, and return the position after ``]``."""
    closing = _CLOSE.match(text, position)
    if closing:
        return closing.end()
    while True:
        name = _VARIABLE.match(text, position)
        if name is None:
            raise _syntax_error(text, position, "VARIABLE")
        empty = _EQUAL_EMPTY.match(text, name.end())
        equal = _EQUAL.match(text, name.end())
        if empty or equal is None:
            raise _syntax_error(text, name.end(), "EQUAL")
        value, position = _parse_string(text, equal.end())
        vector.setdefault(name[0].upper(), value)
        closing = _CLOSE.match(text, position)
        if closing:
            return closing.end()
        comma = _COMMA.match(text, position)
        if comma is None:
            raise _syntax_error(text, position, "COMMA or CBRACKET")
        position = comma.end()


def _from_xml(text: str) -> Template:
    """Parse a template in XML. An element with children is a vector, and empty ones are skipped."""
    try:
        root = ElementTree.fromstring(text)
    except ElementTree.ParseError:
        raise ParseError("Parse error: XML Template malformed.") from None
    template: Template = []
    for element in root:
        if len(element):
            template.append(
                [
                    element.tag.upper(),
                    {child.tag.upper(): child.text for child in element if child.text},
                ]
            )
        elif element.text:
            template.append([element.tag.upper(), element.text])
    return template


def get(template: Template, key: str, default: Value = "") -> Value:
    """Return the first value of a key."""
    return next((value for name, value in template if name == key), default)


def get_all(template: Template, key: str) -> list:
    """Return all values of a key."""
    return [value for name, value in template if name == key]


def take(template: Template, key: str) -> str:
    """Remove all values of a key, and return the first; a vector value gives an empty string."""
    value = get(template, key)
    template[:] = [pair for pair in template if pair[0] != key]
    return value if isinstance(value, str) else ""


def put(template: Template, key: str, value: Value) -> None:
    """Replace all values of a key with one value."""
    take(template, key)
    template.append([key, value])


def merge(template: Template, newer: Template) -> None:
    """Merge ``newer`` into ``template``: each of its keys replaces all values of that key.

    An empty vector only removes the key.
    """
    new_keys = {key for key, _ in newer}
    template[:] = [pair for pair in template if pair[0] not in new_keys]
    template += [[key, value] for key, value in newer if value != {}]


def map_values(template: Template, change: Callable[[str, str], str]) -> Template:
    """Return a copy with each value replaced by ``change("KEY" or "KEY/INNER", value)``."""
    return [
        [
            key,
            {
                inner_key: change(f"{key}/{inner_key}", inner_value)
                for inner_key, inner_value in value.items()
            },
        ]
        if isinstance(value, dict)
        else [key, change(key, value)]
        for key, value in template
    ]


def cdata(tag: str, value: str) -> str:
    """Return an XML element with a CDATA value, as oned's ``escape_xml`` does."""
    return f"<{tag}><![CDATA[{value}]]></{tag}>"


def vector_xml(tag: str, value: dict) -> str:
    """Return the XML of a vector attribute, with its keys sorted."""
    return f"<{tag}>" + "".join(cdata(key, value[key]) for key in sorted(value)) + f"</{tag}>"


def to_xml(template: Template, tag: str = "TEMPLATE") -> str:
    """Return the XML of a template, with its keys sorted."""
    parts = [
        vector_xml(key, value) if isinstance(value, dict) else cdata(key, value)
        for key, value in sorted(template, key=lambda pair: pair[0])
    ]
    return f"<{tag}>" + "".join(parts) + f"</{tag}>"
