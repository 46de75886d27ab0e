"""The argument that names a site."""

from __future__ import annotations

from pathlib import Path

import click
from click.shell_completion import CompletionItem

#: The folder of all sites, below the working folder. A site can be given by its name there.
INVENTORIES = Path("inventories")


class SitePath(click.ParamType):  # type: ignore[type-arg] # not generic in older click
    """A site: its folder, its site.yml, or its bare name below ./inventories."""

    name = "site"

    def convert(
        self,
        value: str | Path,
        param: click.Parameter | None,
        ctx: click.Context | None,
    ) -> Path:
        """Return the path of the site. Whether it exists is checked when it is read."""
        path = Path(value)
        if len(path.parts) == 1 and not path.exists():
            return INVENTORIES / path
        if len(path.parts) == 1 and not (path / "site.yml").exists() and path.is_dir():
            named = INVENTORIES / path
            return named if named.exists() else path
        return path

    def shell_complete(
        self,
        ctx: click.Context,
        param: click.Parameter,
        incomplete: str,
    ) -> list[CompletionItem]:
        """Offer the names below ./inventories, and paths."""
        names = sorted(
            file.parent.name
            for file in INVENTORIES.glob("*/site.yml")
            if file.parent.name.startswith(incomplete)
        )
        return [CompletionItem(name) for name in names] or [CompletionItem(incomplete, type="file")]
