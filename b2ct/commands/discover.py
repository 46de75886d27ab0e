"""`b2ct discover`: add servers to site.yml without typing their MAC addresses."""

from __future__ import annotations

import contextlib
import difflib
import json
import os
import sys
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click

from b2ct.commands import _complete
from b2ct.commands._options import site_argument
from b2ct.console import table
from b2ct.errors import B2ctError, ProblemsError
from b2ct.inventory import needed_secrets
from b2ct.load import check_text, site_file
from b2ct.model import Site
from b2ct.new.disk import check_disk
from iso_builder.atomic import atomic_output

if TYPE_CHECKING:
    from b2ct.discover import Finding, Plan, ServerRecord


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
    help="Name the node that a server becomes; may be given several times.",
)
@click.option(
    "--like",
    metavar="NODE",
    shell_complete=_complete.nodes,
    help="Add every new server as a node like this one: same roles, hardware and networks.",
)
@click.option(
    "--disk",
    metavar="TEXT",
    callback=_disk,
    help="Disk to install on, if not that of the copied node: type and size, such as 'ssd 480GB'.",
)
@click.option("--yes", is_flag=True, help="Ask nothing, and use the suggested values.")
@click.option("--dry-run", is_flag=True, help="Show what would change in site.yml.")
@click.option("--json", "as_json", is_flag=True, help="Report as JSON.")
def command(
    source: Path,
    site: Path,
    *,
    nodes: Mapping[int, str],
    like: str | None,
    disk: str | None,
    yes: bool,
    dry_run: bool,
    as_json: bool,
) -> None:
    """Add the servers that an install key has noted to site.yml.

    A server that site.yml does not know and that boots an install key is noted on it, with a
    number, before the installer asks anything. KEY is that stick, its image, or the folder where
    it is mounted. LIST is a file .csv with a line for each server and a column of MAC addresses
    for each network card, such as eno1.

    Nodes in site.yml without MAC addresses and serial number get those of the first servers. For
    further servers nodes are added: names and addresses continue those of the existing nodes,
    and equal servers share a description of their hardware. b2ct asks only where there is a
    choice. Comments and order of site.yml are kept, and it is changed only if it passes b2ct
    check afterwards.

    \b
    Example:
      b2ct discover /dev/disk/by-id/usb-SanDisk_Ultra_4C53-0:0 torino
      b2ct discover /media/ada/B2CT-TORINO torino --node 1=control2 --yes
      b2ct discover servers.csv torino --like node1 --dry-run
    """
    from b2ct.discover import Wishes, compare, edited_site, plan_nodes, read_records
    from b2ct.load.document import parse
    from b2ct.load.site import check_document, read_bytes
    from b2ct.load.text import decode

    file = site_file(site)
    raw = read_bytes(file)
    text = decode(raw, str(file))
    document = parse(text, str(file))
    before = check_document(document, file).site
    if like is not None and like not in before.nodes:
        raise B2ctError(
            f"--like: site.yml has no node {like}", f"it has: {', '.join(before.nodes)}"
        )
    findings = compare(before, read_records(source))
    _check_numbers(nodes, findings)
    asks = not (yes or dry_run or as_json) and sys.stdin.isatty() and sys.stdout.isatty()
    plan = plan_nodes(
        before,
        document.data,
        [finding.record for finding in findings if finding.node is None],
        Wishes(nodes, like, disk),
        _choose if asks else _suggested,
    )
    after = edited_site(text, plan, findings)
    if not as_json:
        head = ("no.", "server", "serial number", "network card", "in site.yml")
        click.echo(table(head, [_row(finding, plan, before) for finding in findings]))
    if dry_run and not as_json:
        lines = text.splitlines(keepends=True), after.splitlines(keepends=True)
        click.echo("\n" + "".join(difflib.unified_diff(*lines, str(file), str(file))), nl=False)
    new = _checked(after, file)
    writes = after != text and not dry_run
    if writes and asks:
        click.confirm(f"\nWrite this to {file}?", default=True, abort=True)
    elif writes and not yes:
        raise B2ctError(
            "the change must be confirmed, but b2ct does not run in a terminal",
            "add --yes to write it, or --dry-run",
        )
    if writes:
        _replace(file, raw, raw[: len(raw) - len(text.encode())] + after.encode())
    if as_json:
        rows = [_as_json(finding, plan) for finding in findings]
        click.echo(json.dumps({"written": writes, "servers": rows}, indent=2))
    elif writes:
        click.echo("\n".join(_next_steps(file, before, new)))
    elif not dry_run:
        click.echo(f"\n{file} stays as it is.")


def _replace(file: Path, before: bytes, after: bytes) -> None:
    """Write the site file, unless somebody has changed it; its owner and mode stay."""
    held = file.stat()
    with atomic_output(file, mode=held.st_mode & 0o777) as part:
        part.write_bytes(after)
        # Reading a key needs sudo. Others can keep only a group that they are in.
        with contextlib.suppress(PermissionError):
            os.chown(part, held.st_uid if os.geteuid() == 0 else -1, held.st_gid)
        if file.read_bytes() != before:
            raise B2ctError(
                f"{file} has changed since b2ct read it, so nothing was written",
                "run the command again",
            )


def _check_numbers(nodes: Mapping[int, str], findings: Sequence[Finding]) -> None:
    new = {finding.record.number for finding in findings if finding.node is None}
    if strange := [str(number) for number in nodes if number not in new]:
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
    erase = f"; erase: {one.erase}" if one.erase else ""
    if not one.is_new:
        old = before.nodes[one.node]
        history = "replaced" if old.macs or old.serial else "which had no MAC address"
        return f"{one.node}, {history}{erase}"
    addresses = ", ".join(str(value) for value in one.entries["addresses"].values())
    return f"new: {one.node}, {addresses}{erase}"


def _as_json(finding: Finding, plan: Plan) -> Mapping[str, Any]:
    places = {one.record.number: one.node for one in plan.placements}
    record = finding.record
    return {
        **record.model_dump(mode="json", exclude={"node"}),
        "node": finding.node or places[record.number],
        "state": "changed" if finding.changed else "known" if finding.node else "new",
        "changed": {card: {"old": old, "new": new} for card, (old, new) in finding.changed.items()},
    }


def _next_steps(file: Path, before: Site, after: Site) -> Iterator[str]:
    yield f"\nwrote {file}"
    known = {(need.name, key) for need in needed_secrets(before) for key in need.keys}
    for need in needed_secrets(after):
        if keys := [key for key in need.keys if (need.name, key) not in known]:
            yield f"  add to vault.yml: {need.name}: {{{', '.join(f'{key}: …' for key in keys)}}}"
    yield f"  next: b2ct usb image {file.parent} --all -o {file.parent.name}.img"
