"""Parses a template in oned's text or XML syntax, and writes it back in an unambiguous form."""

import re
from collections.abc import Callable, Iterator
from typing import Dict, List, Tuple, Union
from xml.etree.ElementTree import Element, TreeBuilder
from xml.parsers import expat
from xml.sax.saxutils import escape

from ...user_text import UnreadableError, hardened_parser
from .values import RejectionError

Attribute = Tuple[str, Union[str, Dict[str, str]]]
Template = List[Attribute]
#: Each value in a vector counts as an attribute.
MAX_ATTRIBUTES = 20000
_TOO_MANY = f"the template has more than {MAX_ATTRIBUTES} attributes"
#: Padding, because oned logs the first 20 characters of each argument (LOG_CALL_FORMAT).
_LOG_PADDING = " " * 20

# The tokens of template_parser.l. Its scanner skips each character that no rule matches.
# The repetition is bounded, because Python's re uses memory for each repetition of a group.
_SKIPPED = re.compile(r"(?:#[^\n]*|[^\w=,\]#]+){1,1000}", re.ASCII)
_NAME = re.compile(r"\w+", re.ASCII)
_TEXT_KEY = re.compile("[A-Z0-9_]+")
_EQUAL_EMPTY = re.compile(r"=[ \t]*(?:\n|\Z)")
_EQUAL = re.compile(r"=(?![ \t]*\n)[=#,\] \t\n]*")
_OPEN = re.compile(r"\[")
_COMMA = re.compile(",")
_CLOSE = re.compile(r"\]")
_END = re.compile(r"\Z")
_QUOTED = re.compile(r'".*?(?<!\\)"|".*"', re.DOTALL)
_UNQUOTED = re.compile(r"[^=#,\[\] \t\n]+")


def read(text: str) -> Template:
    """Parse an OpenNebula template, in text or XML syntax, into (name, content) pairs.

    The content is a string, or a dict for a vector attribute such as ``NIC=[...]``.
    """
    return of_element(_parse_xml(text)) if text.startswith("<") else _TextReader(text).template()


def values(template: Template) -> "Iterator[tuple[str, str]]":
    """Yield (path, value) for each value; paths are upper case, such as ``NIC/NETWORK``."""
    for name, content in template:
        if isinstance(content, str):
            yield name.upper(), content
        else:
            yield from ((f"{name}/{key}".upper(), value) for key, value in content.items())


def write(template: Template, *, as_xml: bool) -> str:
    """Serialize a template, as XML if requested or if the text syntax cannot express it.

    It starts with padding, because oned logs the first 20 characters of each argument.
    """
    padding = _LOG_PADDING if template else ""
    if as_xml or not _fits_text_syntax(template):
        elements = (_as_xml(*attribute) for attribute in template)
        return "".join(("<TEMPLATE>", padding, *elements, "</TEMPLATE>"))
    return "".join((padding, *(f"{_as_text(*attribute)}\n" for attribute in template)))


def _fits_text_syntax(template: Template) -> bool:
    """Return whether oned would read the same names and values from the text syntax.

    It skips most characters in a name, puts keys in upper case, and takes a trailing backslash for
    an escape of the closing quote.
    """
    for name, content in template:
        keys = () if isinstance(content, str) else content
        if not _NAME.fullmatch(name) or not all(map(_TEXT_KEY.fullmatch, keys)):
            return False
    return not any(value.endswith("\\") for _, value in values(template))


def _as_text(name: str, content: "str | dict[str, str]") -> str:
    """Return an attribute or vector in the text syntax, such as ``NAME="value"``."""
    if isinstance(content, str):
        escaped = content.replace('"', '\\"')
        return f'{name}="{escaped}"'
    return "{}=[{}]".format(name, ",\n".join(_as_text(*pair) for pair in content.items()))


def _as_xml(name: str, content: "str | dict[str, str]") -> str:
    """Return an attribute or vector as an XML element."""
    # oned ignores an element without children, so an empty value or vector gets a placeholder.
    if isinstance(content, str):
        inner = escape(content, {"\r": "&#13;"}) or "<![CDATA[]]>"
    else:
        inner = "".join(_as_xml(*pair) for pair in content.items()) or "<EMPTY/>"
    return f"<{name}>{inner}</{name}>"


