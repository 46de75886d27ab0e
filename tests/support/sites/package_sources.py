"""A site with package repositories, and its rendered installer files."""

from __future__ import annotations

from pathlib import Path

from b2ct.load import load_site
from b2ct.load.vault import Secrets
from b2ct.model import Site
from b2ct.render import render_node, render_site
from tests.support.sites.site_texts import BASE


def site_text_with(release: str, opennebula: str, install: str = "", nodes: str = "") -> str:
    """Return the base site.yml on a release, with extra install, node and OpenNebula settings."""
    site_text = BASE.replace("release: almalinux-9", f"release: {release}\n  {install}")
    return f"{site_text}{nodes}opennebula: {{{opennebula}}}\n"


def write_and_load(folder: Path, content: str) -> Site:
    (folder / "site.yml").write_text(content)
    return load_site(folder)


def installer_texts(site: Site, node_name: str) -> list[str]:
    """Return the kickstart or preseed for a single node, and that for the whole site."""
    node = site.resolved[node_name]
    for_node = render_node(site, node, Secrets("site"))
    for_site = render_site(site, node.release, Secrets("site"))
    return [for_node.text, for_site.text]
