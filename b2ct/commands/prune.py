"""`b2ct prune`: remove what b2ct made, and site.yml no longer has."""

from __future__ import annotations

import json
import sys
from collections.abc import Collection, Mapping
from pathlib import Path
from typing import TYPE_CHECKING

import click

from b2ct.check.report import short_list
from b2ct.commands._options import consent_option, dry_run_option, nodes_argument
from b2ct.commands._site import EXIT_PROBLEMS, host_pattern, site_options
from b2ct.commands._unreachable import no_node_answers, stop
from b2ct.errors import B2ctError
from b2ct.leftovers import report
from b2ct.load import VaultOptions, read_site
from b2ct.remote.fleet import Fleet, Login, select_hosts
from b2ct.text.console import human_count
from b2ct.text.suggest import did_you_mean

if TYPE_CHECKING:
    from b2ct.leftovers.model import Leftover
    from b2ct.leftovers.sources import Found
    from b2ct.remote.hosts import RemoteHosts


@click.command()
@dry_run_option("Only show the leftovers.")
@consent_option("Do not ask for confirmation. Deleting data still needs --delete-data.")
@click.option(
    "--delete-data",
    "consents",
    multiple=True,
    metavar="NODE:KIND:NAME",
    help="Also delete this leftover, which holds data. Repeatable.",
)
@site_options
@nodes_argument()
def command(
    site: Path,
    *,
    nodes: tuple[str, ...],
    dry_run: bool,
    consent: bool,
    consents: tuple[str, ...],
    as_json: bool,
    login: Login,
    vault: VaultOptions,
) -> None:
    """Remove leftovers: what b2ct created and site.yml no longer lists.

    NODE is a node, a group, or an Ansible host pattern such as 'all:!node2'. The default is the
    whole site.

    This shows the leftovers on the nodes and in OpenNebula, asks for confirmation, and removes
    them. A leftover that holds data is deleted only if you name it with --delete-data. Accounts are
    locked, never deleted. Anything that b2ct did not create is left alone. If the command is
    interrupted, run it again.

    The exit code is 0 on success, 1 if a node could not be searched or a removal failed, 2 for bad
    input and 130 after Ctrl-C.

    \b
    Example:
      b2ct prune torino --dry-run
      b2ct prune torino
      b2ct prune torino cache1 --delete-data cache1:data:squid
    """
    from b2ct.deploy.session import locked
    from b2ct.leftovers import sources

    loaded = read_site(site)
    fleet = select_hosts(loaded.path, host_pattern(loaded.site, nodes), vault, login).fleet()
    with (
        locked(loaded, vault, login, fleet.connection_to, check=dry_run, command="prune"),
        sources.connect(loaded.site, fleet) as hosts,
    ):
        found = sources.find(hosts, fleet).keeping_data(consents)
        if found.unknown and (silence := no_node_answers()):
            if as_json:
                _print_json(found, (), (), {})
            stop(silence)
        if not as_json:
            click.echo(report.text(found.leftovers, found.unknown, advice=False), nl=False)
        due = _due(found, consents)
        errors: dict[Leftover, str] = {}
        if due and not dry_run:
            if not consent:
                _ask(due, as_json=as_json)
            errors = _remove(hosts, fleet, found, due)
            found = sources.find(hosts, fleet).keeping_data(consents)
        _name_silent(hosts, {one.node for one in found.unknown})
    removed = [] if dry_run else [one for one in due if one not in errors]
    if as_json:
        _print_json(found, due if dry_run else (), removed, errors)
    else:
        _conclude(found, due if dry_run else removed, consents, dry_run=dry_run)
    refused = any(one.blocked and one.ident in consents for one in found.leftovers)
    if errors or refused or found.unknown:
        click.get_current_context().exit(EXIT_PROBLEMS)


def _print_json(
    found: Found,
    would_remove: Collection[Leftover],
    removed: Collection[Leftover],
    errors: Mapping[Leftover, str],
) -> None:
    shown = {
        "would_remove": [report.row(one) for one in would_remove],
        "removed": [report.row(one) for one in removed],
        "failed": [report.row(one) | {"error": why} for one, why in errors.items()],
        **report.as_json(found.leftovers, found.unknown),
    }
    click.echo(json.dumps(shown, indent=2, ensure_ascii=False))


def _name_silent(hosts: RemoteHosts, names: Collection[str]) -> None:
    from b2ct.remote.liveness import no_answer

    for name, answer in hosts.run_each(dict.fromkeys(sorted(names), "true")).items():
        if answer.error:
            error = no_answer(hosts, name, answer.error)
            click.echo(f"{error.message}; {error.hint}", err=True)


def _due(found: Found, consents: Collection[str]) -> list[Leftover]:
    """Return the leftovers that may be removed."""
    names = [one.ident for one in found.leftovers]
    for consent in consents:
        # No error: after an interruption, the same command must work again.
        if consent not in names:
            hint = did_you_mean(consent, names)
            click.echo(f"note: {consent} is not a leftover{f'; {hint}' if hint else ''}", err=True)
    free = (one for one in found.leftovers if not one.blocked)
    return [one for one in free if not one.data or one.ident in consents]


def _ask(due: Collection[Leftover], *, as_json: bool) -> None:
    if as_json or not sys.stdin.isatty():
        raise B2ctError(
            "the removal must be confirmed, but b2ct cannot ask here",
            "add --consent to remove the leftovers, or --dry-run to only see them",
        )
    data = ", ".join(one.ident for one in due if one.data)
    what = f", and delete the data of {data}" if data else " without data"
    if not click.confirm(f"Remove {human_count(len(due), 'leftover')}{what}?"):
        click.echo("Nothing was removed.")
        click.get_current_context().exit()


def _remove(
    hosts: RemoteHosts, fleet: Fleet, found: Found, due: Collection[Leftover]
) -> dict[Leftover, str]:
    """Remove leftovers; return why some could not be removed."""
    errors = {}
    for number, one in enumerate(due, 1):
        click.echo(f"[{number}/{len(due)}] removing {one.ident}", err=True)
        try:
            found.leftovers[one].remove(hosts, fleet, one)
        except B2ctError as error:
            errors[one] = error.message
            click.echo(f"  FAILED  {error.message}", err=True)
    return errors


def _conclude(
    found: Found, done: Collection[Leftover], consents: Collection[str], *, dry_run: bool
) -> None:
    for one in found.leftovers:
        if one.data and not one.blocked and one.ident not in consents:
            click.echo(f"Kept, because it holds data; to delete it: --delete-data {one.ident}")
    left = [one for one in found.leftovers if not dry_run or one not in done]
    if done or left:
        verb = "Would remove" if dry_run else "Removed"
        click.echo(f"{verb} {human_count(len(done), 'leftover')}; {len(left)} left.")
    if found.unknown:
        nodes = short_list(list(dict.fromkeys(one.node for one in found.unknown)))
        click.echo(f"The leftovers of {nodes} are unknown.")
    elif not done and not left:
        click.echo("There are no leftovers.")
