"""A site with kernel settings."""

from __future__ import annotations

from pathlib import Path

from b2ct.load import check_text
from b2ct.model import Site
from tests.support.sites.site_texts import BASE

ROOT = Path(__file__).parents[3]


def text(box: str = "", node1: str = "", install: str = "", more: str = "") -> str:
    found = BASE.replace("  box:\n", f"  box:\n    {box}\n")
    found = found.replace("  node1:\n", f"  node1:\n    {node1}\n")
    return found.replace("install:\n", f"install:\n  {install}\n") + more


def site(*parts: str, **named: str) -> Site:
    return check_text(text(*parts, **named), Path("site.yml"))
