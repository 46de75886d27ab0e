"""Embed the program that configures a new system's proxy, CAs and package mirror."""

from __future__ import annotations

from functools import cache
from pprint import pformat

from b2ct.data import collection_folder
from b2ct.derived.sources import package_access
from b2ct.model import Release, Site


@cache
def library() -> str:
    """Return the source of the program that sets up a system's proxy, CAs and package mirror.

    Installers embed it, and the ``base`` role runs the same code.
    """
    return (collection_folder("plugins") / "module_utils/package_access.py").read_text("utf-8")


def access_lines(site: Site, release: Release) -> tuple[str, ...]:
    """Return the shell lines that set up a new system's proxy, CAs and package mirror.

    There are none if the site has no such settings, or for a legacy release.
    """
    settings = package_access(site, release)
    if release.legacy or not any(settings.values()):
        return ()
    return (
        f"{release.python or 'python3'} - <<'B2CT_END' || exit 1",
        *library().splitlines(),
        *f"apply({pformat(settings)})".splitlines(),
        "B2CT_END",
    )
