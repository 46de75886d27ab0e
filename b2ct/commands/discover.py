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
    from b2ct.discover import Finding, Plan, ServerList, ServerRecord

_SHARED = "Several servers have the serial number {}: no node gets or keeps it."


def _nodes(
    _ctx: click.Context, _param: click.Parameter, values: tuple[str, ...]
) -> Mapping[int, str]:
    """Read ``7=node3``: a server's number, and the name of the node that it shall be."""
    nodes = {}
    for value in values:
        number, _, name = value.partition("=")
        if not number.isdecimal() or not name:
            raise click.BadParameter(f"{value!r} is not valid; write number and name: 7=node3")
        nodes[int(number)] = name
    return nodes


def _boards(
    _ctx: click.Context, _param: click.Parameter, values: tuple[str, ...]
) -> Mapping[int, str]:
    """Read ``7=10.30.0.23``: a server's number, and its BMC."""
    from b2ct.discover.fencing import bmc_host

    boards = {}
    for value in values:
        number, _, address = value.partition("=")
        if not number.isdecimal() or not bmc_host(address):
            raise click.BadParameter(f"{value!r} is not valid; write number and BMC: 7=10.30.0.23")
        boards[int(number)] = bmc_host(address)
    return boards


def _columns(
    _ctx: click.Context, _param: click.Parameter, values: tuple[str, ...]
) -> Mapping[str, str]:
    """Read ``Service Tag=serial``: the header or number of a column, and what it is."""
    columns: dict[str, str] = {}
    for value in values:
        header, _, meaning = (part.strip() for part in value.rpartition("="))
        if not header or not meaning:
            raise click.BadParameter(f"{value!r} is not valid; write header and meaning: NIC1=eno1")
        if columns.setdefault(header, meaning) != meaning:
            raise click.BadParameter(f"{header!r} is given two meanings")
    return columns


def _disk(_ctx: click.Context, _param: click.Parameter, value: str | None) -> str | None:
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
    callback=_nodes,
    multiple=True,
    metavar="NUMBER=NAME",
    help="Assign a server to a node. Repeatable.",
)
@click.option(
    "--board",
    "bmcs",
    callback=_boards,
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
    callback=_disk,
    help="Type and size of the install disk, such as 'ssd 480GB'. Default: as on the copied node.",
)
@click.option(
    "--column",
    "columns",
    callback=_columns,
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
        Wishes,
        board_addresses,
        clashes,
        compare,
        edited_site,
        plan_nodes,
        shared_serials,
    )
    from b2ct.discover.listed import differences
    from b2ct.discover.write import replace_file
    from b2ct.load.site import check_document, parse_site, read_bytes
    from b2ct.load.text import decode

    file = site_file(site)
    raw = read_bytes(file)
    text = decode(raw, str(file))
    document = parse_site(text, str(file))
    before = check_document(document, file).site
    _check_like(like, before)
    listed, records = _read(source, before, columns, sheet)
    asks = not (yes or dry_run or as_json) and sys.stdin.isatty() and sys.stdout.isatty()
    is_node = _is_node if asks else lambda _record, _node: None
    compared = compare(
        before, _with_bmcs(records, bmcs), shared=shared_serials(text), names=nodes, is_node=is_node
    )
    findings = compared.findings
    _check_numbers(nodes, findings)
    recorded = listed.boards if listed else [record.board for record in records]
    boards = board_addresses(text, before, [*recorded, *bmcs.values()])
    plan = plan_nodes(
        before,
        document.data,
        compared,
        Wishes(nodes, like, disk, boards),
        _choose if asks else _suggested,
    )
    after = edited_site(text, before, plan, compared)
    notes = [
        note for finding in findings for note in differences(finding, _node(finding, plan), before)
    ] + list(clashes(before, boards, str(file)))
    if not as_json:
        if listed:
            click.echo("\n".join(_reading(listed, _cards(findings, plan, before))) + "\n")
        head = ("no.", "server", "serial number", "NIC", "in site.yml")
        click.echo(table(head, [_row(finding, plan, before) for finding in findings]))
        shared = sorted(compared.shared & {record.serial for record in records})
        for note in (*notes, *(_SHARED.format(serial) for serial in shared)):
            click.echo(note)
    if dry_run and not as_json:
        lines = text.splitlines(keepends=True), after.splitlines(keepends=True)
        click.echo("\n" + "".join(difflib.unified_diff(*lines, str(file), str(file))), nl=False)
    new = _checked(after, file)
    notes += _tell_of_fencing(before, new, findings, plan, file)
    writes = after != text and not dry_run
    if writes:
        _confirm(file, asks=asks, yes=yes)
        bom = raw[: len(raw) - len(text.encode())]
        replace_file(file, raw, bom + after.encode())
    if as_json:
        rows = [_as_json(finding, plan) for finding in findings]
        report: dict[str, Any] = {"written": writes, "servers": rows}
        if listed:
            report["list"] = _list_as_json(listed, _cards(findings, plan, before), notes)
        click.echo(json.dumps(report, indent=2))
    elif writes:
        click.echo("\n".join(_next_steps(file, before, new)))
    elif not dry_run:
        click.echo(f"\n{file} stays as it is.")


