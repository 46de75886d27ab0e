"""A site with a proxy and its certificate authority."""

from __future__ import annotations

import re
from pathlib import Path

import trustme

from b2ct.load import load_site
from b2ct.model import Site
from tests.support.sites.site_texts import BASE

CA = trustme.CA()
PEM = CA.cert_pem.bytes().decode()


def site_text_with(
    site: str = "", install: str = "", release: str = "almalinux-9", nodes: str = ""
) -> str:
    """Return the base site.yml on a release, with extra site, install and node settings."""
    site_text = re.sub(r"(?m)^site:\n", lambda _: f"site:\n  {site}\n", BASE)
    return site_text.replace("release: almalinux-9", f"release: {release}\n  {install}") + nodes


def load_with_ca(folder: Path, content: str) -> Site:
    """Write site.yml and the proxy's CA certificate ``ca.pem``, and load the site."""
    (folder / "ca.pem").write_text(f"The institute's authority\n{PEM}")
    (folder / "site.yml").write_text(content)
    return load_site(folder)
