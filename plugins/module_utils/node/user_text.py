"""Read and write oned's XML safely, although cloud users can put any text into it."""

import re
from typing import Any
from xml.etree.ElementTree import Element, SubElement, TreeBuilder, tostring
from xml.parsers import expat

#: Numbers as oned reads them with the >> operator of C++: ASCII digits at the start of a text.
_INTEGER = re.compile(r"\s*([+-]?)0*([0-9]{1,19})(?![0-9])", re.ASCII)
_DECIMAL = re.compile(r"\s*([+-]?(?:[0-9]+(?:\.[0-9]*)?|\.[0-9]+)(?:[eE][+-]?[0-9]+)?)", re.ASCII)
#: oned's integers have 64 bits, like those of SQLite; its floats have 32.
_LARGEST_INTEGER = (1 << 63) - 1
_LARGEST_DECIMAL = 3.4e38
_FORBIDDEN_CHARS = re.compile("[\x00-\x08\x0b\x0c\x0e-\x1f\ud800-\udfff\ufffe\uffff]")
_MARKUP = re.compile(r"<!\[CDATA\[.*?(?:\]\]>|\Z)|(<[^<>]*>)", re.DOTALL)
_USER_XML = re.compile("(<USER>.*?)(<TEMPLATE>.*</TEMPLATE>)(.*)", re.DOTALL)
_PLAIN_ATTRIBUTE = re.compile(r"(<([A-Z_]\w*)><!\[CDATA\[[^<\]]*\]\]></\2>)", re.ASCII)
#: oned's own XML is nested less deeply than this.
_MAX_DEPTH = 12


class UnreadableError(ValueError):
    """A text is not XML that oned could have written."""


def printable(text: object, max_length: int = 1000) -> str:
    """Make untrusted text safe to display: one line, limited length, no control codes."""
    full_text = str(text)
    shortened = full_text if len(full_text) <= max_length else full_text[: max_length - 3] + "..."
    return (
        shortened
        if shortened.isprintable()
        else "".join(char if char.isprintable() else "?" for char in shortened)
    )


def text_of(element: Element, path: str, default: str = "") -> str:
    """Return the raw text of the element at ``path``; see :func:`printable` for display."""
    child = element.find(path)
    return default if child is None or child.text is None else child.text


def number_of(element: Element, path: str, default: int = -1) -> int:
    """Return the integer at ``path``, parsed as oned does: ``10G`` is 10, ``1e3`` is 1."""
    match = _INTEGER.match(element.findtext(path) or "")
    number = int(match.group(2)) if match else 0
    if not match or number > _LARGEST_INTEGER:
        return default
    return -number if match.group(1) == "-" else number


def amount_of(element: Element, path: str, *, signed: bool = False) -> float:
    """Return the finite float at ``path``, or 0; negative only if ``signed``."""
    match = _DECIMAL.match(text_of(element, path))
    amount = float(match.group(1)) if match else 0.0
    return amount if (-_LARGEST_DECIMAL if signed else 0) <= amount <= _LARGEST_DECIMAL else 0.0


def numbers_in(text: str) -> "list[int]":
    """Return the IDs in a list such as ``1,2``, skipping numbers too long for an ID."""
    return [int(digits) for digits in re.findall("[0-9]+", text) if len(digits) <= 10]


def hardened_parser() -> Any:  # noqa: ANN401 - expat's parser type has no public name
    """Return an expat parser that refuses a document type, which could declare entities."""
    parser = expat.ParserCreate()
    parser.buffer_text = True

    def refuse(*_ignored: object) -> None:
        raise UnreadableError("it declares an XML document type, which oned never does")

    parser.StartDoctypeDeclHandler = refuse
    parser.EntityDeclHandler = refuse
    return parser


