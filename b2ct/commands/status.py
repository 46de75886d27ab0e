"""`b2ct status`: show a site's health on one screen."""

from __future__ import annotations

from pathlib import Path

import click

from b2ct.commands._site import print_status, site_options
from b2ct.load import VaultOptions, read_site
from b2ct.remote.fleet import Login


@click.command()
@site_options
def command(site: Path, *, as_json: bool, login: Login, vault: VaultOptions) -> None:
    """Show the health of a site.

    This shows the nodes with their versions and pending updates, the VMs and free capacity, the HA
    pair, storage, certificates and the last backup. It logs in as a user would, and names stopped
    units, full file systems and wrong clocks first. It takes seconds, and checks less than b2ct
    verify.

    The exit code is 0 if the site is healthy, 1 if it has a problem, and 2 for bad input.

    \b
    Example:
      b2ct status torino
      b2ct status torino --json
    """
    from b2ct.maintain.site import open_site
    from b2ct.maintain.status import status

    with open_site(read_site(site), vault, login) as running:
        report = status(running)
    print_status(report, as_json=as_json, good=not report.problems)
