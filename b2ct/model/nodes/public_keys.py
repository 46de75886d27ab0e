"""Parse SSH public keys in their common formats into lines of ``authorized_keys``."""

from __future__ import annotations

import base64
import re
from typing import Annotated, Final, NamedTuple

from pydantic import AfterValidator

from b2ct.model.types import NOT_IN_INSTALL_FILES, schema_pattern

_KEY_TYPES: Final = frozenset(
    {
        "ssh-ed25519",
        "ssh-rsa",
        "ecdsa-sha2-nistp256",
        "ecdsa-sha2-nistp384",
        "ecdsa-sha2-nistp521",
        "sk-ssh-ed25519@openssh.com",
        "sk-ecdsa-sha2-nistp256@openssh.com",
    }
)
#: sshd(8), "AUTHORIZED_KEYS FILE FORMAT". sshd ignores a key that has any other option.
_OPTION_PATTERN: Final = re.compile(
    r"(?:(?:no-)?(?:(?:agent|port|x11)-forwarding|pty|user-rc|touch-required|verify-required)"
    r"|cert-authority|restrict"
    r"|(?:command|environment|expiry-time|from|permitlisten|permitopen|principals|tunnel)"
    r'="(?:\\"|[^"])*+")',
    re.IGNORECASE,
)
_QUOTED: Final = r'"(?:\\"|[^"])*+"'
_LINE_PATTERN: Final = re.compile(
    rf'(?:(?P<options>(?:{_QUOTED}|[^\s"])++)\s+)??'
    r"(?P<type>(?:ssh|ecdsa|sk)-\S+)\s+(?P<body>\S+)(?P<comment>.*)"
)
#: The RFC 4716 format, which PuTTYgen saves. YAML may have folded its lines into one.
_RFC4716_PATTERN: Final = re.compile(
    r"-+ BEGIN SSH2 PUBLIC KEY -+(?P<headers>.*?)\s(?P<body>AAAA[A-Za-z0-9+/=\s]+)"
    r"-+ END SSH2 PUBLIC KEY -+",
    re.DOTALL,
)
_DAMAGED_KEY_MESSAGE: Final = "this ssh public key is cut or altered; copy the .pub file's line"


class PublicKey(NamedTuple):
    """The parts of a line of ``authorized_keys``; ``body`` is in base64."""

    options: str
    type: str
    body: str
    comment: str

    @property
    def strings(self) -> list[bytes]:
        """The decoded fields of the body (RFC 4253, 6.6): the type, then the key's numbers.

        Each field is preceded by its length in four bytes. Raise ValueError if the body is damaged.
        """
        try:
            blob = base64.b64decode(self.body, validate=True)
        except ValueError:
            raise ValueError(_DAMAGED_KEY_MESSAGE) from None
        parts = []
        while blob:
            length = int.from_bytes(blob[:4], "big")
            if len(blob) < 4 + length:
                raise ValueError(_DAMAGED_KEY_MESSAGE)
            parts.append(blob[4 : 4 + length])
            blob = blob[4 + length :]
        if len(parts) < 2:
            raise ValueError(_DAMAGED_KEY_MESSAGE)
        return parts


def parse_public_key(text: str) -> PublicKey:
    """Parse an SSH public key; raise ValueError with the problem and its remedy."""
    text = text.lstrip("\ufeff").strip()
    if "PRIVATE KEY" in text:
        raise ValueError("this is a private ssh key; give the public one (the .pub file)")
    if text.startswith("PuTTY-User-Key-File"):
        raise ValueError(
            "this is a PuTTY private key; load it in PuTTYgen, and give what"
            " 'Save public key' writes"
        )
    key = _parse_rfc4716(text) if "BEGIN SSH2 PUBLIC KEY" in text else _parse_key_line(text)
    if key.type not in _KEY_TYPES:
        raise ValueError(
            f"keys of the type {key.type[:60]!r} are not supported;"
            " create one with: ssh-keygen -t ed25519"
        )
    if key.strings[0] != key.type.encode():
        raise ValueError(_DAMAGED_KEY_MESSAGE)
    if re.search(f"[{NOT_IN_INSTALL_FILES}]", key.comment):
        raise ValueError(
            f"the comment of this ssh key, {key.comment!r}, holds braces or control characters;"
            " write another comment, such as your name"
        )
    return key


def _parse_rfc4716(text: str) -> PublicKey:
    """Parse a public key in the RFC 4716 format (``BEGIN SSH2 PUBLIC KEY``).

    This format does not name the key's type, so that is read from the first field of the body.
    """
    match = _RFC4716_PATTERN.fullmatch(text)
    if match is None:
        raise ValueError(_DAMAGED_KEY_MESSAGE)
    headers = re.sub(r"\\\r?\n", "", match["headers"])
    comment = re.search(r"Comment: *(.*)", headers, re.IGNORECASE)
    comment_words = comment[1].strip().strip('"').split() if comment else ()
    key = PublicKey("", "", "".join(match["body"].split()), " ".join(comment_words))
    return key._replace(type=key.strings[0].decode("ascii", "replace"))


def _parse_key_line(text: str) -> PublicKey:
    """Parse a line of ``authorized_keys``, and validate the options before the key."""
    if "\n" in text:
        raise ValueError(
            "this entry has several lines; write one ssh key on one line in each entry"
        )
    match = _LINE_PATTERN.fullmatch(text)
    if match is None:
        if _OPTION_PATTERN.match(text) or re.match(r'[\w-]+="', text):
            raise ValueError(
                "these are options without an ssh key; write them without spaces before the key,"
                " and between [ and ] put the whole entry in single quotes"
            )
        raise ValueError("this is not an ssh public key; paste the line of an id_*.pub file")
    options = match["options"] or ""
    for option in re.findall(rf'(?:{_QUOTED}|[^,"])++', options):
        if not _OPTION_PATTERN.fullmatch(option):
            raise ValueError(
                f"{option[:60]!r} before this ssh key is not an option that sshd knows;"
                ' remove it, or write it like from="10.0.0.0/8"'
            )
    if re.search(f"[{NOT_IN_INSTALL_FILES}]", options):
        raise ValueError(
            "the options of this ssh key hold braces or control characters; write them without"
        )
    return PublicKey(options, match["type"], match["body"], " ".join(match["comment"].split()))


def _normalized_line(text: str) -> str:
    """Validate an SSH public key, and return it as one line of ``authorized_keys``."""
    return " ".join(part for part in parse_public_key(text) if part)


SshKey = Annotated[
    str,
    AfterValidator(_normalized_line),
    schema_pattern(r"(ssh|ecdsa|sk)-\S+\s+[A-Za-z0-9+/]+=*|SSH2 PUBLIC KEY", "an SSH public key"),
]
