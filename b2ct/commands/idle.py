"""`b2ct idle`: list idle VMs."""

from __future__ import annotations

from pathlib import Path

import click

from b2ct.commands._site import print_report, site_options
from b2ct.errors import B2ctError
from b2ct.load import VaultOptions, read_site
from b2ct.remote.fleet import Login


@click.command()
@site_options
def command(site: Path, *, as_json: bool, login: Login, vault: VaultOptions) -> None:
    """List idle VMs, and what will happen to them.

    The list includes VMs that were undeployed, are waiting to be woken, or are awake. The command
    changes nothing: the front-end itself applies the idle section of site.yml.

    The exit code is 1 if something needs an admin, such as an owner without an email address, or if
    no node answers. It is 2 for bad input, or if only other nodes than the front-end answer.

    \b
    Example:
      b2ct idle torino
    """
    from b2ct.opennebula.frontend import open_cloud
    from b2ct.opennebula.idle import read_idle

    loaded = read_site(site)
    if loaded.site.idle is None:
        raise B2ctError(
            f"{loaded.path} has no section idle",
            "see docs/optional/track-usage-and-idle-vms.md, Reclaim capacity from idle VMs",
        )
    with open_cloud(loaded, vault, login) as (hosts, frontend):
        report = read_idle(hosts, frontend.name)
    print_report(report, as_json=as_json, good=not report.problems)
