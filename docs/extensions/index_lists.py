"""Make Sphinx's tables of contents from the lists of links on the index page.

A ``toctree`` shows no link to somebody who reads the page in the repository.
"""

from __future__ import annotations

import re
from typing import Any

from sphinx.application import Sphinx

#: Pages that only tools/handbook writes, so that the repository cannot link to them.
GENERATED = {"Reference": ["Roles, modules and plugins <reference/collection/index>"]}


def add_contents(_app: Sphinx, name: str, source: list[str]) -> None:
    """Give the index page a hidden table of contents for each of its sections."""
    if name != "index":
        return
    text, *sections = re.split(r"(?m)^(?=## )", source[0])
    tables = []
    for section in sections:
        heading = section.splitlines()[0].removeprefix("## ")
        pages = re.findall(r"(?m)^(?:-|\d+\.) \[.*?\]\((\S+)\.md\)", section)
        pages += GENERATED.get(heading, [])
        tables += ["", "```{toctree}", ":hidden:", f":caption: {heading}", "", *pages, "```", ""]
    source[0] = "\n".join([text, *tables, *sections])


def setup(app: Sphinx) -> dict[str, Any]:
    """Connect to Sphinx."""
    app.connect("source-read", add_contents)
    return {"version": "1", "parallel_read_safe": True}
