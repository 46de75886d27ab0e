"""The manual stays short. Before you add to it, cut repetition, or generate the text."""

from __future__ import annotations

from collections.abc import Iterable
from pathlib import Path

from tests.support.project.page_layout import PAGES, ROOT


def word_count(pages: Iterable[Path]) -> int:
    """Return the total number of words in the pages, counted like `wc -w`."""
    return sum(len(page.read_text().split()) for page in pages)


def test_hand_written_docs_have_at_most_80_000_words() -> None:
    assert word_count(ROOT / page for page in PAGES if page.startswith("docs/")) <= 80_000


def test_core_docs_have_at_most_10_000_words() -> None:
    assert 0 < word_count(ROOT.glob("docs/core/*.md")) <= 10_000


def test_the_readme_has_at_most_900_words() -> None:
    assert word_count([ROOT / "README.md"]) <= 900


def test_the_test_evidence_has_at_most_15_kb() -> None:
    """If this fails, replace old results instead of adding more."""
    assert (ROOT / "docs/test-evidence.md").stat().st_size <= 15_000
