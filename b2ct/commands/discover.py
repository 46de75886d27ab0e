"""`b2ct discover`: add servers to site.yml without typing their MAC addresses."""

from __future__ import annotations

import difflib
import sys
from collections.abc import Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

import click

from b2ct.commands import _complete
from b2ct.commands import _discover_prompts as prompts
from b2ct.commands._list_options import list_options
from b2ct.commands._options import consent_option, json_option, print_json, site_argument
from b2ct.errors import B2ctError, ProblemsError
from b2ct.load import check_text, site_file
from b2ct.model import Site
from b2ct.new.disk import check_system_disk

if TYPE_CHECKING:
    from b2ct.discover import Finding, ServerList, ServerRecord


def _number_and_node(value: str) -> tuple[int, str]:
    """Parse a value such as ``7=node3`` into a server's number and a node's name."""
    server_number, _, name = value.partition("=")
    if not server_number.isdecimal() or not name:
        raise ValueError(f"{value!r} is not valid; write number and name: 7=node3")
    return int(server_number), name


def _number_and_bmc(value: str) -> tuple[int, str]:
    """Parse a value such as ``7=10.30.0.23`` into a server's number and its BMC's host."""
    from b2ct.discover.fencing import bmc_host

    server_number, _, address = value.partition("=")
    if not server_number.isdecimal() or not bmc_host(address):
        raise ValueError(f"{value!r} is not valid; write number and BMC: 7=10.30.0.23")
    return int(server_number), bmc_host(address)


@click.command()
@click.argument("source", type=click.Path(path_type=Path), metavar="KEY|FOLDER|LIST")
@site_argument
@click.option(
    "--node",
    "node_values",
    type=_number_and_node,
    multiple=True,
    metavar="NUMBER=NAME",
    help="Assign a server to a node. Repeatable.",
)
@click.option(
    "--board",
    "bmc_values",
    type=_number_and_bmc,
    multiple=True,
    metavar="NUMBER=ADDRESS",
    help="Address or DNS name of a server's BMC, if its record or list has none. Repeatable.",
)
@click.option(
    "--like",
    metavar="NODE",
    shell_complete=_complete.nodes,
    help="Copy the roles, hardware, networks and fencing of this node to every new server.",
)
@click.option(
    "--disk",
    metavar="TEXT",
    type=check_system_disk,
    help="Type and size of the install disk, such as 'ssd 480GB'. Default: as on the copied node.",
)
@list_options
@click.option("--yes", is_flag=True, help="Accept the suggested values without prompting.")
@consent_option("With --yes, replace the untouched nodes of a copied site.")
@click.option("--dry-run", is_flag=True, help="Show what would change in site.yml.")
@json_option()
def command(
    source: Path,
    site: Path,
    *,
    node_values: tuple[tuple[int, str], ...],
    bmc_values: tuple[tuple[int, str], ...],
    like: str | None,
    disk: str | None,
    columns: Mapping[str, str],
    sheet: str | None,
    yes: bool,
    consent: bool,
    dry_run: bool,
    as_json: bool,
) -> None:
    """Add new servers to site.yml, from an installer USB key or a server list.

    When a server that is not in site.yml boots the USB key, it is recorded there under a number,
    before the installer asks anything. KEY is that USB key, its image, or its mount point.

    LIST is a CSV or .xlsx file with MAC addresses or serial numbers. It has one row per server, or
    one row per NIC, as NetBox exports it. b2ct shows how it interpreted each column. The list's
    servers replace the untouched nodes of b2ct new, with their own names and addresses.

    Servers without a name fill the nodes in site.yml that have no MAC address or serial number.
    The others become new nodes, whose names and addresses continue the existing sequence.
    Identical servers share a hardware entry. A new node gets the copied node's fence devices, with
    the address of its own BMC. b2ct asks only where there is a choice. It preserves the comments
    and order in site.yml, and writes the file only if the result passes b2ct check.

    \b
    Example:
      b2ct discover /dev/disk/by-id/usb-SanDisk_Ultra_4C53-0:0 torino
      b2ct discover /media/ada/TORINO torino --node 1=control2 --yes
      b2ct discover servers.csv torino --like node1 --dry-run
      b2ct discover delivery.xlsx torino --column 'Port A=eno1' --column Owner=ignore
    """
    from b2ct.commands._discover_use import is_deployed, refuse_replacing, sign_of_use
    from b2ct.commands._media import site_as_argument
    from b2ct.discover import (
        Options,
        bmc_address_clashes,
        compare,
        edited_site,
        known_bmc_addresses,
        plan_nodes,
        shared_serials,
    )
    from b2ct.discover.fencing import fencing_notes
    from b2ct.discover.report import Discovery, secrets_to_add
    from b2ct.load.site import check_document, parse_site, read_bytes
    from b2ct.load.text import decode
    from iso_builder.atomic import write_if_unchanged

    nodes = dict(node_values)
    bmcs = dict(bmc_values)
    file = site_file(site)
    old_bytes = read_bytes(file)
    old_text = decode(old_bytes, str(file))
    document = parse_site(old_text, str(file))
    old_site = check_document(document, file).site
    _check_like_option(like, old_site)
    interactive = not (yes or dry_run or as_json) and sys.stdin.isatty() and sys.stdout.isatty()
    server_list, records = _read_servers(source, old_site, columns, sheet, interactive)
    is_same_node = prompts.ask_if_same_node if interactive else lambda _record, _node: None
    comparison = compare(
        old_site,
        _override_bmc_addresses(records, bmcs),
        shared_serials=shared_serials(old_text),
        assigned_names=nodes,
        is_node=is_same_node,
    )
    findings = comparison.findings
    _check_node_option(nodes, findings)
    recorded_bmcs = server_list.bmcs if server_list else [record.board for record in records]
    bmc_addresses = known_bmc_addresses(old_text, old_site, [*recorded_bmcs, *bmcs.values()])
    plan = plan_nodes(
        old_site,
        document.data,
        comparison,
        Options(
            nodes,
            like,
            disk,
            bmc_addresses,
            is_deployed(file, old_site),
            partial(sign_of_use, file),
            prompts.prompt_disk if interactive else lambda _model: None,
        ),
        prompts.prompt_choice if interactive else prompts.accept_suggestion,
    )
    new_text = edited_site(old_text, old_site, plan, comparison)
    notes = list(plan.notes)
    discovery = Discovery(old_site, server_list, comparison, plan)
    if not as_json:
        click.echo("\n".join(discovery.lines(notes)))
    if dry_run and not as_json:
        _print_diff(old_text, new_text, file)
    new_site = _validate_edited_site(new_text, file)
    records_by_node = {plan.node_name(finding): finding.record for finding in findings}
    for note in (
        *bmc_address_clashes(new_site, bmc_addresses, str(file)),
        *fencing_notes(old_site, new_site, records_by_node, str(file)),
    ):
        click.echo(note, err=True)  # JSON on stdout must stay valid
        notes.append(note)
    should_write = new_text != old_text and not dry_run
    if should_write:
        prompts.confirm_write(file, interactive=interactive, yes=yes)
        if not (interactive or consent):
            refuse_replacing(file, old_site, new_site, plan, nodes.values())
        bom = old_bytes[: len(old_bytes) - len(old_text.encode())]
        write_if_unchanged(file, old_bytes, bom + new_text.encode())
    if as_json:
        print_json(discovery.as_json(notes, written=should_write))
    elif not dry_run:
        click.echo(f"\nwrote {file}" if should_write else f"\n{file} stays as it is.")
        for line in secrets_to_add(old_site, new_site):
            click.echo(line)
        click.echo(f"next: b2ct usb create {site_as_argument(file.parent)}")


