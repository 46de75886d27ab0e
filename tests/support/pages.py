"""Read the pages in docs/, for tests that follow their instructions."""

from __future__ import annotations

from pathlib import Path

DOCS = Path(__file__).resolve().parents[2] / "docs"


def sections(text: str) -> dict[str, str]:
    """Split a page at its ``##`` headings; the introduction is keyed by the page's title."""
    parts = [part.partition("\n") for part in text.removeprefix("# ").split("\n## ")]
    body_by_heading = {heading: body for heading, _, body in parts}
    assert len(body_by_heading) == len(parts), "two sections have the same heading"
    return body_by_heading


def section(page: str, heading: str) -> str:
    """Return a ``##`` section of a page below docs/, with its subsections."""
    return sections((DOCS / page).read_text())[heading]
