"""Defaults for a new site.yml, read from the admin's workstation."""

from __future__ import annotations

import os
import re
import socket
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from ipaddress import IPv4Address
from pathlib import Path

from b2ct.check.nodes.general import keyboards, locales
from b2ct.check.nodes.time_zones import current_time_zone
from b2ct.model.types import LOGIN
from b2ct.text.decoding import decode_text

_ZONEINFO_FOLDER = "zoneinfo/"


@dataclass(frozen=True)
class WorkstationDefaults:
    """Defaults for the answers, taken from the workstation; empty where unknown."""

    domain: str = ""
    login: str = ""
    ssh_key: str = ""
    name_servers: tuple[str, ...] = ()
    timezone: str = "Etc/UTC"
    keyboard: str = "us"
    language: str = "en_US.UTF-8"


def read_defaults(home: Path, etc: Path = Path("/etc")) -> WorkstationDefaults:
    """Read the defaults from the admin's workstation; missing files are ignored.

    :param home: folder with ``.ssh/id_*.pub``.
    :param etc: folder with resolv.conf, localtime and default/keyboard.
    """
    return WorkstationDefaults(
        domain=_workstation_domain(),
        login=_admin_login(),
        ssh_key=_find_ssh_key(home / ".ssh"),
        name_servers=tuple(name_servers_in(_read_lines(etc / "resolv.conf"))),
        timezone=_read_timezone(etc / "localtime"),
        keyboard=_read_keyboard_layout(etc / "default" / "keyboard"),
        language=_workstation_locale(),
    )


def _read_lines(path: Path) -> list[str]:
    """Return the lines of a file, or none if it cannot be read."""
    try:
        return decode_text(path.read_bytes()).splitlines()
    except OSError:
        return []


def _workstation_domain() -> str:
    """Return the domain in the workstation's host name; "" if the name has no dot."""
    return socket.gethostname().partition(".")[2].lower()


def _admin_login() -> str:
    """Return the user's login name, also under sudo; "" if it is root or invalid."""
    login = os.environ.get("SUDO_USER") or os.environ.get("USER") or ""
    return login if re.fullmatch(LOGIN, login) and login != "root" else ""


def _find_ssh_key(folder: Path) -> str:
    """Return the first SSH public key in a folder, preferring Ed25519; "" if there is none."""
    for name in ("id_ed25519", "id_ecdsa", "id_rsa"):
        for line in _read_lines(folder / f"{name}.pub"):
            if line.strip():
                return line.strip()
    return ""


def name_servers_in(lines: Iterable[str]) -> Iterator[str]:
    """Yield the IPv4 name servers in resolv.conf, except loopback and link-local ones.

    IPv6 servers are skipped, because a new site has no IPv6 addresses.
    """
    for line in lines:
        fields = line.split()
        if len(fields) > 1 and fields[0] == "nameserver":
            try:
                address = IPv4Address(fields[1])
            except ValueError:
                continue
            if not address.is_loopback and not address.is_link_local:
                yield str(address)


def _read_timezone(path: Path) -> str:
    """Return the current name of the zone that ``localtime`` links to; by default UTC."""
    try:
        target = os.readlink(path)  # noqa: PTH115 - a relative target is wanted as it is
    except OSError:
        return "Etc/UTC"
    return timezone_at(target)


def timezone_at(target: str) -> str:
    """Return the current name of the zone at a path below zoneinfo; by default UTC."""
    name = target.partition(_ZONEINFO_FOLDER)[2].removeprefix("posix/")
    return current_time_zone(name) or "Etc/UTC"


def _read_keyboard_layout(path: Path) -> str:
    """Return the first XKBLAYOUT in a keyboard file if b2ct knows it; by default ``us``."""
    for line in _read_lines(path):
        layout = re.fullmatch(r'XKBLAYOUT="?([a-z]+)[,"a-z]*', line.strip())
        if layout and layout[1] in keyboards():
            return layout[1]
    return "us"


def _workstation_locale() -> str:
    """Return the locale in $LANG if it is a known UTF-8 locale; by default en_US.UTF-8."""
    locale, _, charset = os.environ.get("LANG", "").partition(".")
    is_supported = charset.upper() in ("UTF-8", "UTF8") and locale in locales()
    return f"{locale}.UTF-8" if is_supported else "en_US.UTF-8"
