"""`b2ct backup list`: list the complete backups."""

from __future__ import annotations

from dataclasses import asdict
from pathlib import Path

import click

from b2ct.commands._options import json_option, print_json, site_argument, vault_options
from b2ct.load import VaultOptions, read_site


@click.command("list")
@site_argument
@json_option()
@vault_options
def command(site: Path, *, as_json: bool, vault: VaultOptions) -> None:
    """List the complete backups, oldest first, with what each contains and lacks.

    This works without access to any node.

    \b
    Example:
      b2ct backup list torino
    """
    from b2ct.maintain.backups.restic import open_restic
    from b2ct.maintain.backups.saved import complete_backups, date_of

    loaded = read_site(site)
    backups = complete_backups(open_restic(loaded, vault), loaded.site.site.name)
    if as_json:
        json_keys = ("name", "time", "snapshots", "about", "contents", "older", "emptied")
        rows = [{key: asdict(backup)[key] for key in json_keys} for backup in backups]
        print_json({"backups": rows})
        return
    for backup in backups:
        click.echo(backup)
        sizes = "; ".join(
            f"{part}: {contents}" for part, contents in sorted(backup.contents.items())
        )
        ages = [
            f"{part}: last read on {date_of(time)}" for part, time in backup.older.items() if time
        ]
        for line in filter(None, (str(backup.about), sizes, *ages, *backup.about.missing)):
            click.echo(f"    {line}")
    if not backups:
        click.echo("There is no whole backup.")
