"""`b2ct discover`: add servers to site.yml without typing their MAC addresses."""

from __future__ import annotations

import difflib
import json
import sys
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click

from b2ct.commands import _complete
from b2ct.commands._options import json_option, site_argument
from b2ct.errors import B2ctError, Note, ProblemsError
from b2ct.inventory import needed_secrets
from b2ct.load import check_text, site_file
from b2ct.model import Site
from b2ct.new.disk import check_disk
from b2ct.text.console import table

if TYPE_CHECKING:
    from b2ct.discover import Finding, NodePlan, ServerList, ServerRecord

_SHARED_SERIAL_NOTE = "Several servers have the serial number {}: no node gets or keeps it."


def _parse_node_option(
    _ctx: click.Context, _param: click.Parameter, values: tuple[str, ...]
) -> Mapping[int, str]:
    """Parse values such as ``7=node3`` into a mapping of server numbers to node names."""
    node_names = {}
    for value in values:
        server_number, _, name = value.partition("=")
        if not server_number.isdecimal() or not name:
            raise click.BadParameter(f"{value!r} is not valid; write number and name: 7=node3")
        node_names[int(server_number)] = name
    return node_names


def _parse_bmc_option(
    _ctx: click.Context, _param: click.Parameter, values: tuple[str, ...]
) -> Mapping[int, str]:
    """Parse values such as ``7=10.30.0.23`` into a mapping of server numbers to BMC hosts."""
    from b2ct.discover.fencing import bmc_host

    bmc_addresses = {}
    for value in values:
        server_number, _, address = value.partition("=")
        if not server_number.isdecimal() or not bmc_host(address):
            raise click.BadParameter(f"{value!r} is not valid; write number and BMC: 7=10.30.0.23")
        bmc_addresses[int(server_number)] = bmc_host(address)
    return bmc_addresses


def _parse_column_option(
    _ctx: click.Context, _param: click.Parameter, values: tuple[str, ...]
) -> Mapping[str, str]:
    """Parse values such as ``Service Tag=serial`` into a mapping of columns to meanings.

    A column of the server list is given by its header or its number.
    """
    columns: dict[str, str] = {}
    for value in values:
        header, _, meaning = (part.strip() for part in value.rpartition("="))
        if not header or not meaning:
            raise click.BadParameter(f"{value!r} is not valid; write header and meaning: NIC1=eno1")
        if columns.setdefault(header, meaning) != meaning:
            raise click.BadParameter(f"{header!r} is given two meanings")
    return columns


def _parse_disk_option(
    _ctx: click.Context, _param: click.Parameter, value: str | None
) -> str | None:
    try:
        return check_disk(value) if value is not None else None
    except ValueError as error:
        raise click.BadParameter(str(error)) from None


