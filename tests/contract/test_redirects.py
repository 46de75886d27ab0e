"""The built handbook redirects the URL of each moved page to its current page."""

from __future__ import annotations

import re
import subprocess
import sys
from pathlib import Path

from tests.support.project.page_layout import ROOT, lines_outside_code

DOCS = ROOT / "docs"
REDIRECTS = [line.split() for line in (DOCS / "redirects.txt").read_text().splitlines()]


def anchors(page: Path) -> set[str]:
    """Return the anchors that GitHub and the handbook give a page's headings."""
    lines = (line for _, line in lines_outside_code(page.read_text()))
    headings = (match[1] for line in lines if (match := re.fullmatch(r"#{1,4} (.*)", line)))
    return {re.sub(r"[^\w -]", "", heading.lower()).replace(" ", "-") for heading in headings}


def test_each_redirect_target_page_and_heading_exists() -> None:
    missing = []
    for _, target in REDIRECTS:
        page, _, heading = target.partition("#")
        if not (DOCS / page).is_file() or (heading and heading not in anchors(DOCS / page)):
            missing.append(target)
    assert missing == []


def test_redirect_sources_are_unique_and_no_longer_exist() -> None:
    """A redirect from an existing page would overwrite that page."""
    sources = [source for source, _ in REDIRECTS]
    assert [page for page in sources if (DOCS / page).exists() or not page.endswith(".md")] == []
    assert len(set(sources)) == len(sources)


def test_built_redirect_points_to_its_target_by_relative_url(tmp_path: Path) -> None:
    source = tmp_path / "docs"
    html_dir = tmp_path / "html"
    files = {
        "index.md": "# Index\n\n## Core\n\n1. [Operate](core/operate.md): updates\n",
        "core/operate.md": "# Operate\n\n## Edit site.yml\n",
        "redirects.txt": "how-to/edit.md core/operate.md#edit-siteyml\nold.md core/operate.md\n",
    }
    for name, text in files.items():
        (source / name).parent.mkdir(parents=True, exist_ok=True)
        (source / name).write_text(text)
    sphinx_args = ["sphinx", "--quiet", "--fail-on-warning", "--conf-dir", DOCS, source, html_dir]
    subprocess.run([sys.executable, "-m", *sphinx_args], check=True)
    for old_page, url in (
        ("how-to/edit.html", "../core/operate.html#edit-site-yml"),
        ("old.html", "core/operate.html"),
    ):
        assert f'http-equiv="refresh" content="0; url={url}"' in (html_dir / old_page).read_text()
    assert 'id="edit-site-yml"' in (html_dir / "core/operate.html").read_text()
