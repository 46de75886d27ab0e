"""The argument that names a site."""

from __future__ import annotations

from pathlib import Path

import click
from click.shell_completion import CompletionItem

#: The directory of all sites, relative to the working directory. A site in it can be given by its
#: name alone.
INVENTORIES = Path("inventories")


class SitePath(click.ParamType):  # type: ignore[type-arg] # not generic in older click
    """The ``SITE`` argument: a site's directory, its site.yml, or its name below ./inventories."""

    name = "site"

    def convert(
        self,
        value: str | Path,
        param: click.Parameter | None,
        ctx: click.Context | None,
    ) -> Path:
        """Return the site's path. Its existence is checked later, when the site is read.

        A bare name refers to ./inventories/NAME if it does not exist in the working directory. If
        it is a directory there but has no site.yml, an existing ./inventories/NAME is preferred
        too.
        """
        path = Path(value)
        if "/" in str(value).rstrip("/"):  # Path drops the "./" of "./name"
            return path
        if len(path.parts) == 1 and not path.exists():
            return INVENTORIES / path
        if len(path.parts) == 1 and not (path / "site.yml").exists() and path.is_dir():
            in_inventories = INVENTORIES / path
            return in_inventories if in_inventories.exists() else path
        return path

    def shell_complete(
        self,
        ctx: click.Context,
        param: click.Parameter,
        incomplete: str,
    ) -> list[CompletionItem]:
        """Complete site names below ./inventories, or file paths if no name matches."""
        names = sorted(
            file.parent.name
            for file in INVENTORIES.glob("*/site.yml")
            if file.parent.name.startswith(incomplete)
        )
        return [CompletionItem(name) for name in names] or [CompletionItem(incomplete, type="file")]