def _confirm(file: Path, *, asks: bool, yes: bool) -> None:
    if asks:
        click.confirm(f"\nWrite this to {file}?", default=True, abort=True)
    elif not yes:
        raise B2ctError(
            "the change must be confirmed, but b2ct does not run in a terminal",
            "add --yes to write it, or --dry-run",
        )


def _read(
    source: Path, site: Site, columns: Mapping[str, str], sheet: str | None
) -> tuple[ServerList | None, Sequence[ServerRecord]]:
    from b2ct.discover import is_list, read_list, read_records

    if is_list(source):
        listed = read_list(source, site, columns, sheet)
        return listed, listed.servers
    if columns or sheet is not None:
        raise B2ctError(f"{source} is not a list of servers", "leave out --column and --sheet")
    return None, read_records(source)


def _with_bmcs(records: Sequence[ServerRecord], bmcs: Mapping[int, str]) -> list[ServerRecord]:
    numbers = [record.number for record in records]
    if unknown := [str(number) for number in bmcs if number not in numbers]:
        raise B2ctError(
            f"--board: not among the servers: {', '.join(unknown)}",
            f"servers: {', '.join(map(str, numbers))}",
        )
    return [
        record.model_copy(update={"board": bmcs.get(record.number, record.board)})
        for record in records
    ]


def _tell_of_fencing(
    before: Site, after: Site, findings: Sequence[Finding], plan: Plan, file: Path
) -> list[Note]:
    """Print the notes on fencing to standard error, which --json leaves free, and return them."""
    from b2ct.discover.fencing import fencing_notes

    servers = {_node(finding, plan): finding.record for finding in findings}
    notes = list(fencing_notes(before, after, servers, str(file)))
    for note in notes:
        click.echo(note, err=True)
    return notes


def _cards(findings: Sequence[Finding], plan: Plan, site: Site) -> Mapping[str, Sequence[str]]:
    """Return which cards of site.yml have or get the MAC addresses of each card of a list."""
    written = [node.macs for node in site.nodes.values()]
    written += [one.entries["macs"] for one in plan.placements]
    for finding in findings:
        written.append({name: mac for name, (_, mac) in finding.changed.items() if mac})
    by_mac = {mac: name for macs in written for name, mac in macs.items()}
    cards: dict[str, set[str]] = {}
    for finding in findings:
        for card in finding.record.cards:
            if card.mac in by_mac:
                cards.setdefault(card.name, set()).add(by_mac[card.mac])
    return {list_nic: sorted(names) for list_nic, names in cards.items()}


def _reading(listed: ServerList, cards: Mapping[str, Sequence[str]]) -> Iterator[str]:
    """Say which column was taken for what, and what was left out."""
    taken = []
    left = []
    for column in listed.columns:
        if column.use == "ignore":
            left.append(column.label + (f" ({column.why})" if column.why else ""))
        elif column.card and column.card not in cards:
            left.append(f"{column.label} (not used by site.yml)")
        elif column.card:
            taken.append((column.label, f"MAC address of {', '.join(cards[column.card])}"))
        elif column.use == "card":
            pairs = (
                name if [name] == to else f"{name} as {', '.join(to)}" for name, to in cards.items()
            )
            taken.append((column.label, f"card: {', '.join(pairs)}"))
        else:
            taken.append((column.label, column.use.value))
    yield f"{listed.name}:"
    yield table(("column", "taken for"), taken)
    if left:
        yield f"  columns left out: {', '.join(left)}"
    for why in dict.fromkeys(listed.left_out.values()):
        lines = [str(line) for line, reason in listed.left_out.items() if reason == why]
        yield f"  lines left out: {', '.join(lines)} ({why})"


def _list_as_json(
    listed: ServerList, cards: Mapping[str, Sequence[str]], notes: Sequence[Note]
) -> Mapping[str, Any]:
    columns = [
        {
            "number": column.index + 1,
            "header": column.header,
            "taken_for": column.use.value,
            "cards": cards.get(column.card, []),
            "reason": column.why,
        }
        for column in listed.columns
    ]
    return {
        "columns": columns,
        "lines_left_out": [{"line": line, "reason": why} for line, why in listed.left_out.items()],
        "notes": [{"line": note.line, "message": note.message} for note in notes],
    }


