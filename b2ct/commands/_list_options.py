"""The options for reading a server list, which `b2ct new` and `b2ct discover` share."""

from __future__ import annotations

from collections.abc import Mapping

import click

from b2ct.commands._options import Command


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


def list_options(command: Command) -> Command:
    """Add ``--column`` and ``--sheet``; the function gets ``columns`` and ``sheet``."""
    column_option = click.option(
        "--column",
        "columns",
        callback=_parse_column_option,
        multiple=True,
        metavar="HEADER=MEANING",
        help="Map a list column, by header or number, to node, serial, model, hardware, address,"
        " netmask, gateway, dns, vlan, role, board (BMC), card (NIC), mac, ignore, or a NIC name."
        " Also maps your word for a role to a role or ignore. Repeatable.",
    )
    sheet_option = click.option(
        "--sheet", metavar="NAME", help="Worksheet to read, if several list servers."
    )
    return column_option(sheet_option(command))
