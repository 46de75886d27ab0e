"""Settle the columns of a server list whose header alone does not say what they hold."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import Final

from b2ct.discover import cells
from b2ct.discover.bmc import addresses_in
from b2ct.discover.headers import (
    ARTICLE_HEADER,
    DNS_HEADER,
    GATEWAY_WORDS,
    NETMASK_WORDS,
    VLAN_HEADER,
    Column,
    ColumnUse,
    NameResolver,
    header_key,
    is_bmc_name,
    is_management_name,
    qualifiers,
)
from b2ct.discover.sheet import Row, Sheet
from b2ct.errors import Problem, ProblemsError

#: Headers that only the exports of Dell OpenManage and Lenovo XClarity have. These programs reach
#: a server through its BMC, so their "IP Address" is usually the BMC's.
_CONSOLE_HEADER: Final = re.compile(
    r"(health|power|connection|managed)state|typemodel|racknameunit"
)
#: Words for the addresses that many servers share.
_SHARED_WORDS: Final = GATEWAY_WORDS | NETMASK_WORDS | {"dns", "nameserver", "ntp", "broadcast"}
_DESCRIPTIONS: Final = {
    ColumnUse.NODE: "the server's host name",
    ColumnUse.ROLE: "its role in the cloud",
    ColumnUse.MODEL: "the server's model",
    ColumnUse.ADDRESS: "the server's own address",
    ColumnUse.BMC: "the address of its BMC",
    ColumnUse.VLAN: "a VLAN that the switch sends tagged (a trunk port)",
    ColumnUse.MAC: "the MAC address of one of its NICs",
    ColumnUse.IGNORE: "something else, to leave out",
}


def settle_columns(
    columns: Sequence[Column], sheet: Sheet, header: Row, resolver: NameResolver
) -> list[Column]:
    """Return the columns with the uses that the other columns, or the admin's answers, give them.

    :raises ProblemsError: for each column with several meanings, if there is nobody to ask.
    """
    columns = [_with_vendor_use(column, columns) for column in columns]
    settled: list[Column] = []
    problems = []
    for column in columns:
        missing_uses = _missing_uses(column, [*columns, *settled], resolver)
        uses = (*missing_uses, *_possible_uses(column, columns, resolver))
        options = [_DESCRIPTIONS.get(use, use.value) for use in uses]
        if len(uses) == 1:
            settled.append(_with_use(column, uses[0]))
        elif resolver.choose:
            question = f"What does the column {column.label!r} hold, such as {column.values[0]}?"
            use = uses[resolver.choose(question, options, None)]
            settled.append(replace(_with_use(column, use), rank=-1))
        else:
            message = f"{column.label!r} can be {', or '.join(options)}"
            hint = f"give {' or '.join(map(column.option, uses))}"
            problems.append(Problem(sheet.name, header.line, message, hint))
    if problems:
        raise ProblemsError(problems)
    if resolver.site:
        return settled
    return list(_with_dns_columns(_with_network_columns(settled)))


def _with_dns_columns(columns: Sequence[Column]) -> Iterator[Column]:
    """Yield the columns, with those of the nodes' name servers marked.

    Name servers after another gateway than the nodes' belong to that network, such as the BMCs'.
    """
    own_addresses = [column.values for column in columns if column.use is ColumnUse.ADDRESS]
    is_other_network = False
    for column in columns:
        if qualifiers(column.header) & GATEWAY_WORDS and column.values:
            is_other_network = column.use is not ColumnUse.GATEWAY
        is_dns = (
            column.use is ColumnUse.IGNORE
            and column.rank >= 0
            and DNS_HEADER.fullmatch(header_key(column.header))
            and cells.any_parses(cells.read_addresses, column.values)
            and column.values not in own_addresses
            and not is_other_network
        )
        yield _with_use(column, ColumnUse.DNS) if is_dns else column


def _with_use(column: Column, use: ColumnUse) -> Column:
    if use is column.use:
        return column
    nic = "mac" if use is ColumnUse.MAC else ""
    return replace(column, use=use, nic=nic, why="", has_bmcs=use is ColumnUse.BMC)


def _is_console_export(columns: Sequence[Column]) -> bool:
    return any(_CONSOLE_HEADER.fullmatch(header_key(column.header)) for column in columns)


def _with_vendor_use(column: Column, columns: Sequence[Column]) -> Column:
    """Read OpenManage's "Identifier" as the service tag, and NetBox's "Type" as the model."""
    key = header_key(column.header)
    if column.rank < 0 or not column.values:
        return column
    if key == "type" and _is_console_export(columns):  # OpenManage calls each server "Compute"
        return replace(column, use=ColumnUse.IGNORE, why="the type of device")
    if column.use is not ColumnUse.IGNORE:
        return column
    if key == "identifier" and _is_console_export(columns):
        return replace(column, use=ColumnUse.SERIAL, why="", rank=2)
    if key == "type" and any(header_key(other.header) == "manufacturer" for other in columns):
        return replace(column, use=ColumnUse.MODEL, why="", rank=2)
    return column


def _missing_uses(
    column: Column, columns: Sequence[Column], resolver: NameResolver
) -> list[ColumnUse]:
    """Return which of the columns that a new site's list lacks an unknown one can be."""
    if resolver.site or column.use is not ColumnUse.IGNORE or column.rank < 0 or column.why:
        return []
    key = header_key(column.header)
    if _CONSOLE_HEADER.fullmatch(key):
        return []
    names = {value for value in column.values if _may_be_host_name(value)}
    has_groups = 1 < len(set(column.values)) < len(column.values)
    fits = {
        ColumnUse.NODE: bool(names) and len(names) == len(column.values),
        ColumnUse.ROLE: any(map(cells.is_roles, column.values)),
        ColumnUse.MODEL: ARTICLE_HEADER.fullmatch(key) and has_groups,
        ColumnUse.VLAN: VLAN_HEADER.fullmatch(key)
        and cells.any_parses(cells.read_vlan, column.values),
    }
    present_uses = {other.use for other in columns}
    if ColumnUse.HARDWARE in present_uses:
        present_uses.add(ColumnUse.MODEL)
    return [use for use, is_fit in fits.items() if is_fit and use not in present_uses]


