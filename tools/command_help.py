"""A Sphinx extension that renders the commands' help as plain text, not as reStructuredText."""

from __future__ import annotations

import inspect
import re
import textwrap
from collections.abc import Iterator
from typing import Any

import click
from sphinx.application import Sphinx

#: The marker that sphinx-click puts before a required option's help: escaped, and original.
_REQUIRED_MARKER = (r"\*\*Required\*\*", "**Required**")


def escape_rst(text: str) -> str:
    """Escape the characters that reStructuredText would read as markup."""
    return re.sub(r"([\\*`|_])", r"\\\1", text)


def help_to_rst_lines(text: str) -> Iterator[str]:
    """Yield a click help text as lines of reStructuredText.

    Prose is escaped. A paragraph that click does not rewrap (marked with a backspace character)
    becomes a code block, except for a first line that ends in a colon.
    """
    for paragraph in inspect.cleandoc(text.partition("\f")[0]).split("\n\n"):
        if not paragraph.startswith("\b"):
            yield from (*escape_rst(paragraph).splitlines(), "")
            continue
        lines = paragraph.removeprefix("\b").strip("\n").splitlines()
        if lines[0].endswith(":"):
            yield from (escape_rst(lines.pop(0)), "")
        code = textwrap.dedent("\n".join(lines))
        yield from (".. code-block:: text", "", *textwrap.indent(code, "   ").splitlines(), "")


def replace_description(_app: Sphinx, ctx: click.Context, lines: list[str]) -> None:
    """Replace sphinx-click's description of a command by its escaped help text."""
    lines[:] = help_to_rst_lines(ctx.command.help or "")


def escape_options(_app: Sphinx, _ctx: click.Context, lines: list[str]) -> None:
    """Keep the help of the options from being read as markup."""
    lines[:] = [
        line if line.startswith(".. option::") else escape_rst(line).replace(*_REQUIRED_MARKER)
        for line in lines
    ]


def drop_arguments(_app: Sphinx, _ctx: click.Context, lines: list[str]) -> None:
    """Drop the arguments section: the usage line has them, and the help explains them."""
    lines.clear()


def setup(app: Sphinx) -> dict[str, Any]:
    """Register the handlers for sphinx-click's events."""
    app.connect("sphinx-click-process-description", replace_description)
    app.connect("sphinx-click-process-options", escape_options)
    app.connect("sphinx-click-process-arguments", drop_arguments)
    return {"version": "1", "parallel_read_safe": True}