@click.command()
@click.argument("source", type=click.Path(path_type=Path), metavar="KEY|FOLDER|LIST")
@site_argument
@click.option(
    "--node",
    "nodes",
    callback=_parse_node_option,
    multiple=True,
    metavar="NUMBER=NAME",
    help="Assign a server to a node. Repeatable.",
)
@click.option(
    "--board",
    "bmcs",
    callback=_parse_bmc_option,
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
    callback=_parse_disk_option,
    help="Type and size of the install disk, such as 'ssd 480GB'. Default: as on the copied node.",
)
@click.option(
    "--column",
    "columns",
    callback=_parse_column_option,
    multiple=True,
    metavar="HEADER=MEANING",
    help="Map a list column, by header or number, to node, serial, model, address, role, board"
    " (BMC), card (NIC), mac, ignore, or a NIC name from site.yml. Repeatable.",
)
@click.option("--sheet", metavar="NAME", help="Worksheet to read, if several list servers.")
@click.option("--yes", is_flag=True, help="Accept the suggested values without prompting.")
@click.option("--dry-run", is_flag=True, help="Show what would change in site.yml.")
@json_option()
def command(
    source: Path,
    site: Path,
    *,
    nodes: Mapping[int, str],
    bmcs: Mapping[int, str],
    like: str | None,
    disk: str | None,
    columns: Mapping[str, str],
    sheet: str | None,
    yes: bool,
    dry_run: bool,
    as_json: bool,
) -> None:
    """Add new servers to site.yml, from an installer USB key or a server list.

    When a server that is not in site.yml boots the USB key, it is recorded there under a number,
    before the installer asks anything. KEY is that USB key, its image, or its mount point.

    LIST is a CSV or .xlsx file. It has either one row per server and one MAC address column per
    NIC, such as eno1, or one row per NIC, as NetBox exports it. b2ct shows how it interpreted each
    column.

    The first servers are assigned to the nodes in site.yml that have no MAC address or serial
    number. The others become new nodes, whose names and addresses continue the existing sequence.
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
    from b2ct.discover import (
        Options,
        bmc_address_clashes,
        compare,
        edited_site,
        known_bmc_addresses,
        plan_nodes,
        shared_serials,
    )
    from b2ct.discover.listed import difference_notes
    from b2ct.load.site import check_document, parse_site, read_bytes
    from b2ct.load.text import decode
    from iso_builder.atomic import write_if_unchanged

    file = site_file(site)
    old_bytes = read_bytes(file)
    old_text = decode(old_bytes, str(file))
    document = parse_site(old_text, str(file))
    old_site = check_document(document, file).site
    _check_like_option(like, old_site)
    server_list, records = _read_servers(source, old_site, columns, sheet)
    interactive = not (yes or dry_run or as_json) and sys.stdin.isatty() and sys.stdout.isatty()
    is_same_node = _ask_if_same_node if interactive else lambda _record, _node: None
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
        Options(nodes, like, disk, bmc_addresses),
        _prompt_choice if interactive else _accept_suggestion,
    )
    new_text = edited_site(old_text, old_site, plan, comparison)
    notes = [
        note
        for finding in findings
        for note in difference_notes(finding, _node_name(finding, plan), old_site)
    ] + list(bmc_address_clashes(old_site, bmc_addresses, str(file)))
    if not as_json:
        if server_list:
            click.echo(
                "\n".join(_describe_columns(server_list, _map_list_nics(findings, plan, old_site)))
                + "\n"
            )
        header = ("no.", "server", "serial number", "NIC", "in site.yml")
        click.echo(table(header, [_table_row(finding, plan, old_site) for finding in findings]))
        duplicate_serials = sorted(comparison.shared & {record.serial for record in records})
        for note in (*notes, *(_SHARED_SERIAL_NOTE.format(serial) for serial in duplicate_serials)):
            click.echo(note)
    if dry_run and not as_json:
        old_and_new_lines = old_text.splitlines(keepends=True), new_text.splitlines(keepends=True)
        click.echo(
            "\n" + "".join(difflib.unified_diff(*old_and_new_lines, str(file), str(file))), nl=False
        )
    new_site = _validate_edited_site(new_text, file)
    notes += _print_fencing_notes(old_site, new_site, findings, plan, file)
    should_write = new_text != old_text and not dry_run
    if should_write:
        _confirm_write(file, interactive=interactive, yes=yes)
        bom = old_bytes[: len(old_bytes) - len(old_text.encode())]
        write_if_unchanged(file, old_bytes, bom + new_text.encode())
    if as_json:
        rows = [_finding_as_json(finding, plan) for finding in findings]
        report: dict[str, Any] = {"written": should_write, "servers": rows}
        if server_list:
            report["list"] = _list_as_json(
                server_list, _map_list_nics(findings, plan, old_site), notes
            )
        click.echo(json.dumps(report, indent=2))
    elif should_write:
        click.echo("\n".join(_next_steps(file, old_site, new_site)))
    elif not dry_run:
        click.echo(f"\n{file} stays as it is.")


def _confirm_write(file: Path, *, interactive: bool, yes: bool) -> None:
    """Ask before writing site.yml; if the run is not interactive, require ``--yes``."""
    if interactive:
        click.confirm(f"\nWrite this to {file}?", default=True, abort=True)
    elif not yes:
        raise B2ctError(
            "the change must be confirmed, but b2ct does not run in a terminal",
            "add --yes to write it, or --dry-run",
        )


def _read_servers(
    source: Path, site: Site, columns: Mapping[str, str], sheet: str | None
) -> tuple[ServerList | None, Sequence[ServerRecord]]:
    """Return the server list (None if ``source`` is a USB key) and the server records."""
    from b2ct.discover import is_server_list, read_list, read_records

    if is_server_list(source):
        server_list = read_list(source, site, columns, sheet)
        return server_list, server_list.servers
    if columns or sheet is not None:
        raise B2ctError(f"{source} is not a list of servers", "leave out --column and --sheet")
    return None, read_records(source)


def _override_bmc_addresses(
    records: Sequence[ServerRecord], bmcs: Mapping[int, str]
) -> list[ServerRecord]:
    """Return the records with the BMC addresses that the admin gave with ``--board``."""
    server_numbers = [record.number for record in records]
    if unknown := [
        str(server_number) for server_number in bmcs if server_number not in server_numbers
    ]:
        raise B2ctError(
            f"--board: not among the servers: {', '.join(unknown)}",
            f"servers: {', '.join(map(str, server_numbers))}",
        )
    return [
        record.model_copy(update={"board": bmcs.get(record.number, record.board)})
        for record in records
    ]


def _print_fencing_notes(
    old_site: Site, new_site: Site, findings: Sequence[Finding], plan: NodePlan, file: Path
) -> list[Note]:
    """Print the fencing notes to stderr, so that JSON output stays valid, and return them."""
    from b2ct.discover.fencing import fencing_notes

    records_by_node = {_node_name(finding, plan): finding.record for finding in findings}
    notes = list(fencing_notes(old_site, new_site, records_by_node, str(file)))
    for note in notes:
        click.echo(note, err=True)
    return notes


def _map_list_nics(
    findings: Sequence[Finding], plan: NodePlan, site: Site
) -> Mapping[str, Sequence[str]]:
    """Map each NIC name in the server list to the site.yml NICs with the same MAC addresses.

    This covers the addresses that site.yml already has, and those that it is about to get for new
    servers (``plan.placements``) and replaced NICs (``finding.changed``).
    """
    mac_tables = [node.macs for node in site.nodes.values()]
    mac_tables += [placement.entries["macs"] for placement in plan.placements]
    for finding in findings:
        mac_tables.append({name: mac for name, (_, mac) in finding.changed.items() if mac})
    site_nic_by_mac = {mac: name for macs in mac_tables for name, mac in macs.items()}
    site_nics: dict[str, set[str]] = {}
    for finding in findings:
        for nic in finding.record.cards:
            if nic.mac in site_nic_by_mac:
                site_nics.setdefault(nic.name, set()).add(site_nic_by_mac[nic.mac])
    return {list_nic: sorted(names) for list_nic, names in site_nics.items()}


def _describe_columns(
    server_list: ServerList, site_nics: Mapping[str, Sequence[str]]
) -> Iterator[str]:
    """Yield lines that show how each column was interpreted, and what was ignored.

    ``site_nics`` maps each NIC name in the server list to its names in site.yml. A column with
    ``nic`` set holds that NIC's MAC addresses. A list with one row per NIC instead has a column of
    NIC names.
    """
    used_columns = []
    ignored_columns = []
    for column in server_list.columns:
        if column.use == "ignore":
            ignored_columns.append(column.label + (f" ({column.why})" if column.why else ""))
        elif column.nic and column.nic not in site_nics:
            ignored_columns.append(f"{column.label} (not used by site.yml)")
        elif column.nic:
            used_columns.append(
                (column.label, f"MAC address of {', '.join(site_nics[column.nic])}")
            )
        elif column.use == "card":
            nic_mappings = (
                name if [name] == site_names else f"{name} as {', '.join(site_names)}"
                for name, site_names in site_nics.items()
            )
            used_columns.append((column.label, f"card: {', '.join(nic_mappings)}"))
        else:
            used_columns.append((column.label, column.use.value))
    yield f"{server_list.name}:"
    yield table(("column", "taken for"), used_columns)
    if ignored_columns:
        yield f"  columns left out: {', '.join(ignored_columns)}"
    for skip_reason in dict.fromkeys(server_list.left_out.values()):
        line_numbers = [
            str(line) for line, reason in server_list.left_out.items() if reason == skip_reason
        ]
        yield f"  lines left out: {', '.join(line_numbers)} ({skip_reason})"


def _list_as_json(
    server_list: ServerList, site_nics: Mapping[str, Sequence[str]], notes: Sequence[Note]
) -> Mapping[str, Any]:
    """Return how the server list was interpreted: its columns, skipped lines and notes."""
    columns = [
        {
            "number": column.index + 1,
            "header": column.header,
            "taken_for": column.use.value,
            "cards": site_nics.get(column.nic, []),
            "reason": column.why,
        }
        for column in server_list.columns
    ]
    return {
        "columns": columns,
        "lines_left_out": [
            {"line": line, "reason": reason} for line, reason in server_list.left_out.items()
        ],
        "notes": [{"line": note.line, "message": note.message} for note in notes],
    }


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


def _prompt_choice(question: str, options: Sequence[str], default_index: int) -> int:
    """Print a numbered menu, and return the zero-based index of the option chosen."""
    click.echo(question)
    for position, option in enumerate(options, 1):
        click.echo(f"  {position}) {option}")
    answer: int = click.prompt(
        "Number", default=default_index + 1, type=click.IntRange(1, len(options))
    )
    return answer - 1


def _ask_if_same_node(record: ServerRecord, node: str) -> bool:
    """Ask whether a server with a node's serial number, but other NICs, is that node."""
    question = f"Server {record.number} has the serial number of {node}, but none of its NICs."
    options = (
        "it is a further server with the same number, as in a chassis with several",
        f"it is {node}, with new NICs",
    )
    return _prompt_choice(question, options, 0) == 1