def sanitize_xml(text: str) -> str:
    """Replace the characters in XML that oned lets through and expat rejects.

    oned's libxml2 allows more letters in tag names than expat does, and oned's error messages quote
    arbitrary text.
    """

    def escape_tag(match: Any) -> Any:  # noqa: ANN401 - a match, whose type Python 3.6 cannot name
        """Escape the non-ASCII characters of a matched tag; leave a CDATA section unchanged."""
        if not match.group(1):
            return match.group(0)
        # The dot keeps an escaped name from becoming that of an attribute that b2ct reads.
        return re.sub(
            "[^\x00-\x7f]", lambda char_match: f"_.{ord(char_match.group())}", match.group(1)
        )

    return _MARKUP.sub(escape_tag, _FORBIDDEN_CHARS.sub("\ufffd", text))


def read_xml(text: str) -> Element:
    """Parse the XML of an OpenNebula object or pool, and return its root element.

    oned does not escape attributes, so a user can close the template and inject elements after it;
    these are dropped. Outside a pool, an attribute can also make the XML ill-formed. A user account
    must stay readable for a ban, so it then keeps only its plain attributes.

    :raises UnreadableError: the text is not XML, or it declares a document type.
    """
    user_match = _USER_XML.match(text) if text.endswith("</USER>") else None
    if user_match:
        try:
            read_unpruned(user_match.group(2))
        except UnreadableError:
            plain_attributes = "".join(
                attribute for attribute, _ in _PLAIN_ATTRIBUTE.findall(user_match.group(2))
            )
            text = (
                f"{user_match.group(1)}<TEMPLATE>{plain_attributes}</TEMPLATE>{user_match.group(3)}"
            )
    root = read_unpruned(text)
    for element in root if root.tag.endswith("_POOL") else [root]:
        for tag in ("TEMPLATE", "USER_TEMPLATE"):
            templates = element.findall(tag)
            if len(templates) > 1:
                children = list(element)
                del element[children.index(templates[0]) + 1 : children.index(templates[-1]) + 1]
    return root


def read_unpruned(text: str) -> Element:
    """Parse XML like :func:`read_xml`, but keep the elements that users have injected.

    If the text is not well-formed, try again after :func:`sanitize_xml`.
    """
    try:
        return _parse_xml(text)
    except UnreadableError:
        return _parse_xml(sanitize_xml(text))


def _parse_xml(text: str) -> Element:
    """Parse XML with the hardened parser, or raise UnreadableError."""
    builder = TreeBuilder()
    parser = hardened_parser()
    parser.StartElementHandler = builder.start
    parser.EndElementHandler = builder.end
    parser.CharacterDataHandler = builder.data
    try:
        parser.Parse(text.encode("utf-8", "surrogatepass"), True)
        return builder.close()
    except (expat.ExpatError, AssertionError, UnicodeError) as error:
        raise UnreadableError(str(error)) from None


def write_xml(element: Element) -> str:
    """Serialize an element, first removing nesting deep enough to exhaust Python's stack."""
    level = [element]
    for _ in range(_MAX_DEPTH):
        level = [child for parent in level for child in parent]
    for parent in level:
        del parent[:]
    return tostring(element, "unicode")


def write_template(values: "dict[str, str]", *vectors: Element) -> str:
    """Return a template as XML, because some texts do not fit oned's ``KEY=value`` syntax."""
    template = Element("TEMPLATE")
    for name, value in values.items():
        SubElement(template, name).text = value
    template.extend(vectors)
    return write_xml(template)


def merged_vector(
    tag: str, old: "Element | None", new: "dict[str, str]", *drop_keys: str
) -> Element:
    """Return a vector attribute such as CONTEXT, with new values merged into the old ones.

    oned replaces a template's vector as a whole. Old keys in ``drop_keys`` are left out.
    """
    vector = Element(tag)
    old_children = () if old is None else old
    for key, value in {**{child.tag: child.text for child in old_children}, **new}.items():
        if key in new or key not in drop_keys:
            SubElement(vector, key).text = value
    return vector
