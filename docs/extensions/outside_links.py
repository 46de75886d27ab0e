"""Make links to Markdown files outside docs/ work in the built handbook, too."""

from __future__ import annotations

import re
from typing import Any

from sphinx.application import Sphinx


def rewrite(_app: Sphinx, name: str, source: list[str]) -> None:
    """Lead from a role's README to the handbook's page of that role; others become downloads."""
    root = re.escape("../" * len(name.split("/")))
    role = rf"\]\({root}roles/(\w+)/README\.md[^)]*\)"
    text = re.sub(role, r"](/reference/collection/\1_role.rst)", source[0])
    source[0] = re.sub(rf"\]\(({root}[^)#]+\.md)[^)]*\)", r"](path:\1)", text)


def setup(app: Sphinx) -> dict[str, Any]:
    """Connect to Sphinx."""
    app.connect("source-read", rewrite)
    return {"version": "1", "parallel_read_safe": True}