def _print_diff(old_text: str, new_text: str, file: Path) -> None:
    old_lines = old_text.splitlines(keepends=True)
    diff = difflib.unified_diff(old_lines, new_text.splitlines(keepends=True), str(file), str(file))
    click.echo("\n" + "".join(diff), nl=False)


def _read_servers(
    source: Path, site: Site, columns: Mapping[str, str], sheet: str | None, interactive: bool
) -> tuple[ServerList | None, Sequence[ServerRecord]]:
    """Return the server list (None if ``source`` is a USB key) and the server records."""
    from b2ct.discover import is_server_list, read_list, read_records

    if is_server_list(source):
        choose = prompts.prompt_choice if interactive else None
        server_list = read_list(source, site, columns, sheet, choose)
        return server_list, server_list.servers
    if columns or sheet is not None:
        raise B2ctError(f"{source} is not a list of servers", "leave out --column and --sheet")
    return None, read_records(source)


def _override_bmc_addresses(
    records: Sequence[ServerRecord], bmcs: Mapping[int, str]
) -> list[ServerRecord]:
    """Return the records with the BMC addresses that the admin gave with ``--board``."""
    server_numbers = [record.number for record in records]
    if unknown := [str(number) for number in bmcs if number not in server_numbers]:
        raise B2ctError(
            f"--board: not among the servers: {', '.join(unknown)}",
            f"servers: {', '.join(map(str, server_numbers))}",
        )
    return [
        record.model_copy(update={"board": bmcs.get(record.number, record.board)})
        for record in records
    ]


def _check_like_option(like: str | None, site: Site) -> None:
    if like is not None and like not in site.nodes:
        raise B2ctError(f"--like: site.yml has no node {like}", f"it has: {', '.join(site.nodes)}")


def _check_node_option(assignments: Mapping[int, str], findings: Sequence[Finding]) -> None:
    """Refuse a ``--node`` value unless its server is new, or already is the named node."""
    new_numbers = {finding.record.number for finding in findings if finding.node is None}
    node_by_number = {finding.record.number: finding.node for finding in findings}
    invalid_numbers = [
        str(server_number)
        for server_number, name in assignments.items()
        if server_number not in new_numbers and node_by_number.get(server_number) != name
    ]
    if invalid_numbers:
        raise B2ctError(
            f"--node: not among the new servers: {', '.join(invalid_numbers)}",
            f"new servers: {', '.join(map(str, sorted(new_numbers))) or 'none'}",
        )


def _validate_edited_site(text: str, file: Path) -> Site:
    """Return the site that the edited site.yml describes; fail if ``b2ct check`` would."""
    try:
        return check_text(text, file)
    except ProblemsError as error:
        error.message += (
            f" in what {file.name} would be, so it stays as it is; --dry-run shows these lines"
        )
        raise
