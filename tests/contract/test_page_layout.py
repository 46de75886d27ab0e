"""Pages are readable as source text: prose is wrapped, cells are short, names match titles."""

from __future__ import annotations

import re
from collections.abc import Iterator

import pytest

from tests.support.project.page_layout import PAGES, ROOT, lines_outside_code

COLUMNS = 120
#: In characters as displayed, so a link counts only with its text.
LONGEST_CELL = 120

LINK = r"!?\[([^\]]*)\]\([^)]*\)"
#: A line that has nothing to wrap: one link or one code span, with its punctuation.
UNBREAKABLE = re.compile(rf"\s*(?:[-*] |\d+\. )?\(?(?:{LINK}|`[^`]*`)[.,;:)]*")


def problems(text: str) -> Iterator[str]:
    for number, line in lines_outside_code(text):
        if line.lstrip().startswith("|"):
            for cell in re.split(r"(?<!\\)\|", line):
                displayed = re.sub(r"[`*]", "", re.sub(LINK, r"\1", cell)).strip()
                if len(displayed) > LONGEST_CELL:
                    yield f"line {number}: a table cell has {len(displayed)} characters"
        elif len(line) > COLUMNS and not UNBREAKABLE.fullmatch(line):
            yield f"line {number}: {len(line)} columns"


@pytest.mark.parametrize("page", PAGES)
def test_prose_is_wrapped_and_table_cells_are_short(page):
    assert list(problems((ROOT / page).read_text())) == []


def test_file_names_match_titles():
    wrong = {}
    for page in (ROOT / name for name in PAGES if "/" in name and name != "docs/index.md"):
        title = page.read_text().partition("\n")[0]
        if page.stem != re.sub(r"[^a-z0-9]+", "-", title.lower()).strip("-"):
            wrong[str(page.relative_to(ROOT))] = title
    assert wrong == {}


def test_only_code_and_single_links_may_be_long():
    words = "word " * 25
    link = f"[a page]({'x' * 120}.md)"
    text = f"{words}\n| {words} | {link} |\n```sh\n{words}\n```\n- {link}.\nSee {link}\n"
    assert list(problems(text)) == [
        "line 1: 125 columns",
        "line 2: a table cell has 124 characters",
        "line 7: 137 columns",
    ]
