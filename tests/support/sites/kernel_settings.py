"""A site with kernel settings."""

from __future__ import annotations

from pathlib import Path

from b2ct.load import check_text
from b2ct.model import Site
from tests.support.sites.site_texts import BASE

ROOT = Path(__file__).parents[3]


def kernel_site_text(
    box: str = "", node1: str = "", install: str = "", extra_sections: str = ""
) -> str:
    """Return the base site.yml with a line added to hardware ``box``, node1 and ``install``."""
    site_text = BASE.replace("  box:\n", f"  box:\n    {box}\n")
    site_text = site_text.replace("  node1:\n", f"  node1:\n    {node1}\n")
    return site_text.replace("install:\n", f"install:\n  {install}\n") + extra_sections


def kernel_site(*parts: str, **named_parts: str) -> Site:
    """Validate and return the site that :func:`kernel_site_text` builds from these parts."""
    return check_text(kernel_site_text(*parts, **named_parts), Path("site.yml"))
