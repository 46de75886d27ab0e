"""Which addresses a download may reach: public ones outside the site, and named sources."""

import ipaddress
import json
import re
import socket
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path
from urllib.parse import SplitResult, unquote, urlsplit

from .hosts import FRONT_END, run_on

SETTINGS_FILE = Path("/etc/b2ct/downloads.json")
DEFAULT_PORTS = {"http": 80, "https": 443}
#: Global unicast. The other IPv6 ranges include those that stand for an IPv4 address.
_PUBLIC_IPV6 = ipaddress.ip_network("2000::/3")
#: 6to4 and Teredo, and IPv4's protocol assignments, which older Pythons count as global.
_SPECIAL_NETWORKS = ("2002::/16", "2001::/32", "192.0.0.0/24")


class DownloadRules:
    """The site's networks, which are closed, and the sources that are open nevertheless.

    A source is a host name, an address, a subnet, or a URL, which covers the paths below it.
    """

    def __init__(self, networks: "Iterable[str]", sources: "Iterable[str]") -> None:
        self._networks = [*networks, *_SPECIAL_NETWORKS]
        self._sources = list(sources)

    @classmethod
    def of_site(cls) -> "DownloadRules":
        """Read the role's settings, and add the networks to which the front-end is connected."""
        settings = json.loads(SETTINGS_FILE.read_text(encoding="utf-8"))
        addresses = run_on(FRONT_END, "ip", "-oneline", "address")
        connected = re.findall(r"\b(?:inet6?|peer) (\S+)", addresses)
        networks = [*settings["networks"], *connected]
        for entry in settings["networks"]:
            if "/" not in entry:
                with suppress(socket.gaierror):
                    networks += resolve(entry)
        return cls(networks, settings["sources"])

    def names(self, url: SplitResult) -> bool:
        """Return whether a source names this URL or its host."""
        for source in self._sources:
            if source.lower() == url.hostname:
                return True
            if "://" in source and _is_below(url, urlsplit(source)):
                return True
        return False

    def admits(self, address: str) -> bool:
        """Return whether a download may connect to an address."""
        if is_in_subnets(address, self._sources):
            return True
        parsed = ipaddress.ip_address(address)
        if parsed.version == 6 and parsed not in _PUBLIC_IPV6:
            return False
        is_public = parsed.is_global and not parsed.is_multicast
        return is_public and not is_in_subnets(address, self._networks)


def resolve(host: str) -> "list[str]":
    """Return a host's addresses, in the order in which to try them."""
    entries = socket.getaddrinfo(host, None, type=socket.SOCK_STREAM)
    return [str(entry[4][0]) for entry in entries]


def is_in_subnets(address: str, entries: "Iterable[str]") -> bool:
    """Return whether an address is in one of the entries that are subnets or addresses."""
    for entry in entries:
        try:
            if ipaddress.ip_address(address) in ipaddress.ip_network(entry, strict=False):
                return True
        except ValueError:
            continue
    return False


def port_of(url: SplitResult) -> int:
    """Return the port of an HTTP or HTTPS URL."""
    return url.port or DEFAULT_PORTS.get(url.scheme, 0)


def _is_below(url: SplitResult, source: SplitResult) -> bool:
    """Return whether a URL is the source, or a plain path below it on the same server."""
    if (url.scheme, url.hostname, port_of(url)) != (
        source.scheme,
        source.hostname,
        port_of(source),
    ):
        return False
    if (url.path, url.query) == (source.path, source.query):
        return True
    leaves_folder = ".." in unquote(url.path)
    return url.path.startswith(source.path.rstrip("/") + "/") and not leaves_folder
