"""Lint rules for secrets: only strong password hashes, and no secret in a script."""

from __future__ import annotations

import re

from b2ct.render.el.parse import Command, ParsedKickstart
from b2ct.render.fragments import Findings

_WEAK_HASH = re.compile(r"(?:\$1\$|\$2[aby]?\$|[A-Za-z0-9./]{13}$)")
_STRONG_HASH = re.compile(r"\$(?:5|6|y)\$\S+")
_HINT = "store a sha512-crypt hash: --iscrypted '$6$…'"
_SCRIPT_SECRET = re.compile(
    r"\|\s*(?:chpasswd|passwd\b.*--stdin)|\bchpasswd\b\s*<<|useradd\b.*\s-p\s+[^$\s'\"]"
    r"|-----BEGIN [A-Z ]*PRIVATE KEY-----"
)


def problems(parsed: ParsedKickstart) -> Findings:
    """Yield a finding for each password or key that could be read from the installer media."""
    for command in parsed.commands:
        name = command.name
        message = None
        if name in {"rootpw", "user"}:
            message = _password_problem(command)
        elif name == "bootloader" and command.option("--password"):
            if "--iscrypted" not in command.tokens:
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
            if has_keyword and _SCRIPT_SECRET.search(line):
                yield (
                    section.number + offset,
                    "a script holds a password or a private key in plaintext",
                    "use a hash in rootpw or user, and copy private keys after the installation",
                )


def _password_problem(command: Command) -> str | None:
    """Return what is wrong with the password of a ``rootpw`` or ``user`` command, or None."""
    tokens = command.tokens
    password = command.option("--password") if command.name == "user" else _root_password(tokens)
    if not password or password in {"*", "!"}:
        return None
    user = "root" if command.name == "rootpw" else command.option("--name")
    if "--iscrypted" not in tokens:
        return f"the password of {user} stands here in plaintext"
    if _STRONG_HASH.fullmatch(password):
        return None
    if _WEAK_HASH.match(password):
        return f"the password hash of {user} is of a weak kind"
    return f"the password of {user} is marked as a hash, but is not one"


def _root_password(tokens: tuple[str, ...]) -> str:
    """Return the password argument of a ``rootpw`` command; empty if it has none."""
    positional = [token for token in tokens[1:] if not token.startswith("--")]
    return positional[0].strip("\"'") if positional else ""
