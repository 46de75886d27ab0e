"""Write the manual pages of the commands, from their help texts.

Usage: python tools/man_pages.py FOLDER
"""

from __future__ import annotations

import sys
import tempfile
from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]


def write_man_pages(folder: Path) -> list[Path]:
    """Write ``b2ct.1`` and one page for each command, such as ``b2ct-usb.1``."""
    sys.path[:0] = [str(ROOT), str(ROOT / "tools")]
    import click
    from sphinx.application import Sphinx

    from b2ct import __version__
    from b2ct.cli import COMMANDS, main

    context = click.Context(main)
    pages = [("b2ct", "b2ct.cli:main", "short", "from one site file to a running cloud")]
    for name, module in COMMANDS.items():
        command = main.get_command(context, name)
        assert command is not None
        summary = command.get_short_help_str(100).rstrip(".")
        pages.append((f"b2ct-{name}", f"b2ct.commands.{module}:command", "full", summary))
    with tempfile.TemporaryDirectory() as scratch:
        for page, command_object, nested, _ in pages:
            directive = f".. click:: {command_object}\n   :prog: {page.replace('-', ' ')}\n"
            text = f"{page}\n{'=' * len(page)}\n\n{directive}   :nested: {nested}\n"
            Path(scratch, f"{page}.rst").write_text(text, encoding="utf-8")
        settings = {
            "project": "b2ct",
            "release": __version__,
            "root_doc": "b2ct",
            "extensions": ["sphinx_click", "command_help"],
            "man_pages": [(page, page, summary, "", 1) for page, _, _, summary in pages],
            # Each page is a document of its own.
            "suppress_warnings": ["toc.not_included"],
        }
        Sphinx(
            scratch,
            None,
            folder,
            f"{scratch}/doctrees",
            "man",
            confoverrides=settings,
            status=None,
            warningiserror=True,
        ).build()
    return sorted(folder.glob("*.1"))


if __name__ == "__main__":
    write_man_pages(Path(sys.argv[1]))