class _TextReader:
    """A parser of OpenNebula's text template syntax, following template_syntax.y."""

    def __init__(self, text: str) -> None:
        self._text = text
        self._position = 0
        self._name_count = 0

    def template(self) -> Template:
        """Parse the whole text, and return its attributes in order."""
        template: Template = []
        while self._next_token(_END) is None:
            name = self._read_name()
            if self._next_token(_EQUAL_EMPTY):
                template.append((name, ""))
                continue
            self._expect(_EQUAL, "=")
            template.append(
                (name, self._read_vector() if self._consume(_OPEN) else self._read_value())
            )
        return template

    def _read_vector(self) -> "dict[str, str]":
        """Parse a vector attribute up to its ``]``. Of duplicate keys, the first wins."""
        vector: dict[str, str] = {}  # novermin
        while not self._next_token(_CLOSE):
            if vector:
                self._expect(_COMMA, "a comma or ]")
            key = self._read_name().upper()
            self._expect(_EQUAL, "= with a value")
            vector.setdefault(key, self._read_value())
        return vector

    def _read_name(self) -> str:
        """Parse an attribute name, and enforce the limit on the number of attributes."""
        self._name_count += 1
        if self._name_count > MAX_ATTRIBUTES:
            raise RejectionError(_TOO_MANY)
        return self._expect(_NAME, "the name of an attribute")

    def _read_value(self) -> str:
        """Parse a quoted or unquoted value, and return it unescaped."""
        quoted = self._peek(_QUOTED) or ""
        unquoted = self._peek(_UNQUOTED) or ""
        if not quoted and not unquoted:
            raise self._syntax_error("a value")
        # Like oned's scanner, take the longer match.
        self._position += max(len(quoted), len(unquoted))
        return (unquoted if len(unquoted) > len(quoted) else quoted[1:-1]).replace('\\"', '"')

    def _peek(self, pattern: "re.Pattern[str]") -> "str | None":
        """Return the text that a pattern matches at the position, without advancing."""
        match = pattern.match(self._text, self._position)
        return match.group() if match else None

    def _consume(self, pattern: "re.Pattern[str]") -> "str | None":
        """Return the text that a pattern matches at the position, and advance past it."""
        token = self._peek(pattern)
        self._position += len(token or "")
        return token

    def _next_token(self, pattern: "re.Pattern[str]") -> "str | None":
        """Skip comments and ignored characters, then consume the pattern if it matches."""
        while self._consume(_SKIPPED):
            pass
        return self._consume(pattern)

    def _expect(self, pattern: "re.Pattern[str]", expected: str) -> str:
        """Consume the next token, or raise a syntax error that names what was expected."""
        token = self._next_token(pattern)
        if token is None:
            raise self._syntax_error(expected)
        return token

    def _syntax_error(self, expected: str) -> RejectionError:
        line = self._text.count("\n", 0, self._position) + 1
        return RejectionError(f"syntax error in line {line} of the template: expected {expected}")


def with_upper_case_keys(template: Template, is_known: "Callable[[str], bool]") -> Template:
    """Return a template whose known sections have their names and keys in upper case.

    In XML, oned reads only such keys, while some drivers read any spelling. Of duplicates, the
    first wins, as in the text syntax. CONTEXT keeps its keys, which are the guest's variables.
    Unlike oned, ``str.upper`` turns some other letters into ASCII, so the names are sent that way.
    """
    normalized: Template = []
    for name, content in template:
        if not is_known(name.upper()):
            normalized.append((name, content))
            continue
        if isinstance(content, str) or name.upper() == "CONTEXT":
            normalized.append((name.upper(), content))
            continue
        section: dict[str, str] = {}  # novermin
        for key, value in content.items():
            section.setdefault(key.upper(), value)
        normalized.append((name.upper(), section))
    return normalized


def of_element(root: "Element | None") -> Template:
    """Return the attributes below an XML element, and keep only what oned would keep.

    That is two levels of elements, and no empty ones (Template::rebuild_attributes).
    """
    template: Template = []
    for element in () if root is None else root:
        if len(element):
            vector = {key.tag: key.text for key in element if key.text is not None}
            template.append((element.tag, vector))
        elif element.text is not None:
            template.append((element.tag, element.text))
    return template


def _parse_xml(text: str) -> Element:
    """Parse a template's XML; refuse document types, prefixes and too many elements."""
    builder = TreeBuilder()
    parser = hardened_parser()
    tags = []

    def start_element(tag: str, _attributes: object) -> None:
        tags.append(tag)
        if len(tags) > MAX_ATTRIBUTES:
            raise RejectionError(_TOO_MANY)
        if ":" in tag:  # some readers of oned's XML would drop the prefix
            raise RejectionError(f"the name of the attribute {tag[:100]} has a colon")
        builder.start(tag, {})

    parser.StartElementHandler = start_element
    parser.EndElementHandler = builder.end
    parser.CharacterDataHandler = builder.data
    parser.StartCdataSectionHandler = lambda: builder.data("")
    try:
        parser.Parse(text, True)
    except UnreadableError:
        raise RejectionError("the template declares an XML document type") from None
    except expat.ExpatError as error:
        raise RejectionError(f"the template is not well-formed XML: {error}") from None
    return builder.close()
