"""Reads a template in either of oned's two syntaxes, and writes it in a form with one reading."""

import re
from collections.abc import Iterator
from typing import Dict, List, Tuple, Union
from xml.etree.ElementTree import Element, TreeBuilder
from xml.parsers import expat
from xml.sax.saxutils import escape

from ...user_text import UnreadableError, hardened_parser
from .values import ObjectionError

Template = List[Tuple[str, Union[str, Dict[str, str]]]]
#: The values in a vector count, too.
MOST_ATTRIBUTES = 20000
_TOO_MANY = f"the template has more than {MOST_ATTRIBUTES} attributes"
#: oned writes the first 20 characters of each argument into its log (LOG_CALL_FORMAT).
_NOT_FOR_THE_LOG = " " * 20

# The tokens of template_parser.l. Its scanner skips each character that no rule matches.
# Python's re takes memory for each repetition of a group.
_SKIPPED = re.compile(r"(?:#[^\n]*|[^\w=,\]#]+){1,1000}", re.ASCII)
_NAME = re.compile(r"\w+", re.ASCII)
_EQUAL_EMPTY = re.compile(r"=[ \t]*(?:\n|\Z)")
_EQUAL = re.compile(r"=(?![ \t]*\n)[=#,\] \t\n]*")
_OPEN = re.compile(r"\[")
_COMMA = re.compile(",")
_CLOSE = re.compile(r"\]")
_END = re.compile(r"\Z")
_QUOTED = re.compile(r'".*?(?<!\\)"|".*"', re.DOTALL)
_UNQUOTED = re.compile(r"[^=#,\[\] \t\n]+")


def read(text: str) -> Template:
    """Return the attributes in their order."""
    return _read_xml(text) if text.startswith("<") else _TextReader(text).template()


def values(template: Template) -> "Iterator[tuple[str, str]]":
    """Yield each value with its path in capitals, such as ``NIC/NETWORK``."""
    for name, content in template:
        if isinstance(content, str):
            yield name.upper(), content
        else:
            yield from ((f"{name}/{key}".upper(), value) for key, value in content.items())


def write(template: Template, *, as_xml: bool) -> str:
    """Return the text of a template."""
    padding = _NOT_FOR_THE_LOG if template else ""
    # In the other syntax, a last backslash would escape the closing quote.
    if as_xml or any(value.endswith("\\") for _, value in values(template)):
        elements = (_element(*attribute) for attribute in template)
        return "".join(("<TEMPLATE>", padding, *elements, "</TEMPLATE>"))
    return "".join((padding, *(f"{_statement(*attribute)}\n" for attribute in template)))


def _statement(name: str, content: "str | dict[str, str]") -> str:
    if isinstance(content, str):
        escaped = content.replace('"', '\\"')
        return f'{name}="{escaped}"'
    return "{}=[{}]".format(name, ",\n".join(_statement(*pair) for pair in content.items()))


def _element(name: str, content: "str | dict[str, str]") -> str:
    # oned ignores an element without a child, be it an empty value or an empty vector.
    if isinstance(content, str):
        inner = escape(content, {"\r": "&#13;"}) or "<![CDATA[]]>"
    else:
        inner = "".join(_element(*pair) for pair in content.items()) or "<EMPTY/>"
    return f"<{name}>{inner}</{name}>"


class _TextReader:
    """The grammar of template_syntax.y."""

    def __init__(self, text: str) -> None:
        self._text = text
        self._at = 0
        self._names = 0

    def template(self) -> Template:
        template: Template = []
        while self._token(_END) is None:
            name = self._name()
            if self._token(_EQUAL_EMPTY):
                template.append((name, ""))
                continue
            self._expect(_EQUAL, "=")
            template.append((name, self._vector() if self._take(_OPEN) else self._value()))
        return template

    def _vector(self) -> "dict[str, str]":
        vector: dict[str, str] = {}  # novermin
        while not self._token(_CLOSE):
            if vector:
                self._expect(_COMMA, "a comma or ]")
            key = self._name().upper()
            self._expect(_EQUAL, "= with a value")
            vector.setdefault(key, self._value())
        return vector

    def _name(self) -> str:
        self._names += 1
        if self._names > MOST_ATTRIBUTES:
            raise ObjectionError(_TOO_MANY)
        return self._expect(_NAME, "the name of an attribute")

    def _value(self) -> str:
        quoted = self._ahead(_QUOTED) or ""
        unquoted = self._ahead(_UNQUOTED) or ""
        if not quoted and not unquoted:
            raise self._syntax_error("a value")
        # The scanner takes the longer reading.
        self._at += max(len(quoted), len(unquoted))
        return (unquoted if len(unquoted) > len(quoted) else quoted[1:-1]).replace('\\"', '"')

    def _ahead(self, pattern: "re.Pattern[str]") -> "str | None":
        found = pattern.match(self._text, self._at)
        return found.group() if found else None

    def _take(self, pattern: "re.Pattern[str]") -> "str | None":
        token = self._ahead(pattern)
        self._at += len(token or "")
        return token

    def _token(self, pattern: "re.Pattern[str]") -> "str | None":
        while self._take(_SKIPPED):
            pass
        return self._take(pattern)

    def _expect(self, pattern: "re.Pattern[str]", expected: str) -> str:
        token = self._token(pattern)
        if token is None:
            raise self._syntax_error(expected)
        return token

    def _syntax_error(self, expected: str) -> ObjectionError:
        line = self._text.count("\n", 0, self._at) + 1
        return ObjectionError(f"syntax error in line {line} of the template: expected {expected}")


def _read_xml(text: str) -> Template:
    """Keep what Template::rebuild_attributes keeps: two levels, and no element without a child."""
    template: Template = []
    for element in _root(text):
        if len(element):
            vector = {key.tag: key.text for key in element if key.text is not None}
            template.append((element.tag, vector))
        elif element.text is not None:
            template.append((element.tag, element.text))
    return template


def _root(text: str) -> Element:
    builder = TreeBuilder()
    parser = hardened_parser()
    tags = []

    def start(tag: str, _attributes: object) -> None:
        tags.append(tag)
        if len(tags) > MOST_ATTRIBUTES:
            raise ObjectionError(_TOO_MANY)
        if ":" in tag:  # some readers of oned's XML would drop the prefix
            raise ObjectionError(f"the name of the attribute {tag[:100]} has a colon")
        builder.start(tag, {})

    parser.StartElementHandler = start
    parser.EndElementHandler = builder.end
    parser.CharacterDataHandler = builder.data
    parser.StartCdataSectionHandler = lambda: builder.data("")
    try:
        parser.Parse(text, True)
    except UnreadableError:
        raise ObjectionError("the template declares an XML document type") from None
    except expat.ExpatError as error:
        raise ObjectionError(f"the template is not well-formed XML: {error}") from None
    return builder.close()
