"""A site with package repositories, and its media."""

from __future__ import annotations

from pathlib import Path

from b2ct.load import load_site
from b2ct.model import Site
from b2ct.render import NoHashes, render_node, render_site
from tests.support.sites.site_texts import BASE


def text(release: str, cloud: str, install: str = "", nodes: str = "") -> str:
    changed = BASE.replace("release: almalinux-9", f"release: {release}\n  {install}")
    return f"{changed}{nodes}opennebula: {{{cloud}}}\n"


def load(folder: Path, content: str) -> Site:
    (folder / "site.yml").write_text(content)
    return load_site(folder)


def media(site: Site, name: str) -> list[str]:
    node = site.resolved[name]
    own = render_node(site, node, NoHashes())
    common = render_site(site, node.release, NoHashes())
    return [own.text, common.text]
