"""Secrets: only strong password hashes, and no secret in a script."""

from __future__ import annotations

import re

from b2ct.render.el.parse import Command, ParsedKickstart
from b2ct.render.fragments import Findings

_WEAK = re.compile(r"(?:\$1\$|\$2[aby]?\$|[A-Za-z0-9./]{13}$)")
_STRONG = re.compile(r"\$(?:5|6|y)\$\S+")
_HINT = "store a sha512-crypt hash: --iscrypted '$6$…'"
_SCRIPT = re.compile(
    r"\|\s*(?:chpasswd|passwd\b.*--stdin)|\bchpasswd\b\s*<<|useradd\b.*\s-p\s+[^$\s'\"]"
    r"|-----BEGIN [A-Z ]*PRIVATE KEY-----"
)


def problems(parsed: ParsedKickstart) -> Findings:
    """Yield the places of passwords that can be read from the medium."""
    for command in parsed.commands:
        name = command.name
        message = None
        if name in {"rootpw", "user"}:
            message = _account(command)
        elif name == "bootloader" and command.option("--password"):
            if "--iscrypted" not in command.words:
                message = "the boot loader's password stands here in plaintext"
        elif command.option("--passphrase"):
            message = "a disk's passphrase stands here in plaintext"
        elif command.option("--wpakey") or command.option("--wepkey"):
            message = "a wireless key stands here in plaintext"
        if message:
            yield (command.number, message, _HINT)
    for section in parsed.sections:
        if section.name == "%packages":
            continue
        for offset, line in enumerate(section.body, 1):
            has_keyword = "passw" in line or "useradd" in line or "PRIVATE" in line
            if has_keyword and _SCRIPT.search(line):
                yield (
                    section.number + offset,
                    "a script holds a password or a private key in plaintext",
                    "use a hash in rootpw or user, and copy private keys after the installation",
                )


def _account(command: Command) -> str | None:
    words = command.words
    password = command.option("--password") if command.name == "user" else _root_password(words)
    if not password or password in {"*", "!"}:
        return None
    who = "root" if command.name == "rootpw" else command.option("--name")
    if "--iscrypted" not in words:
        return f"the password of {who} stands here in plaintext"
    if _STRONG.fullmatch(password):
        return None
    if _WEAK.match(password):
        return f"the password hash of {who} is of a weak kind"
    return f"the password of {who} is marked as a hash, but is not one"


def _root_password(words: tuple[str, ...]) -> str:
    plain = [word for word in words[1:] if not word.startswith("--")]
    return plain[0].strip("\"'") if plain else ""
