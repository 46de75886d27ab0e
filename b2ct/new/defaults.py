"""Defaults for a new site file, read from the admin's machine."""

from __future__ import annotations

import os
import re
import socket
from collections.abc import Iterator
from dataclasses import dataclass
from ipaddress import IPv4Address
from pathlib import Path

from b2ct.check.nodes.general import keyboards, locales
from b2ct.model.types import LOGIN

_ZONES = "zoneinfo/"


@dataclass(frozen=True)
class MachineDefaults:
    """Defaults for the answers; empty where nothing is known."""

    domain: str = ""
    login: str = ""
    ssh_key: str = ""
    name_servers: tuple[str, ...] = ()
    timezone: str = "Etc/UTC"
    keyboard: str = "us"
    language: str = "en_US.UTF-8"


def read_defaults(home: Path, etc: Path = Path("/etc")) -> MachineDefaults:
    """Read defaults from the admin's machine; missing files are ignored.

    :param home: folder with ``.ssh/id_*.pub``.
    :param etc: folder with resolv.conf, localtime and default/keyboard.
    """
    return MachineDefaults(
        domain=_domain(),
        login=_login(),
        ssh_key=_ssh_key(home / ".ssh"),
        name_servers=tuple(_name_servers(etc / "resolv.conf")),
        timezone=_timezone(etc / "localtime"),
        keyboard=_keyboard(etc / "default" / "keyboard"),
        language=_language(),
    )


def read_text(path: Path) -> str:
    """Return the text of a file, also of one that Windows saved with a BOM or as UTF-16."""
    raw = path.read_bytes()
    return raw.decode("utf-16" if raw[:2] in (b"\xff\xfe", b"\xfe\xff") else "utf-8-sig", "replace")


def _lines(path: Path) -> list[str]:
    try:
        return read_text(path).splitlines()
    except OSError:
        return []


def _domain() -> str:
    _, dot, domain = socket.gethostname().partition(".")
    return domain.lower() if dot else ""


def _login() -> str:
    login = os.environ.get("SUDO_USER") or os.environ.get("USER") or ""
    return login if re.fullmatch(LOGIN, login) and login != "root" else ""


def _ssh_key(folder: Path) -> str:
    for name in ("id_ed25519", "id_ecdsa", "id_rsa"):
        for line in _lines(folder / f"{name}.pub"):
            if line.strip():
                return line.strip()
    return ""


def _name_servers(path: Path) -> Iterator[str]:
    """Iterate over the IPv4 servers: a new site has no IPv6 addresses."""
    for line in _lines(path):
        words = line.split()
        if len(words) > 1 and words[0] == "nameserver":
            try:
                address = IPv4Address(words[1])
            except ValueError:
                continue
            if not address.is_loopback and not address.is_link_local:
                yield str(address)


def _timezone(path: Path) -> str:
    try:
        target = os.readlink(path)  # noqa: PTH115 - a relative target is wanted as it is
    except OSError:
        return "Etc/UTC"
    return target.partition(_ZONES)[2] or "Etc/UTC"


def _keyboard(path: Path) -> str:
    for line in _lines(path):
        layout = re.fullmatch(r'XKBLAYOUT="?([a-z]+)[,"a-z]*', line.strip())
        if layout and layout[1] in keyboards():
            return layout[1]
    return "us"


def _language() -> str:
    plain, _, charset = os.environ.get("LANG", "").partition(".")
    known = charset.upper() in ("UTF-8", "UTF8") and plain in locales()
    return f"{plain}.UTF-8" if known else "en_US.UTF-8"
