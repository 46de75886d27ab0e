"""Shorten a kickstart file for comparison."""

from __future__ import annotations

from b2ct import __version__
from b2ct.data import data_folder


def abbreviate_kickstart(text: str) -> str:
    """Shorten a kickstart for comparison, and mask the b2ct version in it.

    Each static partial (a file that the templates include verbatim) is replaced by ``[file name]``.
    """
    for path in sorted((data_folder("kickstart_templates") / "partials").rglob("*")):
        if path.is_file() and path.suffix != ".j2":
            partial = path.read_text()
            text = text.replace(partial, f"[{path.name}]\n")
    return (
        text.replace(f"b2ct {__version__} ", "b2ct <version> ")
        .replace(f"VERSION={__version__}", "VERSION=<version>")
        .replace(f'"b2ct_version": "{__version__}"', '"b2ct_version": "<version>"')
    )
