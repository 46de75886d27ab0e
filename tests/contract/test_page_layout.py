"""Pages are readable as source text: prose is wrapped, cells are short, names match titles."""

from __future__ import annotations

import re
from collections.abc import Iterator

import pytest

from tests.support.project.page_layout import PAGES, ROOT, lines_outside_code

MAX_COLUMNS = 120
#: Measured in displayed characters, so only the text of a link counts.
MAX_CELL_LENGTH = 120

LINK = r"!?\[([^\]]*)\]\([^)]*\)"
#: A line that has nothing to wrap: one link or one code span, with its punctuation.
UNBREAKABLE = re.compile(rf"\s*(?:[-*] |\d+\. )?\(?(?:{LINK}|`[^`]*`)[.,;:)]*")


def layout_problems(text: str) -> Iterator[str]:
    """Yield a message for each overlong prose line or table cell of a Markdown page."""
    for line_number, line in lines_outside_code(text):
        if line.lstrip().startswith("|"):
            for cell in re.split(r"(?<!\\)\|", line):
                displayed = re.sub(r"[`*]", "", re.sub(LINK, r"\1", cell)).strip()
                if len(displayed) > MAX_CELL_LENGTH:
                    yield f"line {line_number}: a table cell has {len(displayed)} characters"
        elif len(line) > MAX_COLUMNS and not UNBREAKABLE.fullmatch(line):
            yield f"line {line_number}: {len(line)} columns"


@pytest.mark.parametrize("page", PAGES)
def test_prose_is_wrapped_and_table_cells_are_short(page):
    assert list(layout_problems((ROOT / page).read_text())) == []


def test_file_names_match_titles():
    mismatches = {}
    for page in (ROOT / name for name in PAGES if "/" in name and name != "docs/index.md"):
        title = page.read_text().partition("\n")[0]
        if page.stem != re.sub(r"[^a-z0-9]+", "-", title.lower()).strip("-"):
            mismatches[str(page.relative_to(ROOT))] = title
    assert mismatches == {}


def test_only_code_and_single_links_may_be_long():
    """The link in the table, the code block (line 4) and the lone link (line 6) are accepted."""
    long_prose = "word " * 25
    link = f"[a page]({'x' * 120}.md)"
    text = (
        f"{long_prose}\n| {long_prose} | {link} |\n```sh\n{long_prose}\n```\n-"
        f" {link}.\nSee {link}\n"
    )
    assert list(layout_problems(text)) == [
        "line 1: 125 columns",
        "line 2: a table cell has 124 characters",
        "line 7: 137 columns",
    ]
