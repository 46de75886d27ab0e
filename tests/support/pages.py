"""The handbook's pages, for tests that follow them."""

from __future__ import annotations

from pathlib import Path

DOCS = Path(__file__).resolve().parents[2] / "docs"


def sections(text: str) -> dict[str, str]:
    """Split a page at its ``##`` headings. The introduction goes by the page's title."""
    parts = [part.partition("\n") for part in text.removeprefix("# ").split("\n## ")]
    found = {heading: body for heading, _, body in parts}
    assert len(found) == len(parts), "two sections have the same heading"
    return found


def section(page: str, heading: str) -> str:
    """Return a ``##`` section of a page below docs/, with its subsections."""
    return sections((DOCS / page).read_text())[heading]
