"""Find the IP addresses of BMCs, which must not be assigned to any node."""

from __future__ import annotations

import contextlib
import re
from collections.abc import Iterable, Iterator
from ipaddress import ip_address
from typing import Final

from b2ct.check.networks.networks import Address
from b2ct.errors import Note
from b2ct.model import Site

#: Precedes a BMC's address in a comment in site.yml, so that later runs can find the address.
BMC_COMMENT_PREFIX: Final = "management board "
_IPV4_PATTERN: Final = r"(?<![\d.])\d+(?:\.\d+){3}(?!\.?\d)"
_IPV6_PATTERN: Final = r"(?<!\w)(?:[0-9A-Fa-f]*:){2,}[0-9A-Fa-f]*"


def known_bmc_addresses(
    site_text: str, site: Site, recorded_bmcs: Iterable[str]
) -> frozenset[Address]:
    """Return the BMC addresses in site.yml, in its comments, and in ``recorded_bmcs``.

    ``recorded_bmcs`` are the BMC names, addresses or URLs from a server list or from records.
    """
    comments = re.findall(rf"#.*?{BMC_COMMENT_PREFIX}(.*)", site_text)
    urls = [node.board.url for node in site.resolved.values() if node.board]
    return frozenset(addresses_in(" ".join([*comments, *urls, *recorded_bmcs])))


def addresses_in(text: str) -> Iterator[Address]:
    """Iterate over the IP addresses in a text, such as ``https://10.0.0.5:443/``."""
    for candidate in (*re.findall(_IPV4_PATTERN, text), *re.findall(_IPV6_PATTERN, text)):
        with contextlib.suppress(ValueError):  # such as a MAC address
            yield ip_address(candidate)


def bmc_address_clashes(site: Site, bmc_ips: Iterable[Address], file: str) -> Iterator[Note]:
    """Yield a note for each node address that is also the address of a BMC."""
    bmc_texts = set(map(str, bmc_ips))
    for name, node in site.resolved.items():
        node_ips = [ip for link in node.links for ip in link.fixed]
        for address in node_ips:
            if address in bmc_texts:
                message = f"{address} of {name} is also the address of a BMC"
                yield Note(file, 0, message, "give one of them another address")
