"""The forms of single values. Calling a form returns the value, or raises ``ValueError``."""

from __future__ import annotations

import re
from ipaddress import ip_address
from typing import Final, NamedTuple

#: The last label is not a number, or a mistyped address would pass.
_HOST_NAME: Final = re.compile(r"([\w-]+\.)*(?!\d+\.?$)[\w-]+\.?", re.ASCII)


def shown(value: object) -> str:
    """Return a value for a message. One that may hold a secret, like a login, is only named."""
    if isinstance(value, str) and re.search("[@=]", value):
        return "this text"
    if isinstance(value, dict):
        return "a mapping"
    if isinstance(value, list):
        return "a list"
    return "an empty value" if value in (None, "") else repr(value)


class Text(NamedTuple):
    """A text that matches a pattern. ``description`` completes "write …"."""

    pattern: str
    description: str

    def __call__(self, value: object) -> str:
        """Return a valid text."""
        is_text = isinstance(value, (str, int)) and not isinstance(value, bool)
        if not is_text or not re.fullmatch(self.pattern, str(value)):
            raise ValueError(f"{shown(value)} is not valid; write {self.description}")
        return str(value)


class Number(NamedTuple):
    """A whole number between two limits, or one of some keywords."""

    least: int
    most: int
    keywords: tuple[str, ...] = ()

    def __call__(self, value: object) -> int | str:
        """Return a valid number or keyword. Before Ansible 2.19, templates give numbers as text."""
        if value in self.keywords:
            return str(value)
        if re.fullmatch(r"[0-9]{1,20}", str(value)) and self.least <= int(str(value)) <= self.most:
            return int(str(value))
        choices = [f"a whole number from {self.least} to {self.most}", *map(repr, self.keywords)]
        raise ValueError(f"{shown(value)} is not valid; write {', or '.join(choices)}")


SECTION_NAME: Final = Text(
    r"^[a-z][a-z0-9_]{0,31}$",
    "a name of lower-case letters, digits and _, 32 at most, a letter first",
)
#: A logical volume's name (lvm(8), "Valid names"), without characters that are special to a shell.
VOLUME_NAME: Final = Text(
    r"^[A-Za-z0-9_][A-Za-z0-9_.]{0,63}$",
    "a volume name such as root or images: letters, digits, _ and inner dots, 64 at most",
)
MOUNT_POINT: Final = Text(
    r"^/(?:[A-Za-z0-9._-]+(?:/[A-Za-z0-9._-]+)*)?$",
    "a mount point such as / or /var/lib/one: absolute, and without blanks",
)
#: A size in bytes. Below 1 MiB, its unit was probably forgotten.
SIZE: Final = Number(1 << 20, (1 << 60) - 1)
PORT: Final = Number(1, 65535)


def is_host(text: str) -> bool:
    """Return whether a text is an IP address or a host name."""
    try:
        ip_address(text.strip("[]"))
    except ValueError:
        return bool(_HOST_NAME.fullmatch(text))
    return True


def is_port(text: str) -> bool:
    """Return whether a text is the number of a port."""
    return text.isdecimal() and PORT.least <= int(text) <= PORT.most


def normalize_address(address: str) -> str:
    """Return the standard spelling of an address or host name."""
    try:
        return str(ip_address(address))
    except ValueError:
        return address.lower()


def format_size(size: int) -> str:
    """Format bytes in the largest binary unit that fits, such as ``1.5 GiB``."""
    for unit, name in ((1 << 40, "TiB"), (1 << 30, "GiB"), (1 << 20, "MiB"), (1 << 10, "KiB")):
        if size >= unit:
            number = size / unit
            return f"{number:.0f} {name}" if number == int(number) else f"{number:.1f} {name}"
    return f"{size} B"
