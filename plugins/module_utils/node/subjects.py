"""Subject DNs of certificates, in each form that ``openssl x509 -subject -nameopt …`` prints."""

import re
import unicodedata
from typing import Any, NamedTuple

#: OpenSSL's short name of an attribute, and then its other names and its OID.
_ATTRIBUTE_NAMES = (
    "CN commonName 2.5.4.3", "SN surname 2.5.4.4", "serialNumber 2.5.4.5", "C countryName 2.5.4.6",
    "L localityName 2.5.4.7", "ST stateOrProvinceName S 2.5.4.8", "street streetAddress 2.5.4.9",
    "O organizationName 2.5.4.10", "OU organizationalUnitName 2.5.4.11", "title 2.5.4.12",
    "description 2.5.4.13", "businessCategory 2.5.4.15", "postalCode 2.5.4.17", "name 2.5.4.41",
    "GN givenName 2.5.4.42", "initials 2.5.4.43", "generationQualifier 2.5.4.44",
    "dnQualifier 2.5.4.46", "pseudonym 2.5.4.65", "role 2.5.4.72",
    "organizationIdentifier 2.5.4.97", "UID userId 0.9.2342.19200300.100.1.1",
    "DC domainComponent 0.9.2342.19200300.100.1.25", "emailAddress Email E 1.2.840.113549.1.9.1",
    "unstructuredName 1.2.840.113549.1.9.2",
)  # fmt: skip
_SHORT_NAME = {name.lower(): row.split()[0] for row in _ATTRIBUTE_NAMES for name in row.split()}
#: The attributes with which a certificate's subject usually begins.
_TOP_LEVEL_ATTRIBUTES = ("C", "DC", "O")
_NAME = "[A-Za-z0-9.]+"
_PREFIX = re.compile(r"\s*subject\s*[=:]", re.IGNORECASE)
_SLASH = re.compile(rf"(?<!\\)[/+]({_NAME})=")
#: Most name options leave separators in a value unescaped, so a separator counts only before a
#: name.
_ATTRIBUTE = re.compile(
    rf"\s*({_NAME})\s*= *(?:[A-Z0-9]+STRING:)?"
    r'(?:"((?:\\.|[^"\\])*)" *|((?:\\.|[^\\\n])*?))'
    rf"(?:[,;+\n](?=\s*{_NAME}\s*=)|\s*\Z)"
)
#: The form with slashes does not escape a backslash. OpenNebula writes a blank as \20.
_SLASH_ESCAPE = re.compile(
    r"(?i)(?P<bytes>(?:\\x[0-9A-F]{2})+|\\[C-F][0-9A-F](?:\\[89AB][0-9A-F])+|\\20)"
    r"|\\(?P<sign>[/+])"
)
_COMMA_ESCAPE = re.compile(
    r"(?P<bytes>(?:\\x?[0-9A-Fa-f]{2})+)|\\(?P<wide>U[0-9A-F]{4}|W[0-9A-F]{8})"
    r'|\\(?P<sign>[ "#+,;<=>\\])'
)
#: By DER tag: UTF8String, UniversalString and BMPString. Other types have one byte per character.
_ENCODINGS = {0x0C: "utf-8", 0x1C: "utf-32-be", 0x1E: "utf-16-be"}
_LONG_LENGTH = 0x80


class Subject(NamedTuple):
    """The names and decoded values of a DN's attributes, in the order of the certificate.

    Only the slash form shows that order: OpenSSL prints the comma form in either direction.
    """

    parts: "tuple[tuple[str, str], ...]"
    is_ordered: bool

    def __str__(self) -> str:
        return "".join(f"/{name}={value}" for name, value in self.parts)

    def reversed(self) -> "Subject":
        """Return the subject with its attributes in reverse order."""
        return self._replace(parts=self.parts[::-1])

    def matches(self, certificate: "Subject") -> bool:
        """Return whether a certificate has exactly this subject DN.

        If the order of this DN's attributes is unknown, as in the comma form, the reverse order
        matches too.
        """
        is_reversed = not self.is_ordered and certificate.parts == self.parts[::-1]
        return certificate.parts == self.parts or is_reversed

    def normalized(self) -> str:
        """Return the DN as text, normalized in case, spacing and Unicode form."""
        text = unicodedata.normalize("NFKC", str(self)).casefold()
        visible = "".join(letter for letter in text if unicodedata.category(letter) != "Cf")
        return " ".join(visible.split())