def _check_like(like: str | None, site: Site) -> None:
    if like is not None and like not in site.nodes:
        raise B2ctError(f"--like: site.yml has no node {like}", f"it has: {', '.join(site.nodes)}")


def _check_numbers(nodes: Mapping[int, str], findings: Sequence[Finding]) -> None:
    new = {finding.record.number for finding in findings if finding.node is None}
    known = {finding.record.number: finding.node for finding in findings}
    strange = [
        str(number)
        for number, name in nodes.items()
        if number not in new and known.get(number) != name
    ]
    if strange:
        raise B2ctError(
            f"--node: not among the new servers: {', '.join(strange)}",
            f"new servers: {', '.join(map(str, sorted(new))) or 'none'}",
        )


def _choose(question: str, options: Sequence[str], suggested: int) -> int:
    click.echo(question)
    for number, option in enumerate(options, 1):
        click.echo(f"  {number}) {option}")
    chosen: int = click.prompt(
        "Number", default=suggested + 1, type=click.IntRange(1, len(options))
    )
    return chosen - 1


def _is_node(record: ServerRecord, node: str) -> bool:
    question = f"Server {record.number} has the serial number of {node}, but none of its NICs."
    options = (
        "it is a further server with the same number, as in a chassis with several",
        f"it is {node}, with new NICs",
    )
    return _choose(question, options, 0) == 1


def _suggested(_question: str, _options: Sequence[str], suggested: int) -> int:
    return suggested


def _checked(text: str, file: Path) -> Site:
    """Return the site of the new text; refuse what ``b2ct check`` would refuse."""
    try:
        return check_text(text, file)
    except ProblemsError as error:
        error.message += (
            f" in what {file.name} would be, so it stays as it is; --dry-run shows these lines"
        )
        raise


def _row(finding: Finding, plan: Plan, before: Site) -> tuple[str, ...]:
    record = finding.record
    card = next((card for card in record.cards if card.link), record.cards[0])
    port = f" at {card.switch} {card.port}".rstrip() if card.switch else ""
    return (
        str(record.number),
        record.model or "-",
        record.serial or "-",
        f"{card.name} {card.mac}{port}",
        "; ".join(_changes(finding)) if finding.node else _place(record, plan, before),
    )


def _changes(finding: Finding) -> Iterator[str]:
    yield f"known: {finding.node}"
    for card, (old, new) in finding.changed.items():
        yield f"{card} was {old}, is {new}" if new else f"{card} {old} is gone: correct site.yml"


def _place(record: ServerRecord, plan: Plan, before: Site) -> str:
    one = next(one for one in plan.placements if one.record is record)
    disk = one.entries.get("disk", {})
    serials = [drive["serial"] for drive in disk.get("members", [disk]) if "serial" in drive]
    terms = f"; disk with serial: {', '.join(serials)}" if serials else ""
    terms += f"; erase: {one.erase}" if one.erase else ""
    if not one.is_new:
        old = before.nodes[one.node]
        history = "replaced" if old.macs or old.serial else "which had no MAC address"
        return f"{one.node}, {history}{terms}"
    addresses: list[str] = []
    for value in one.entries["addresses"].values():
        if isinstance(value, dict):
            addresses += value.values()
        else:
            addresses.append(value)
    roles = f" ({', '.join(one.entries['roles'])})" if getattr(record, "roles", ()) else ""
    return f"new: {', '.join([one.node, *addresses])}{roles}{terms}"


def _node(finding: Finding, plan: Plan) -> str:
    return finding.node or next(one.node for one in plan.placements if one.record is finding.record)


def _as_json(finding: Finding, plan: Plan) -> Mapping[str, Any]:
    record = finding.record
    if finding.changed:
        state = "changed"
    elif finding.node:
        state = "known"
    else:
        state = "new"
    return {
        **record.model_dump(mode="json", exclude={"node"}),
        "node": _node(finding, plan),
        "state": state,
        "changed": {card: {"old": old, "new": new} for card, (old, new) in finding.changed.items()},
    }


def _next_steps(file: Path, before: Site, after: Site) -> Iterator[str]:
    yield f"\nwrote {file}"
    known = {(need.name, key) for need in needed_secrets(before) for key in need.keys}
    for need in needed_secrets(after):
        if keys := [key for key in need.keys if (need.name, key) not in known]:
            yield f"  add to vault.yml: {need.name}: {{{', '.join(f'{key}: …' for key in keys)}}}"
    yield f"  next: b2ct usb image {file.parent} --all -o {file.absolute().parent.name}.img"
