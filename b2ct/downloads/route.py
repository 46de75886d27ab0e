"""The proxy and the CAs that the workstation uses when it downloads for a site.

A proxy variable in the environment takes precedence, even if it is empty, because the workstation
may be outside the site. The environment itself is not changed, or Ansible and the BMC clients would
use the proxy too.
"""

from __future__ import annotations

import os
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from functools import cache
from pathlib import Path
from typing import Final
from urllib.parse import urlsplit

from b2ct.derived.sources import no_proxy_entries
from b2ct.model import Site
from b2ct.model.nodes.proxy import matches_destination

_PROXY_VARIABLES: Final = frozenset({"http_proxy", "https_proxy", "all_proxy"})
_site_loaders: list[Callable[[], Site]] = []


@contextmanager
def downloads_for(load: Callable[[], Site]) -> Iterator[None]:
    """Make the downloads in the block use a site's proxy and CAs.

    ``load`` returns the site. It is called once, and only when a download needs it.
    """
    _site_loaders.append(cache(load))
    try:
        yield
    finally:
        _site_loaders.pop()


@dataclass(frozen=True)
class DownloadRoute:
    """The proxy, no-proxy hosts (``direct``) and CA certificates (``trust``) of a site.

    ``proxy`` is empty if the environment's proxy variables apply instead.
    """

    proxy: str = ""
    direct: tuple[str, ...] = ()
    trust: tuple[str, ...] = ()

    def proxy_for(self, url: str) -> str:
        """Return the site's or the environment's proxy for a URL; empty if there is none."""
        if self.proxy:
            return "" if matches_destination(url, self.direct) else self.proxy
        import urllib.request  # slow to load, and every command imports this module

        parts = urlsplit(url)
        bypass = urllib.request.proxy_bypass(parts.hostname or "")
        return "" if bypass else urllib.request.getproxies().get(parts.scheme, "")

    def write_bundle(self, folder: Path) -> Path | None:
        """Write a bundle of the workstation's and the site's CAs; None if the site has no CAs."""
        if not self.trust:
            return None
        import ssl

        system_ca_file = (
            os.environ.get("REQUESTS_CA_BUNDLE") or ssl.get_default_verify_paths().cafile
        )
        system_cas = (
            Path(system_ca_file).read_bytes()
            if system_ca_file and Path(system_ca_file).is_file()
            else b""
        )
        bundle = folder / "authorities.pem"
        bundle.write_bytes(system_cas + "\n".join(("", *self.trust)).encode())
        bundle.chmod(0o644)
        return bundle

    def apt_settings(self, addresses: Iterable[str], bundle: Path | None) -> str:
        """Return the apt.conf lines for the CA bundle and for the proxy of each archive URL.

        A proxy with credentials stays in the environment, because others can read these settings.
        """
        lines = [f'Acquire::https::CaInfo "{bundle}";'] if bundle else []
        if self.proxy:  # a default, for redirects to other hosts
            lines += [f'Acquire::{scheme}::Proxy "{self.proxy}";' for scheme in ("http", "https")]
        for url in addresses:
            parts = urlsplit(url)
            proxy = self.proxy_for(url)
            if (self.proxy or proxy) and "@" not in proxy and parts.hostname:
                key = f"Acquire::{parts.scheme}::Proxy::{parts.hostname}"
                lines.append(f'{key} "{proxy or "DIRECT"}";')
        return "".join(f"{line}\n" for line in dict.fromkeys(lines))

    def environment(self, folder: Path) -> dict[str, str]:
        """Return the environment for a program that downloads; the CA bundle goes to ``folder``."""
        added = {}
        if self.proxy:
            added = dict.fromkeys(("http_proxy", "https_proxy"), self.proxy)
            added["no_proxy"] = ",".join(self.direct)
        if bundle := self.write_bundle(folder):
            added["SSL_CERT_FILE"] = str(bundle)
        return {**os.environ, **added}


def route() -> DownloadRoute:
    """Return the proxy and CAs of the site of :func:`downloads_for`, else the defaults.

    A proxy variable in the environment overrides the site's proxy even if it is empty, because the
    workstation may be outside the site.
    """
    if not _site_loaders:
        return DownloadRoute()
    site = _site_loaders[-1]()
    proxy = site.site.proxy
    trust = site.site.trust
    if proxy is None or not _PROXY_VARIABLES.isdisjoint(map(str.lower, os.environ)):
        return DownloadRoute(trust=trust)
    return DownloadRoute(proxy.url, no_proxy_entries(site), trust)
