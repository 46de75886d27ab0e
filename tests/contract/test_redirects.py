"""The built handbook leads from each former address to the present page."""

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
    headings = (found[1] for line in lines if (found := re.fullmatch(r"#{1,4} (.*)", line)))
    return {re.sub(r"[^\w -]", "", heading.lower()).replace(" ", "-") for heading in headings}


def test_each_target_exists() -> None:
    missing = []
    for _, target in REDIRECTS:
        page, _, heading = target.partition("#")
        if not (DOCS / page).is_file() or (heading and heading not in anchors(DOCS / page)):
            missing.append(target)
    assert missing == []


def test_each_source_is_one_former_page() -> None:
    """The redirect would replace a present page."""
    sources = [source for source, _ in REDIRECTS]
    assert [page for page in sources if (DOCS / page).exists() or not page.endswith(".md")] == []
    assert len(set(sources)) == len(sources)


def test_a_built_redirect_leads_to_its_target_by_a_relative_address(tmp_path: Path) -> None:
    source = tmp_path / "docs"
    built = tmp_path / "html"
    files = {
        "index.md": "# Index\n\n## Core\n\n1. [Operate](core/operate.md): updates\n",
        "core/operate.md": "# Operate\n\n## Edit site.yml\n",
        "redirects.txt": "how-to/edit.md core/operate.md#edit-siteyml\nold.md core/operate.md\n",
    }
    for name, text in files.items():
        (source / name).parent.mkdir(parents=True, exist_ok=True)
        (source / name).write_text(text)
    build = ["sphinx", "--quiet", "--fail-on-warning", "--conf-dir", DOCS, source, built]
    subprocess.run([sys.executable, "-m", *build], check=True)
    for old, address in (
        ("how-to/edit.html", "../core/operate.html#edit-site-yml"),
        ("old.html", "core/operate.html"),
    ):
        assert f'http-equiv="refresh" content="0; url={address}"' in (built / old).read_text()
    assert 'id="edit-site-yml"' in (built / "core/operate.html").read_text()
