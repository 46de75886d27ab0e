"""`b2ct vpn`: connect the VMs of two sites over a site-to-site VPN."""

from __future__ import annotations

from pathlib import Path

import click

from b2ct.commands._options import json_option, site_argument, vault_options
from b2ct.commands._site import print_report
from b2ct.load import VaultOptions, read_site


@click.group()
def command() -> None:
    """Connect this site's VMs to another site over a WireGuard VPN.

    The vpn section of site.yml describes the tunnel, and b2ct deploy sets it up.

    \b
    Example:
      b2ct vpn handover torino > for-padova.yml
    """


@command.command()
@site_argument
@json_option()
@vault_options
def handover(site: Path, *, as_json: bool, vault: VaultOptions) -> None:
    """Print the settings that the other site's admin adds to their site.yml.

    These are the gateway's endpoint and public key, and the VM subnet. The output contains no
    secret, but the command needs the vault password.

    \b
    Example:
      b2ct vpn handover torino > for-padova.yml
    """
    from b2ct.show import vpn

    print_report(vpn.handover(read_site(site), vault), as_json=as_json)
