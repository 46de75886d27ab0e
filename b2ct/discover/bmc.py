"""The addresses of management boards, which no node may get."""

from __future__ import annotations

import contextlib
import re
from collections.abc import Iterable, Iterator
from ipaddress import ip_address
from typing import Final

from b2ct.check.networks.networks import Address
from b2ct.errors import Note
from b2ct.model import Site

#: Stands before a board's address in a comment of the site file, for later runs to find.
IN_COMMENT: Final = "management board "
_IPV4: Final = r"(?<![\d.])\d+(?:\.\d+){3}(?!\.?\d)"
_IPV6: Final = r"(?<!\w)(?:[0-9A-Fa-f]*:){2,}[0-9A-Fa-f]*"


def board_addresses(text: str, site: Site, named: Iterable[str]) -> frozenset[Address]:
    """Return the addresses of the boards of a site file, of its comments, and of ``named``.

    :param named: what a list or records say of boards: names, addresses or URLs.
    """
    comments = re.findall(rf"#.*?{IN_COMMENT}(.*)", text)
    urls = [node.board.url for node in site.resolved.values() if node.board]
    return frozenset(addresses_in(" ".join([*comments, *urls, *named])))


def addresses_in(text: str) -> Iterator[Address]:
    """Iterate over the IP addresses in a text, such as ``https://10.0.0.5:443/``."""
    for word in (*re.findall(_IPV4, text), *re.findall(_IPV6, text)):
        with contextlib.suppress(ValueError):  # such as a MAC address
            yield ip_address(word)


def clashes(site: Site, boards: Iterable[Address], file: str) -> Iterator[Note]:
    """Yield a note for each node that has the address of a board already."""
    taken = set(map(str, boards))
    for name, node in site.resolved.items():
        node_ips = [ip for link in node.links for ip in link.fixed]
        for address in node_ips:
            if address in taken:
                message = f"{address} of {name} is also the address of a BMC"
                yield Note(file, 0, message, "give one of them another address")
