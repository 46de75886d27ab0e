"""The manual stays short. Before you add to it, cut repetition, or generate the text."""

from __future__ import annotations

from collections.abc import Iterable
from pathlib import Path

import pytest

from tests.support.project.page_layout import PAGES, ROOT


def words(pages: Iterable[Path]) -> int:
    """Count as `wc -w` does."""
    return sum(len(page.read_text().split()) for page in pages)


def test_the_handbook_s_hand_written_pages_have_at_most_80_000_words() -> None:
    assert words(ROOT / page for page in PAGES if page.startswith("docs/")) <= 80_000


def test_the_core_reads_in_an_hour() -> None:
    assert 0 < words(ROOT.glob("docs/core/*.md")) <= 10_000


def test_the_readme_has_at_most_900_words() -> None:
    assert words([ROOT / "README.md"]) <= 900


@pytest.mark.parametrize(
    ("page", "most"), [("docs/test-evidence.md", 15_000), ("CHANGELOG.md", 10_000)]
)
def test_a_page_that_tends_to_grow_fits_in_its_bytes(page: str, most: int) -> None:
    """Replace an old result instead of adding to it, and shorten old releases."""
    assert (ROOT / page).stat().st_size <= most
