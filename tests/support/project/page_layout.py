"""The pages of the docs, and their lines outside code blocks."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

ROOT = Path(__file__).resolve().parents[3]
GENERATED = {f"docs/reference/{name}.md" for name in ("commands", "site")}
PAGES = [
    name
    for page in sorted([*ROOT.glob("*.md"), *ROOT.glob("docs/**/*.md")])
    if (name := str(page.relative_to(ROOT))) not in GENERATED
]


def lines_outside_code(text: str) -> Iterator[tuple[int, str]]:
    """Yield ``(line number, line)`` for the lines outside fenced code blocks."""
    in_code = False
    for line_number, line in enumerate(text.splitlines(), 1):
        if line.lstrip().startswith("```"):
            in_code = not in_code
        elif not in_code:
            yield line_number, line