def _accept_suggestion(_question: str, _options: Sequence[str], suggested: int) -> int:
    """Return the suggested option without prompting, for runs that are not interactive."""
    return suggested


def _validate_edited_site(text: str, file: Path) -> Site:
    """Return the site that the edited site.yml describes; fail if ``b2ct check`` would."""
    try:
        return check_text(text, file)
    except ProblemsError as error:
        error.message += (
            f" in what {file.name} would be, so it stays as it is; --dry-run shows these lines"
        )
        raise


def _table_row(finding: Finding, plan: NodePlan, old_site: Site) -> tuple[str, ...]:
    """Return a server's table row: number, model, serial, one NIC, and state in site.yml."""
    record = finding.record
    nic = next((nic for nic in record.cards if nic.link), record.cards[0])
    port = f" at {nic.switch} {nic.port}".rstrip() if nic.switch else ""
    return (
        str(record.number),
        record.model or "-",
        record.serial or "-",
        f"{nic.name} {nic.mac}{port}",
        "; ".join(_describe_known_node(finding))
        if finding.node
        else _describe_placement(record, plan, old_site),
    )


def _describe_known_node(finding: Finding) -> Iterator[str]:
    """Yield the node name of a known server, then a phrase for each changed MAC address."""
    yield f"known: {finding.node}"
    for nic, (old_mac, new_mac) in finding.changed.items():
        yield (
            f"{nic} was {old_mac}, is {new_mac}"
            if new_mac
            else f"{nic} {old_mac} is gone: correct site.yml"
        )