def read_subject(text: str) -> Subject:
    """Parse a subject DN in slash or comma form, which may begin with ``subject=``.

    OpenSSL prints the comma form in either order. It is taken as reversed unless it starts with C,
    DC or O.

    :raises ValueError: the text is not a subject DN.
    """
    prefix = _PREFIX.match(text)
    text = text[prefix.end() if prefix else 0 :].lstrip()
    is_ordered = text.startswith("/")
    parts = _parse_slash_form(text) if is_ordered else _parse_comma_form(text)
    if not any(value for _, value in parts) or parts[0][0] == "issuer":
        raise ValueError("it is not a subject DN")
    subject = Subject(parts, is_ordered)
    return subject if is_ordered or parts[0][0] in _TOP_LEVEL_ATTRIBUTES else subject.reversed()


def read_rfc4514(text: str) -> Subject:
    """Return a subject that is known to be in reverse order, as with ``-nameopt RFC2253``."""
    return Subject(_parse_comma_form(text)[::-1], is_ordered=True)


def _normalize_attribute(name: str, value: str) -> "tuple[str, str]":
    """Return an attribute as (OpenSSL's short name, stripped value)."""
    return _SHORT_NAME.get(name.lower(), name.lower()), value.strip()


def _parse_slash_form(text: str) -> "tuple[tuple[str, str], ...]":
    """Parse ``/C=…/CN=…`` into (name, value) pairs; empty if the text is malformed."""
    leading_text, *names_and_values = _SLASH.split(text)
    if leading_text:
        return ()
    parts = []
    for name, escaped in zip(names_and_values[::2], names_and_values[1::2]):
        if "\\x00" in escaped:  # the bytes of a BMPString
            raw_chars = re.sub(r"\\x(..)", lambda match: chr(int(match.group(1), 16)), escaped)
            value = raw_chars.encode("latin-1").decode("utf-16-be")
        else:
            value = _SLASH_ESCAPE.sub(_decode_escape, escaped)
        parts.append(_normalize_attribute(name, value))
    return tuple(parts)


def _parse_comma_form(text: str) -> "tuple[tuple[str, str], ...]":
    """Parse ``C=…, CN=…`` into (name, value) pairs; empty if the text is malformed."""
    parts = []
    position = 0
    while position < len(text):
        match = _ATTRIBUTE.match(text, position)
        if not match:
            return ()
        name, quoted, plain = match.groups("")
        if re.fullmatch(r"#(?:[0-9A-Fa-f]{2}){2,} *", plain):
            value = _decode_der_string(bytes.fromhex(plain[1:]))
        else:
            value = _COMMA_ESCAPE.sub(_decode_escape, quoted or plain)
        parts.append(_normalize_attribute(name, value))
        position = match.end()
    return tuple(parts)


def _decode_escape(match: Any) -> str:  # noqa: ANN401 - a match, whose type Python 3.6 cannot name
    """Return the text that a matched escape sequence stands for.

    The match's group is ``sign`` for an escaped punctuation mark, ``wide`` for a Unicode code
    point, or ``bytes`` for hexadecimal bytes in UTF-8 or else Latin-1.
    """
    digits = re.sub(r"[\\xXUW]", "", match.group())
    if match.lastgroup == "sign":
        return str(match.group("sign"))
    if match.lastgroup == "wide":
        return chr(min(int(digits, 16), 0x10FFFF))
    try:
        return bytes.fromhex(digits).decode()
    except UnicodeError:
        return bytes.fromhex(digits).decode("latin-1")


def _decode_der_string(encoded: bytes) -> str:
    """Decode a DER-encoded ASN.1 string, including its tag and length."""
    header_length = 2 + max(encoded[1] - _LONG_LENGTH, 0)
    return encoded[header_length:].decode(_ENCODINGS.get(encoded[0], "latin-1"))
