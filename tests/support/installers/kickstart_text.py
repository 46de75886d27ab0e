"""Shorten a kickstart file for comparison."""

from __future__ import annotations

from b2ct import __version__
from b2ct.data import data_folder


def shortened(text: str) -> str:
    """The text with each constant part named instead of written out."""
    for path in sorted((data_folder("kickstart_templates") / "partials").rglob("*")):
        if path.is_file() and path.suffix != ".j2":
            part = path.read_text()
            text = text.replace(part, f"[{path.name}]\n")
    return (
        text.replace(f"b2ct {__version__} ", "b2ct <version> ")
        .replace(f"VERSION={__version__}", "VERSION=<version>")
        .replace(f'"b2ct_version": "{__version__}"', '"b2ct_version": "<version>"')
    )
