"""`b2ct backups`: list the whole backups."""

from __future__ import annotations

import json
from dataclasses import asdict
from pathlib import Path

import click

from b2ct.commands._options import json_option, site_argument, vault_options
from b2ct.load import VaultOptions, read_site


@click.command()
@site_argument
@json_option()
@vault_options
def command(site: Path, *, as_json: bool, vault: VaultOptions) -> None:
    """List the whole backups with name, time and parts, the oldest first. It needs no node.

    \b
    Example:
      b2ct backups torino
    """
    from b2ct.maintain.backup import whole_backups
    from b2ct.maintain.restic import open_restic

    loaded = read_site(site)
    backups = whole_backups(open_restic(loaded, vault), loaded.site.site.name)
    if as_json:
        click.echo(json.dumps({"backups": [asdict(one) for one in backups]}, indent=2))
    else:
        click.echo("\n".join(map(str, backups)) or "There is no whole backup.")