def _describe_placement(record: ServerRecord, plan: NodePlan, old_site: Site) -> str:
    """Return the table cell that says which node a newly discovered server will become.

    That is a new node, shown with its addresses, or a node in site.yml whose server is replaced or
    was not yet identified. ``placement.entries`` are the settings to write to site.yml.
    """
    placement = next(candidate for candidate in plan.placements if candidate.record is record)
    disk = placement.entries.get("disk", {})
    serials = [drive["serial"] for drive in disk.get("members", [disk]) if "serial" in drive]
    disk_details = f"; disk with serial: {', '.join(serials)}" if serials else ""
    disk_details += f"; erase: {placement.erase}" if placement.erase else ""
    if not placement.is_new:
        old_node = old_site.nodes[placement.node]
        history = "replaced" if old_node.macs or old_node.serial else "which had no MAC address"
        return f"{placement.node}, {history}{disk_details}"
    addresses: list[str] = []
    for value in placement.entries["addresses"].values():
        if isinstance(value, dict):
            addresses += value.values()
        else:
            addresses.append(value)
    roles = f" ({', '.join(placement.entries['roles'])})" if getattr(record, "roles", ()) else ""
    return f"new: {', '.join([placement.node, *addresses])}{roles}{disk_details}"


def _node_name(finding: Finding, plan: NodePlan) -> str:
    """Return the name of the node that a server already is, or that the plan assigns to it."""
    return finding.node or next(
        placement.node for placement in plan.placements if placement.record is finding.record
    )


def _finding_as_json(finding: Finding, plan: NodePlan) -> Mapping[str, Any]:
    """Return a server's record as JSON data, with its node and its state in site.yml.

    The state "changed" means a known node whose MAC addresses differ from those in site.yml.
    """
    record = finding.record
    if finding.changed:
        state = "changed"
    elif finding.node:
        state = "known"
    else:
        state = "new"
    return {
        **record.model_dump(mode="json", exclude={"node"}),
        "node": _node_name(finding, plan),
        "state": state,
        "changed": {nic: {"old": old, "new": new} for nic, (old, new) in finding.changed.items()},
    }


def _next_steps(file: Path, old_site: Site, new_site: Site) -> Iterator[str]:
    """Yield the closing lines: the secrets to add to vault.yml, and the next command."""
    yield f"\nwrote {file}"
    old_secrets = {(secret.name, key) for secret in needed_secrets(old_site) for key in secret.keys}
    for secret in needed_secrets(new_site):
        if new_keys := [key for key in secret.keys if (secret.name, key) not in old_secrets]:
            yield (
                f"  add to vault.yml: {secret.name}:"
                f" {{{', '.join(f'{key}: …' for key in new_keys)}}}"
            )
    yield f"  next: b2ct usb image {file.parent} --all -o {file.absolute().parent.name}.img"
