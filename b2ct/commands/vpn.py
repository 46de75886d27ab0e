"""`b2ct vpn`: join the virtual machines of two sites."""

from __future__ import annotations

from pathlib import Path

import click

from b2ct.commands._options import json_option, site_argument, vault_options
from b2ct.commands._site import show
from b2ct.load import VaultOptions, read_site


@click.group()
def command() -> None:
    """Join the virtual machines of this site with those of another one.

    The section vpn of site.yml describes the tunnel, and b2ct deploy sets it up.

    \b
    Example:
      b2ct vpn handover torino > for-padova.yml
    """


@command.command()
@site_argument
@json_option()
@vault_options
def handover(site: Path, *, as_json: bool, vault: VaultOptions) -> None:
    """Write what the other site's admin puts into their site.yml.

    This is the gateway's endpoint and public key, and the subnet of the virtual machines. It has
    no secret. It needs the password of the vault.

    \b
    Example:
      b2ct vpn handover torino > for-padova.yml
    """
    from b2ct.show import vpn

    show(vpn.handover(read_site(site), vault), as_json=as_json)
