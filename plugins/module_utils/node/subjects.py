"""Subject DNs of certificates, in each form that ``openssl x509 -subject -nameopt …`` prints."""

import re
import unicodedata
from typing import Any, NamedTuple

#: OpenSSL's short name of an attribute, and then its other names and its OID.
_NAMES = (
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
_SHORT_NAME = {name.lower(): row.split()[0] for row in _NAMES for name in row.split()}
#: What a certificate's subject usually begins with.
_WIDEST = ("C", "DC", "O")
_NAME = "[A-Za-z0-9.]+"
_PREFIX = re.compile(r"\s*subject\s*[=:]", re.IGNORECASE)
_SLASH = re.compile(rf"(?<!\\)[/+]({_NAME})=")
#: Most options leave separators in a value unescaped, so one counts only before a name.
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
#: By tag of DER: UTF8String, UniversalString and BMPString. Other types have one byte a letter.
_ENCODINGS = {0x0C: "utf-8", 0x1C: "utf-32-be", 0x1E: "utf-16-be"}
_LONG_LENGTH = 0x80


class Subject(NamedTuple):
    """The names and decoded values of a DN's attributes, in the order of the certificate.

    Only the form with slashes tells that order: OpenSSL prints commas in both.
    """

    parts: "tuple[tuple[str, str], ...]"
    is_ordered: bool

    def __str__(self) -> str:
        return "".join(f"/{name}={value}" for name, value in self.parts)

    def reversed(self) -> "Subject":
        """Return it in the other order."""
        return self._replace(parts=self.parts[::-1])

    def describes(self, certificate: "Subject") -> bool:
        """Return whether a certificate has exactly this subject."""
        is_reversed = not self.is_ordered and certificate.parts == self.parts[::-1]
        return certificate.parts == self.parts or is_reversed

    def folded(self) -> str:
        """Return it without differences of case, spacing and Unicode form."""
        text = unicodedata.normalize("NFKC", str(self)).casefold()
        visible = "".join(letter for letter in text if unicodedata.category(letter) != "Cf")
        return " ".join(visible.split())


def read_subject(text: str) -> Subject:
    """Return the subject in a text, which may begin with ``subject=``.

    :raises ValueError: it is not a subject DN.
    """
    prefix = _PREFIX.match(text)
    text = text[prefix.end() if prefix else 0 :].lstrip()
    is_ordered = text.startswith("/")
    parts = _between_slashes(text) if is_ordered else _between_commas(text)
    if not any(value for _, value in parts) or parts[0][0] == "issuer":
        raise ValueError("it is not a subject DN")
    subject = Subject(parts, is_ordered)
    return subject if is_ordered or parts[0][0] in _WIDEST else subject.reversed()


def read_rfc4514(text: str) -> Subject:
    """Return a subject that is known to be in reverse order, as with ``-nameopt RFC2253``."""
    return Subject(_between_commas(text)[::-1], is_ordered=True)


def _part(name: str, value: str) -> "tuple[str, str]":
    return _SHORT_NAME.get(name.lower(), name.lower()), value.strip()


def _between_slashes(text: str) -> "tuple[tuple[str, str], ...]":
    before, *words = _SLASH.split(text)
    if before:
        return ()
    parts = []
    for name, escaped in zip(words[::2], words[1::2]):
        if "\\x00" in escaped:  # the bytes of a BMPString
            letters = re.sub(r"\\x(..)", lambda found: chr(int(found.group(1), 16)), escaped)
            value = letters.encode("latin-1").decode("utf-16-be")
        else:
            value = _SLASH_ESCAPE.sub(_unescaped, escaped)
        parts.append(_part(name, value))
    return tuple(parts)


def _between_commas(text: str) -> "tuple[tuple[str, str], ...]":
    parts = []
    position = 0
    while position < len(text):
        found = _ATTRIBUTE.match(text, position)
        if not found:
            return ()
        name, quoted, plain = found.groups("")
        if re.fullmatch(r"#(?:[0-9A-Fa-f]{2}){2,} *", plain):
            value = _of_der(bytes.fromhex(plain[1:]))
        else:
            value = _COMMA_ESCAPE.sub(_unescaped, quoted or plain)
        parts.append(_part(name, value))
        position = found.end()
    return tuple(parts)


def _unescaped(found: Any) -> str:  # noqa: ANN401 - a match, whose type Python 3.6 cannot name
    digits = re.sub(r"[\\xXUW]", "", found.group())
    if found.lastgroup == "sign":
        return str(found.group("sign"))
    if found.lastgroup == "wide":
        return chr(min(int(digits, 16), 0x10FFFF))
    try:
        return bytes.fromhex(digits).decode()
    except UnicodeError:
        return bytes.fromhex(digits).decode("latin-1")


def _of_der(encoded: bytes) -> str:
    header = 2 + max(encoded[1] - _LONG_LENGTH, 0)
    return encoded[header:].decode(_ENCODINGS.get(encoded[0], "latin-1"))
