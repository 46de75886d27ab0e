"""The help of b2ct's commands for the manual pages: as text that is not reStructuredText."""

from __future__ import annotations

import inspect
import re
import textwrap
from collections.abc import Iterator
from typing import Any

import click
from sphinx.application import Sphinx

#: What sphinx-click writes before the help of an option, escaped and as it was.
_REQUIRED = (r"\*\*Required\*\*", "**Required**")


def escaped(text: str) -> str:
    """Return text in which reStructuredText finds no markup."""
    return re.sub(r"([\\*`|_])", r"\\\1", text)


def paragraphs(text: str) -> Iterator[str]:
    """Iterate over a help text; what click leaves as it is (``\\b``) becomes a block of code."""
    for paragraph in inspect.cleandoc(text.partition("\f")[0]).split("\n\n"):
        if not paragraph.startswith("\b"):
            yield from (*escaped(paragraph).splitlines(), "")
            continue
        lines = paragraph.removeprefix("\b").strip("\n").splitlines()
        if lines[0].endswith(":"):
            yield from (escaped(lines.pop(0)), "")
        code = textwrap.dedent("\n".join(lines))
        yield from (".. code-block:: text", "", *textwrap.indent(code, "   ").splitlines(), "")


def describe(_app: Sphinx, ctx: click.Context, lines: list[str]) -> None:
    """Replace sphinx-click's reading of the help text."""
    lines[:] = paragraphs(ctx.command.help or "")


def escape_options(_app: Sphinx, _ctx: click.Context, lines: list[str]) -> None:
    """Keep the help of the options from being read as markup."""
    lines[:] = [
        line if line.startswith(".. option::") else escaped(line).replace(*_REQUIRED)
        for line in lines
    ]


def leave_out(_app: Sphinx, _ctx: click.Context, lines: list[str]) -> None:
    """Drop the arguments: the line of usage has them, and the text says what they are."""
    lines.clear()


def setup(app: Sphinx) -> dict[str, Any]:
    """Connect to sphinx-click."""
    app.connect("sphinx-click-process-description", describe)
    app.connect("sphinx-click-process-options", escape_options)
    app.connect("sphinx-click-process-arguments", leave_out)
    return {"version": "1", "parallel_read_safe": True}