def _may_be_host_name(cell: str) -> bool:
    is_valid = cells.any_parses(lambda value: cells.read_node(value, None), [cell])
    return is_valid and cell[0].isalpha() and not cells.is_mac(cell)


def _possible_uses(
    column: Column, columns: Sequence[Column], resolver: NameResolver
) -> tuple[ColumnUse, ...]:
    """Return all that a column can be; for most columns, that is only its present use."""
    if column.rank < 0 or not column.values:
        return (column.use,)
    if column.use is ColumnUse.IGNORE:
        return _possible_uses_of_unknown(column, columns, resolver)
    if column.use is ColumnUse.BMC and _may_hold_mainboards(column):
        return (ColumnUse.MODEL, ColumnUse.BMC, ColumnUse.IGNORE)
    is_management = is_management_name(column.header)
    if column.use is ColumnUse.BMC:
        has_two_meanings = is_management and resolver.may_be_of_nodes(column.values)
    else:
        is_from_console = _is_console_export(columns) and not qualifiers(column.header)
        has_two_meanings = column.use is ColumnUse.ADDRESS and (is_management or is_from_console)
    if not has_two_meanings:
        return (column.use,)
    if any(_names_other_bmcs(other, column) for other in columns):
        return (ColumnUse.ADDRESS,)
    return (ColumnUse.ADDRESS, ColumnUse.BMC)


def _may_hold_mainboards(column: Column) -> bool:
    """Return whether only the word "board" suggests BMCs, and no address or name in the column."""
    return qualifiers(column.header) - {"name"} == {"board"} and not any(
        is_bmc_name(value) or re.match(r"\S*(\.\w+\.|:)", value) for value in column.values
    )


def _possible_uses_of_unknown(
    column: Column, columns: Sequence[Column], resolver: NameResolver
) -> tuple[ColumnUse, ...]:
    """Return all that a column can be which would otherwise be left out."""
    if _may_hold_node_addresses(column, resolver):
        return (ColumnUse.ADDRESS, ColumnUse.BMC, ColumnUse.IGNORE)
    has_nics = any(other.use is ColumnUse.MAC for other in columns)
    if is_management_name(column.header) and not has_nics and any(map(cells.is_mac, column.values)):
        return (ColumnUse.MAC, ColumnUse.IGNORE)
    return (ColumnUse.IGNORE,)


def _may_hold_node_addresses(column: Column, resolver: NameResolver) -> bool:
    """Return whether a column has different addresses, which can be those of nodes."""
    is_one_for_all = len(column.values) > 1 and len(set(column.values)) == 1
    words = {word.rstrip("0123456789") for word in qualifiers(column.header)}
    return (
        not is_one_for_all
        and words.isdisjoint(_SHARED_WORDS)
        and not DNS_HEADER.fullmatch(header_key(column.header))
        and resolver.may_be_of_nodes(column.values)
    )


def _names_other_bmcs(other: Column, column: Column) -> bool:
    """Return whether ``other`` surely has each server's BMC, so that ``column`` cannot."""
    is_sure = other.use is ColumnUse.BMC and (
        other.rank < 0 or not is_management_name(other.header)
    )
    bmcs = set(addresses_in(" ".join(other.values)))
    addresses = addresses_in(" ".join(column.values))
    return is_sure and len(bmcs) >= len(column.values) and bmcs.isdisjoint(addresses)


def _with_network_columns(columns: list[Column]) -> list[Column]:
    """Return the columns, with the netmask and the gateway of the first column of addresses."""
    first = next((column for column in columns if column.use is ColumnUse.ADDRESS), None)
    if first is None:
        return columns
    found = {}
    for use, words, parse in (
        (ColumnUse.NETMASK, NETMASK_WORDS, cells.read_prefix_length),
        (ColumnUse.GATEWAY, GATEWAY_WORDS, cells.read_address),
    ):
        own_words = words | qualifiers(first.header)
        candidates = [
            column
            for column in columns
            if column.use is ColumnUse.IGNORE
            and column.rank >= 0
            and qualifiers(column.header) & words
            and qualifiers(column.header) <= own_words | {"default", "length"}
            and cells.any_parses(parse, column.values)
        ]
        # Of several such columns, the first one after the addresses belongs to them.
        if candidates:
            column = min(candidates, key=lambda column: column.index < first.index)
            found[column.index] = replace(column, use=use, why="")
    return [found.get(column.index, column) for column in columns]
