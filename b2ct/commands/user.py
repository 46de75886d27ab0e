"""`b2ct user`: list, ban and unban OpenNebula users."""

from __future__ import annotations

from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

import click

from b2ct.commands._duration import timeout_option
from b2ct.commands._site import print_report, site_options
from b2ct.commands._work import maintenance_command
from b2ct.load import VaultOptions, read_site
from b2ct.remote.fleet import Login

if TYPE_CHECKING:
    from b2ct.maintain.site import RunningSite
    from b2ct.maintain.work import Work

_user_names_argument = click.argument("names", nargs=-1, required=True, metavar="NAME...")


@click.group()
def command() -> None:
    """List OpenNebula users, and ban or unban them.

    \b
    Example:
      b2ct user list torino
      b2ct user ban torino mallory --stop-machines
      b2ct user unban torino mallory
    """


@command.command("list")
@site_options
def list_users(site: Path, *, as_json: bool, login: Login, vault: VaultOptions) -> None:
    """Show all users, how they log in, and who is banned.

    \b
    Example:
      b2ct user list torino
    """
    from b2ct.maintain.site import open_site
    from b2ct.opennebula.accounts import AccountList, read_accounts

    with open_site(read_site(site), vault, login) as running, running.oned() as oned:
        print_report(AccountList(read_accounts(oned)), as_json=as_json)


@command.command()
@partial(maintenance_command, urgent=True)
@click.option("--reason", default="", help="Reason for the ban, shown by b2ct user list.")
@click.option(
    "--stop-machines",
    is_flag=True,
    help="Also force their VMs off. Disks are kept, except those of workers.",
)
@click.option(
    "--in-advance", is_flag=True, help="Allow banning LDAP users who have never logged in."
)
@timeout_option(10, "How long to wait for the VMs to power off.")
@_user_names_argument
def ban(
    running: RunningSite,
    *,
    names: tuple[str, ...],
    reason: str,
    stop_machines: bool,
    in_advance: bool,
    limit_s: float,
) -> Work:
    """Ban users immediately, and invalidate their tokens.

    A deployment never lifts the ban. The web interface restarts, so all other users have to log in
    again. This also works while another command holds the site's lock.

    \b
    Example:
      b2ct user ban torino mallory --reason "ticket 4711"
      b2ct user ban torino mallory --stop-machines
    """
    from b2ct.maintain.access.ban import ban

    stop_timeout_s = limit_s if stop_machines else None
    dry_run = click.get_current_context().params["dry_run"]
    return ban(
        running,
        names,
        reason=reason,
        in_advance=in_advance,
        stop_within_s=stop_timeout_s,
        dry_run=dry_run,
    )


@command.command()
@maintenance_command
@_user_names_argument
def unban(running: RunningSite, *, names: tuple[str, ...]) -> Work:
    """Lift a ban. The users' old login tokens stay invalid.

    \b
    Example:
      b2ct user unban torino mallory
    """
    from b2ct.maintain.access.ban import unban

    return unban(running, names)
