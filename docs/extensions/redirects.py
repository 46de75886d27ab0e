"""Write a page at each former address of the handbook, which leads to the present one."""

from __future__ import annotations

from pathlib import Path
from typing import Any

from sphinx.application import Sphinx

PAGE = """\
<!DOCTYPE html>
<meta charset="utf-8">
<meta http-equiv="refresh" content="0; url={address}">
<title>Moved</title>
<p>This page has <a href="{address}">moved</a>.</p>
"""


def write_redirects(app: Sphinx, error: Exception | None) -> None:
    """Write a page for each line of redirects.txt: ``old/page.md new/page.md#optional-heading``."""
    if error or app.builder.name != "html":
        return
    for line in Path(app.srcdir, "redirects.txt").read_text(encoding="utf-8").splitlines():
        old, target = line.split()
        page, _, heading = target.partition("#")
        old = old.removesuffix(".md")
        page = page.removesuffix(".md")
        address = app.builder.get_relative_uri(old, page)
        if heading:
            # The anchor is GitHub's. In HTML it may differ: siteyml is site-yml.
            address += "#" + app.env.metadata[page]["myst_slugs"][heading][1]
        file = Path(app.outdir, f"{old}.html")
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(PAGE.format(address=address), encoding="utf-8")


def setup(app: Sphinx) -> dict[str, Any]:
    """Connect to Sphinx."""
    app.connect("build-finished", write_redirects)
    return {"version": "1", "parallel_read_safe": True}
