"""The reader of oned's descriptions, into which users of the cloud can write anything."""

import re
from typing import Any
from xml.etree.ElementTree import Element, SubElement, TreeBuilder, tostring
from xml.parsers import expat

#: Numbers as oned reads them, with the >> of C++: from the beginning of a text, in ASCII.
_INTEGER = re.compile(r"\s*([+-]?)0*([0-9]{1,19})(?![0-9])", re.ASCII)
_DECIMAL = re.compile(r"\s*([+-]?(?:[0-9]+(?:\.[0-9]*)?|\.[0-9]+)(?:[eE][+-]?[0-9]+)?)", re.ASCII)
#: Oned's integers have 64 bits, like those of SQLite, and its decimal numbers 32.
_LARGEST_INTEGER = (1 << 63) - 1
_LARGEST_DECIMAL = 3.4e38
_FORBIDDEN = re.compile("[\x00-\x08\x0b\x0c\x0e-\x1f\ud800-\udfff\ufffe\uffff]")
_MARKUP = re.compile(r"<!\[CDATA\[.*?(?:\]\]>|\Z)|(<[^<>]*>)", re.DOTALL)
_ACCOUNT = re.compile("(<USER>.*?)(<TEMPLATE>.*</TEMPLATE>)(.*)", re.DOTALL)
_PLAIN_ATTRIBUTE = re.compile(r"(<([A-Z_]\w*)><!\[CDATA\[[^<\]]*\]\]></\2>)", re.ASCII)
#: Oned's own elements have fewer levels.
_DEEPEST = 12


class UnreadableError(ValueError):
    """A text is not a description that oned can have written."""


def printable(text: object, longest: int = 1000) -> str:
    """Return a foreign text for a terminal, a log or a mail: one line without control codes."""
    whole = str(text)
    shown = whole if len(whole) <= longest else whole[: longest - 3] + "..."
    return shown if shown.isprintable() else "".join(c if c.isprintable() else "?" for c in shown)


def text_of(element: Element, path: str, default: str = "") -> str:
    """Return the text of an element below this one, unchanged: see :func:`printable`."""
    found = element.find(path)
    return default if found is None or found.text is None else found.text


def number_of(element: Element, path: str, default: int = -1) -> int:
    """Return the integer of an element below this one; ``10G`` is 10, and ``1e3`` is 1."""
    found = _INTEGER.match(element.findtext(path) or "")
    number = int(found.group(2)) if found else 0
    if not found or number > _LARGEST_INTEGER:
        return default
    return -number if found.group(1) == "-" else number


def amount_of(element: Element, path: str, default: float = 0.0, *, signed: bool = False) -> float:
    """Return a finite decimal number below this element; a negative one only if ``signed``."""
    found = _DECIMAL.match(text_of(element, path))
    amount = float(found.group(1)) if found else default
    return amount if (-_LARGEST_DECIMAL if signed else 0) <= amount <= _LARGEST_DECIMAL else default


def numbers_in(text: str) -> "list[int]":
    """Return the IDs in a list such as ``1,2``; what is too long for an ID is left out."""
    return [int(one) for one in re.findall("[0-9]+", text) if len(one) <= 10]


def hardened_parser() -> Any:  # noqa: ANN401 - expat's parser type has no public name
    """Return an expat parser that refuses a document type, which could declare entities."""
    parser = expat.ParserCreate()
    parser.buffer_text = True

    def refuse(*_ignored: object) -> None:
        raise UnreadableError("it declares an XML document type, which oned never does")

    parser.StartDoctypeDeclHandler = refuse
    parser.EntityDeclHandler = refuse
    return parser


def mended(text: str) -> str:
    """Return XML without what oned lets through and expat refuses.

    Oned's libxml2 allows more letters in names than expat does, and its refusals quote any text.
    """

    def plain(found: Any) -> Any:  # noqa: ANN401 - a match, whose type Python 3.6 cannot name
        if not found.group(1):
            return found.group(0)
        # With a dot, so that it cannot become the name of an attribute that b2ct reads.
        return re.sub("[^\x00-\x7f]", lambda letter: f"_.{ord(letter.group())}", found.group(1))

    return _MARKUP.sub(plain, _FORBIDDEN.sub("\ufffd", text))


def read_xml(text: str) -> Element:
    """Return the root element of a description or a pool.

    Oned does not escape attributes. So they can close their template and add elements beside it,
    which are dropped here. Outside of a pool they can also make the text ill-formed: an account,
    which must stay readable for a ban, then keeps only its plain attributes.

    :raises UnreadableError: it is not XML, or it declares a document type.
    """
    account = _ACCOUNT.match(text) if text.endswith("</USER>") else None
    if account:
        try:
            read_unpruned(account.group(2))
        except UnreadableError:
            plain = "".join(one for one, _ in _PLAIN_ATTRIBUTE.findall(account.group(2)))
            text = f"{account.group(1)}<TEMPLATE>{plain}</TEMPLATE>{account.group(3)}"
    root = read_unpruned(text)
    for one in root if root.tag.endswith("_POOL") else [root]:
        for tag in ("TEMPLATE", "USER_TEMPLATE"):
            found = one.findall(tag)
            if len(found) > 1:
                parts = list(one)
                del one[parts.index(found[0]) + 1 : parts.index(found[-1]) + 1]
    return root


def read_unpruned(text: str) -> Element:
    """Return the root element with all that attributes have added; see :func:`read_xml`."""
    try:
        return _parsed(text)
    except UnreadableError:
        return _parsed(mended(text))


def _parsed(text: str) -> Element:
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
    """Return an element as XML. It loses the levels that would exhaust Python's stack."""
    level = [element]
    for _ in range(_DEEPEST):
        level = [child for one in level for child in one]
    for one in level:
        del one[:]
    return tostring(element, "unicode")


def write_template(values: "dict[str, str]", *vectors: Element) -> str:
    """Return attributes as XML, because oned's other syntax cannot hold every text."""
    template = Element("TEMPLATE")
    for name, value in values.items():
        SubElement(template, name).text = value
    template.extend(vectors)
    return write_xml(template)


def merged_vector(tag: str, old: "Element | None", new: "dict[str, str]", *without: str) -> Element:
    """Return an attribute such as CONTEXT with new values: oned replaces a template's whole."""
    vector = Element(tag)
    before = () if old is None else old
    for key, value in {**{one.tag: one.text for one in before}, **new}.items():
        if key in new or key not in without:
            SubElement(vector, key).text = value
    return vector
