"""`b2ct prune`: remove leftovers, which b2ct created and site.yml no longer lists."""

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
from b2ct.commands._unreachable import detect_unreachable_site, exit_unreachable
from b2ct.errors import B2ctError
from b2ct.leftovers import report
from b2ct.load import VaultOptions, read_site
from b2ct.remote.fleet import Fleet, Login, select_hosts
from b2ct.shared.suggest import did_you_mean
from b2ct.text.console import human_count, say

if TYPE_CHECKING:
    from b2ct.leftovers.model import Leftover
    from b2ct.leftovers.sources import SearchResult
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
    from b2ct.deploy.locking import locked
    from b2ct.leftovers import sources

    loaded = read_site(site)
    fleet = select_hosts(loaded.path, host_pattern(loaded.site, nodes), vault, login).fleet()
    with (
        locked(loaded, vault, login, fleet.connection_to, check=dry_run, command="prune"),
        sources.connect(loaded.site, fleet) as hosts,
    ):
        search_result = sources.find(hosts, fleet).keeping_data(consents)
        if search_result.unknown and (unreachable := detect_unreachable_site()):
            if as_json:
                _print_json(search_result, (), (), {})
            exit_unreachable(unreachable)
        if not as_json:
            click.echo(
                report.format_report(search_result.leftovers, search_result.unknown, advice=False),
                nl=False,
            )
        to_remove = _removable_leftovers(search_result, consents)
        errors: dict[Leftover, str] = {}
        if to_remove and not dry_run:
            if not consent:
                _confirm_removal(to_remove, as_json=as_json)
            errors = _remove_leftovers(hosts, fleet, search_result, to_remove)
            search_result = sources.find(hosts, fleet).keeping_data(consents)
        _report_unreachable(hosts, {unsearched.node for unsearched in search_result.unknown})
    removed = [] if dry_run else [leftover for leftover in to_remove if leftover not in errors]
    if as_json:
        _print_json(search_result, to_remove if dry_run else (), removed, errors)
    else:
        _print_summary(search_result, to_remove if dry_run else removed, consents, dry_run=dry_run)
    has_blocked_deletion = any(
        leftover.blocked and leftover.ident in consents for leftover in search_result.leftovers
    )
    if errors or has_blocked_deletion or search_result.unknown:
        click.get_current_context().exit(EXIT_PROBLEMS)


def _print_json(
    search_result: SearchResult,
    would_remove: Collection[Leftover],
    removed: Collection[Leftover],
    errors: Mapping[Leftover, str],
) -> None:
    """Print the JSON report of ``b2ct prune``: planned, completed and failed removals.

    It also lists the leftovers that remain, and the nodes that could not be searched.
    """
    json_report = {
        "would_remove": [report.leftover_json(leftover) for leftover in would_remove],
        "removed": [report.leftover_json(leftover) for leftover in removed],
        "failed": [
            report.leftover_json(leftover) | {"error": reason}
            for leftover, reason in errors.items()
        ],
        **report.as_json(search_result.leftovers, search_result.unknown),
    }
    click.echo(json.dumps(json_report, indent=2, ensure_ascii=False))


def _report_unreachable(hosts: RemoteHosts, names: Collection[str]) -> None:
    """Probe the named nodes, and print the error and a hint for each unreachable one."""
    from b2ct.remote.liveness import unreachable_error

    for name, answer in hosts.run_each(dict.fromkeys(sorted(names), "true")).items():
        if answer.error:
            error = unreachable_error(hosts, name, answer.error)
            say(f"{error.message}; {error.hint}")


def _removable_leftovers(
    search_result: SearchResult, data_to_delete: Collection[str]
) -> list[Leftover]:
    """Return the leftovers (objects that site.yml no longer lists) that may be removed now.

    One that holds data is included only if ``--delete-data`` names it. One that something blocks is
    never included.
    """
    leftover_ids = [leftover.ident for leftover in search_result.leftovers]
    for leftover_id in data_to_delete:
        # Only a note, not an error: after an interruption, the same command must work again.
        if leftover_id not in leftover_ids:
            hint = did_you_mean(leftover_id, leftover_ids)
            say(f"note: {leftover_id} is not a leftover{f'; {hint}' if hint else ''}")
    unblocked = (leftover for leftover in search_result.leftovers if not leftover.blocked)
    return [
        leftover for leftover in unblocked if not leftover.data or leftover.ident in data_to_delete
    ]


def _confirm_removal(to_remove: Collection[Leftover], *, as_json: bool) -> None:
    """Ask the admin to confirm the removal; exit if declined, and fail without a terminal."""
    if as_json or not sys.stdin.isatty():
        raise B2ctError(
            "the removal must be confirmed, but b2ct cannot ask here",
            "add --consent to remove the leftovers, or --dry-run to only see them",
        )
    ids_with_data = ", ".join(leftover.ident for leftover in to_remove if leftover.data)
    data_clause = f", and delete the data of {ids_with_data}" if ids_with_data else " without data"
    if not click.confirm(f"Remove {human_count(len(to_remove), 'leftover')}{data_clause}?"):
        click.echo("Nothing was removed.")
        click.get_current_context().exit()


def _remove_leftovers(
    hosts: RemoteHosts, fleet: Fleet, search_result: SearchResult, to_remove: Collection[Leftover]
) -> dict[Leftover, str]:
    """Remove the leftovers, and return the error message for each one that failed.

    ``search_result.leftovers`` maps each leftover to the source that found it and can remove it.
    """
    errors = {}
    for position, leftover in enumerate(to_remove, 1):
        say(f"[{position}/{len(to_remove)}] removing {leftover.ident}")
        try:
            search_result.leftovers[leftover].remove(hosts, fleet, leftover)
        except B2ctError as error:
            errors[leftover] = error.message
            say(f"  FAILED  {error.message}")
    return errors


def _print_summary(
    search_result: SearchResult,
    removed: Collection[Leftover],
    data_to_delete: Collection[str],
    *,
    dry_run: bool,
) -> None:
    """Print which leftovers were kept for their data, and how many were removed or remain.

    In a dry run, ``removed`` holds those that would be removed, which ``search_result`` still
    lists. ``search_result.unknown`` says which nodes could not be searched.
    """
    for leftover in search_result.leftovers:
        if leftover.data and not leftover.blocked and leftover.ident not in data_to_delete:
            click.echo(f"Kept, because it holds data; to delete it: --delete-data {leftover.ident}")
    remaining = [
        leftover for leftover in search_result.leftovers if not dry_run or leftover not in removed
    ]
    if removed or remaining:
        verb = "Would remove" if dry_run else "Removed"
        click.echo(f"{verb} {human_count(len(removed), 'leftover')}; {len(remaining)} left.")
    if search_result.unknown:
        nodes = dict.fromkeys(unsearched.node for unsearched in search_result.unknown)
        click.echo(f"The leftovers of {short_list(list(nodes))} are unknown.")
    elif not removed and not remaining:
        click.echo("There are no leftovers.")
