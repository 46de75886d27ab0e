"""Read the servers from a list that has either one row per server or one row per NIC."""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from functools import cached_property
from ipaddress import IPv4Address, IPv4Network, IPv6Address, IPv6Network
from pathlib import Path
from typing import Any, Final, TypeVar

from b2ct.discover import cells
from b2ct.discover.choices import Choose
from b2ct.discover.columns import read_columns
from b2ct.discover.headers import (
    ARTICLE_HEADER,
    Column,
    ColumnUse,
    NameResolver,
    header_key,
    is_bmc_name,
    is_management_name,
)
from b2ct.discover.record import ListedServer
from b2ct.discover.sheet import Row, Sheet, read_sheet
from b2ct.errors import B2ctError, Problem, ProblemsError
from b2ct.model import Role, Site

_T = TypeVar("_T")
_OPTIONAL_USES: Final = (ColumnUse.ROLE, ColumnUse.ADDRESS, ColumnUse.DNS)
_TRUE_VALUES: Final = ("true", "yes", "1", "x")
#: Virtual interfaces: NetBox's types, as values and as labels; and Linux's names.
_VIRTUAL_TYPE: Final = re.compile(r"virtual|bridge|lag|link aggregation.*", re.IGNORECASE)
_VIRTUAL_NAME: Final = re.compile(r"lo|(bond|team|br|vlan)[\d-].*|\w+\.\d+")
#: The kernel's and systemd's names for USB NICs. A BMC appears to its server as such a NIC.
_USB_NIC_NAME: Final = re.compile(r"usb\d+|en(p\d+)?s\d+(f\d+)?(u\d+)+(c\d+)?(i\d+)?")
_SHARED_SERIAL_HINT: Final = ", or if servers share it, leave it out with --column 'HEADER=ignore'"
_TOTALS_LABEL: Final = re.compile(
    r"(grand |sub)?(totale?s?|sum|summe|gesamt|count)\b(?![.-]\w)", re.IGNORECASE
)
_STATUS_HEADER: Final = re.compile(
    r"((life ?cycle|asset|device|server|host|install|operational)[ _]?)?(stat(us|e|o|ut)|zustand)",
    re.IGNORECASE,
)
_RETIRED_STATUS: Final = re.compile(
    r"(decommission(ing|ed)|retired|disposed|scrapped|sold|out of service"
    r"|dismesso|ausgemustert|hors service)(\W+\d.*)?|failed|broken|dead|defective|defekt",
    re.IGNORECASE,
)
#: An inventory's words for any server, beside roles such as "switch".
_NO_ROLE_WORDS: Final = ("server", "servers")
#: The answers for a role that b2ct does not know.
_ROLE_MEANINGS: Final = {
    "control (the front-end)": "control",
    "hypervisor (it runs VMs)": "hypervisor",
    "cache (Squid)": "cache",
    "all three": "all-in-one",
    "none: leave such servers out": "ignore",
}


@dataclass(frozen=True)
class ServerList:
    """The servers of a list, and how the list was interpreted.

    ``left_out`` maps the number of each skipped line to the reason. ``bmcs`` are all cells that
    name a BMC.
    """

    name: str
    servers: tuple[ListedServer, ...]
    columns: tuple[Column, ...]
    left_out: Mapping[int, str]
    bmcs: tuple[str, ...]


@dataclass
class _ServerDraft:
    """The data collected so far for one server, whose first line in the list is ``line``.

    ``facts`` are fields of its ``ListedServer``: node name, serial number, model, BMC and roles.
    """

    line: int
    facts: dict[str, Any] = field(default_factory=dict)
    #: The MAC address of each NIC that has a cell in the list; empty if that cell is empty.
    macs: dict[str, str] = field(default_factory=dict)
    addresses: list[IPv4Address | IPv6Address] = field(default_factory=list)
    subnets: list[IPv4Network | IPv6Network] = field(default_factory=list)
    name_servers: list[IPv4Address | IPv6Address] = field(default_factory=list)
    nic_labels: dict[str, str] = field(default_factory=dict)


def read_list(
    source: Path,
    site: Site | None,
    column_options: Mapping[str, str],
    sheet: str | None = None,
    choose: Choose | None = None,
) -> ServerList:
    """Return the servers of a list, numbered from 1.

    ``column_options`` gives the meaning of columns, by header or number; it can also rename listed
    NICs. ``site`` is None if the site is yet to be written. A column with several meanings is
    asked about with ``choose``, or else refused.

    :raises B2ctError: for every ambiguous or damaged entry, with its line.
    """
    resolver = NameResolver(site, column_options, choose)
    reader = _ListReader(read_sheet(source, sheet), resolver)
    servers = reader.servers()
    if resolver.unused_options:
        raise B2ctError(
            f"--column: {source} has no column {resolver.unused_options[0]!r}",
            f"it has: {', '.join(column.label for column in reader.columns)}",
        )
    if reader.problems:
        raise ProblemsError(reader.problems)
    return ServerList(reader.sheet.name, servers, reader.columns, reader.left_out, (*reader.bmcs,))


def _without_struck_cells(row: Row) -> Row:
    texts = ("" if index in row.struck else text for index, text in enumerate(row.cells))
    return Row(row.line, tuple(texts))


def _suggests_server(cell: str, column: Column) -> bool:
    """Return whether a cell makes its row a server; a delivery list also has cables and rails."""
    if column.use is ColumnUse.MODEL and ARTICLE_HEADER.fullmatch(header_key(column.header)):
        return column.values.count(cell) > 1
    return not cells.is_empty(cell)


class _ListReader:
    """Turns the rows of a sheet into servers, and collects the problems and skipped lines."""

    def __init__(self, sheet: Sheet, resolver: NameResolver) -> None:
        self.sheet = sheet
        self.resolver = resolver
        self.header, self.columns, self.rows = read_columns(sheet, resolver)
        self.problems: list[Problem] = []
        lines_above_header = (row.line for row in sheet.rows if row.line < self.header.line)
        self.left_out = dict.fromkeys(lines_above_header, "above the header")
        bmc_columns = [
            column for column in self.columns if column.has_bmcs or column.use is ColumnUse.BMC
        ]
        self.bmcs = [row[column.index] for row in self.rows for column in bmc_columns]
        self._first_line_of: dict[str, int] = {}
        self._meaning_of_role: dict[str, str] = {}

    def servers(self) -> tuple[ListedServer, ...]:
        """Return the servers, and add any errors in their data to ``problems``."""
        rows = [_without_struck_cells(row) for row in self.rows if self._is_data_row(row)]
        for cell in dict.fromkeys(self._cell(row, ColumnUse.ROLE).lower() for row in rows):
            if cell and not cells.is_roles(cell):
                self._settle_role(cell)
        has_row_per_nic = bool(self._columns_for(ColumnUse.NIC))
        drafts = (
            self._servers_from_nic_rows(rows)
            if has_row_per_nic
            else [self._server_from_row(row) for row in rows if self._is_wanted([row])]
        )
        servers = []
        for server_number, draft in enumerate(drafts, 1):
            nics = [{"name": nic, "mac": mac} for nic, mac in draft.macs.items() if mac]
            listed_server = ListedServer(
                **draft.facts,
                number=server_number,
                cards=nics,
                file=self.sheet.name,
                line=draft.line,
                addresses=tuple(dict.fromkeys(draft.addresses)),
                empty_cards=tuple(nic for nic, mac in draft.macs.items() if not mac),
                nic_labels=draft.nic_labels,
                subnets=tuple(dict.fromkeys(draft.subnets)),
                name_servers=tuple(draft.name_servers),
            )
            self._check_identity(listed_server)
            self._check_unique(draft.line, "node", listed_server.node)
            self._check_unique(
                draft.line, "serial number", listed_server.usable_serial, _SHARED_SERIAL_HINT
            )
            for address in listed_server.addresses:
                self._check_unique(draft.line, "address", str(address))
            servers.append(listed_server)
        if not servers and not self.problems:
            raise self.sheet.refusal(0, "every line is left out", "list at least one server")
        return tuple(servers)

    def _settle_role(self, cell: str) -> None:
        """Find out from ``--column``, or ask, what an unknown word for a role means."""
        meaning = self.resolver.assigned_meaning(cell)
        if meaning is None and cell not in _NO_ROLE_WORDS and self.resolver.choose:
            question = f"Which role has a server that the list calls {cell!r}?"
            answer = self.resolver.choose(question, list(_ROLE_MEANINGS), None)
            meaning = list(_ROLE_MEANINGS.values())[answer]
        if meaning:
            self._meaning_of_role[cell] = meaning

    def _read_roles(self, cell: str) -> tuple[Role, ...]:
        meaning = self._meaning_of_role.get(cell.lower(), cell)
        try:
            return () if meaning.lower() in _NO_ROLE_WORDS else cells.read_roles(meaning)
        except ValueError as error:
            options = f"--column '{cell}=hypervisor' gives it one, '{cell}=ignore' skips the server"
            raise ValueError(f"{error}; {options}") from None

    def _is_wanted(self, server_rows: Sequence[Row]) -> bool:
        """Return whether to keep a server; record it in ``left_out`` if it is not for the site."""
        for column in self.columns:
            statuses = [row[column.index] for row in server_rows]
            is_status = column.rank >= 0 and _STATUS_HEADER.fullmatch(column.header)
            if is_status and all(map(_RETIRED_STATUS.fullmatch, statuses)):
                self.left_out |= {row.line: f"status {statuses[0]}" for row in server_rows}
                return False
        for row in server_rows:
            role = self._cell(row, ColumnUse.ROLE)
            if self._meaning_of_role.get(role.lower()) == ColumnUse.IGNORE:
                self.left_out |= {own.line: f"role {role}" for own in server_rows}
                return False
        return True

    def _check_identity(self, server: ListedServer) -> None:
        """Record a problem if a server lacks the MAC address or serial number that others have."""
        id_columns = self._columns_for(ColumnUse.MAC) + self._columns_for(ColumnUse.SERIAL)
        if server.cards or server.usable_serial:
            return
        if any(problem.line == server.line for problem in self.problems):
            return
        if any(column.values for column in id_columns):
            message = "no MAC address, and no usable serial number"
            self._add_problem(server.line, message, "enter one, or remove this line")
        elif not server.node:
            self._add_problem(server.line, "no name", "enter one, or remove this line")

    def _columns_for(self, use: ColumnUse) -> list[Column]:
        return [column for column in self.columns if column.use is use]

    def _cell(self, row: Row, use: ColumnUse) -> str:
        """Return a row's cell in the first column with this use, or "" if it says "n/a" or such."""
        cell = next((row[column.index] for column in self._columns_for(use)), "")
        return "" if cells.is_empty(cell) else cell

    def _add_problem(self, line: int, message: str, hint: str = "") -> None:
        self.problems.append(Problem(self.sheet.name, line, message, hint))

    def _check_unique(self, line: int, label: str, value: str | None, hint: str = "") -> None:
        """Record a problem if a value that must be unique has appeared in an earlier line."""
        key = f"{label} {value}"
        if value and key in self._first_line_of:
            self._add_problem(
                line,
                f"{key} is also in line {self._first_line_of[key]}",
                f"correct one of them{hint}",
            )
        self._first_line_of.setdefault(key, line)

    def _parse_cell(self, row: Row, column: Column, parse: Callable[[str], _T]) -> _T | None:
        """Return a parsed cell, or None if it is empty or invalid.

        An invalid cell is recorded as a problem. If the column is optional, or was recognised only
        by a similar header (``rank`` above 0), the hint says how to ignore it.
        """
        if cells.is_empty(row[column.index]):
            return None
        try:
            return parse(row[column.index])
        except ValueError as error:
            is_optional = column.use in _OPTIONAL_USES or column.rank > 0
            hint = f"{column.option('ignore')} leaves the column out" if is_optional else ""
            self._add_problem(row.line, f"{column.label}: {error}", hint)
            return None

    @cached_property
    def _server_id_use(self) -> ColumnUse:
        return ColumnUse.NODE if self._columns_for(ColumnUse.NODE) else ColumnUse.SERIAL

    @cached_property
    def _lines_of_struck_names(self) -> set[int]:
        """The lines of each NIC and server whose name, or else serial number, is struck out."""
        id_indexes = {column.index for column in self._columns_for(self._server_id_use)}
        nic_indexes = {column.index for column in self._columns_for(ColumnUse.NIC)}
        lines = set()
        is_server_struck = False
        for row in self.rows:
            continues_server = nic_indexes and not self._cell(row, self._server_id_use)
            if not continues_server:
                is_server_struck = bool(id_indexes & row.struck)
            if is_server_struck or nic_indexes & row.struck:
                lines.add(row.line)
        return lines

    def _is_data_row(self, row: Row) -> bool:
        """Return whether a row describes a server or NIC, and is no comment, subtitle or total.

        A skipped row is recorded in ``left_out``. A row with more cells than the header is recorded
        as a problem, because its cells may have shifted.
        """
        filled_cells = [cell for cell in row.cells if cell]
        used_columns = [column for column in self.columns if column.use is not ColumnUse.IGNORE]
        if row.line in self._lines_of_struck_names or 2 * len(row.struck) > len(filled_cells):
            self.left_out[row.line] = "struck out"
        # "#" starts a comment, except in "#1" and in spreadsheet errors such as "#N/A".
        elif re.match(r"#(?!\d|[A-Z/0]+[!?]|N/A|NOT CALC|##)", row[0]):
            self.left_out[row.line] = "a comment"
        elif not any(map(cells.may_be_mac, filled_cells)) and (
            not any(_suggests_server(row[column.index], column) for column in used_columns)
            or _TOTALS_LABEL.match(filled_cells[0])
            or not re.search(r"\w", "".join(filled_cells))
            or (len(filled_cells) == 1 and " " in filled_cells[0])
        ):
            self.left_out[row.line] = "no server"
        # If the last used column has MAC addresses, a shifted cell fails there as an invalid MAC.
        elif (
            self.header.cells
            and any(row.cells[len(self.header.cells) :])
            and used_columns[-1].use is not ColumnUse.MAC
        ):
            hint = "put a text that has the separator in quotes, or complete the header"
            self._add_problem(row.line, "this line has more cells than the header", hint)
        return row.line not in self.left_out

    def _add_server_facts(self, row: Row, server: _ServerDraft) -> None:
        """Add a row's node name, serial number, model, BMC and roles to the server.

        A value that contradicts an earlier row of the same server is recorded as a problem.
        """
        parsers: dict[ColumnUse, tuple[str, Callable[[str], object]]] = {
            ColumnUse.NODE: (
                "node",
                lambda cell: cells.read_node(cell, self.resolver.domain),
            ),
            ColumnUse.SERIAL: ("serial", cells.read_serial),
            ColumnUse.MODEL: ("model", str),
            ColumnUse.HARDWARE: ("hardware", cells.read_text),
            ColumnUse.GATEWAY: ("gateway", cells.read_address),
            ColumnUse.VLAN: ("vlan", cells.read_vlan),
            ColumnUse.BMC: ("board", str),
            ColumnUse.ROLE: ("roles", self._read_roles),
        }
        for use, (key, parse) in parsers.items():
            for column in self._columns_for(use):
                value = self._parse_cell(row, column, parse)
                if value and server.facts.setdefault(key, value) != value:
                    message = f"{column.label}: an earlier line of this server has another value"
                    self._add_problem(row.line, message, "correct one of them")
        for column in self._columns_for(ColumnUse.DNS):
            addresses = self._parse_cell(row, column, cells.read_addresses) or ()
            server.name_servers += (
                address
                for address in addresses
                if not (address.is_unspecified or address.is_loopback)
            )
        if domain := cells.read_domain(self._cell(row, ColumnUse.NODE)):
            server.facts["domain"] = domain

    def _add_addresses(self, row: Row, server: _ServerDraft) -> None:
        """Add a row's addresses to the server, and their subnets as far as the row gives them."""
        addresses = self._row_addresses(row)
        server.addresses += addresses
        for column in self._columns_for(ColumnUse.ADDRESS):
            if cells.is_addresses(row[column.index]):
                server.subnets += cells.read_subnets(row[column.index])
        ipv4 = next((address for address in addresses if address.version == 4), None)
        for column in self._columns_for(ColumnUse.NETMASK):
            prefix_length = self._parse_cell(row, column, cells.read_prefix_length)
            if ipv4 and prefix_length:
                server.subnets.append(IPv4Network((ipv4, prefix_length), strict=False))

    def _row_addresses(self, row: Row) -> list[IPv4Address | IPv6Address]:
        parsed_cells = (
            self._parse_cell(row, column, cells.read_addresses)
            for column in self._columns_for(ColumnUse.ADDRESS)
        )
        return [address for addresses in parsed_cells for address in addresses or ()]

    def _parse_mac(self, row: Row, column: Column) -> str:
        """Return the MAC address in a cell, or empty; record a problem if it is a duplicate."""

        def read_own_mac(cell: str) -> str:
            macs = (
                [cell] if column.mac_index is None else cells.split_macs(cell)[column.mac_index :]
            )
            return cells.read_mac(macs[0]) if macs else ""

        mac = self._parse_cell(row, column, read_own_mac)
        self._check_unique(row.line, "MAC address", mac)
        return mac or ""

    def _server_from_row(self, row: Row) -> _ServerDraft:
        """Return the server that a row describes, in a list with one row per server."""
        server = _ServerDraft(row.line)
        self._add_addresses(row, server)
        self._add_server_facts(row, server)
        for column in self._columns_for(ColumnUse.MAC):
            server.macs[column.nic] = self._parse_mac(row, column)
            server.nic_labels[column.nic] = column.label
        return server

    def _servers_from_nic_rows(self, rows: Sequence[Row]) -> list[_ServerDraft]:
        """Group the rows of a list with one row per NIC into servers, by name or serial."""
        server_id_use = self._server_id_use
        if not self._columns_for(server_id_use) or len(self._columns_for(ColumnUse.MAC)) != 1:
            raise self.sheet.refusal(
                self.header.line,
                "a list with a row for each NIC needs a column with the name or serial number of"
                " the server, and one of MAC addresses",
                "add it, or name it with --column",
            )
        rows_by_server: dict[str, list[Row]] = {}
        server_id = ""
        for row in rows:
            if not self._cell(row, ColumnUse.NIC):
                self._add_problem(row.line, "the NIC has no name", "enter it, or remove this line")
                continue
            # Merged cells are saved with their text in the first row only.
            server_id = self._cell(row, server_id_use).lower() or server_id
            if server_id:
                rows_by_server.setdefault(server_id, []).append(row)
            else:
                self._add_problem(
                    row.line, "this NIC belongs to no server", f"enter its {server_id_use}"
                )
        servers = []
        for server_rows in filter(self._is_wanted, rows_by_server.values()):
            server = _ServerDraft(server_rows[0].line)
            for row in server_rows:
                self._add_server_facts(row, server)
                self._add_nic(row, server, server_rows)
            servers.append(server)
        return servers

    def _add_nic(self, row: Row, server: _ServerDraft, server_rows: Sequence[Row]) -> None:
        """Add a row's NIC and addresses to the server, in a list with one row per NIC.

        The MAC address is skipped, with the reason in ``left_out``, if it belongs to the BMC, a USB
        NIC or a virtual interface, or is not the NIC's primary one. The address in a BMC's row
        becomes the server's BMC address, and those of a virtual interface still count as the
        server's.
        """
        listed_name = self._cell(row, ColumnUse.NIC)
        meaning = self.resolver.assigned_meaning(listed_name)
        nic = self.resolver.nic_name(meaning or listed_name, f"line{row.line}")
        is_unknown_nic = nic.casefold() not in self.resolver.site_nics
        primary_rows = [
            other_row
            for other_row in server_rows
            if self._cell(other_row, ColumnUse.NIC) == listed_name
            and self._cell(other_row, ColumnUse.PRIMARY).lower() in _TRUE_VALUES
        ]
        is_management_only = (
            not meaning and self._cell(row, ColumnUse.MANAGEMENT_ONLY).lower() in _TRUE_VALUES
        )
        if meaning == ColumnUse.IGNORE:
            self.left_out[row.line] = "by --column"
        elif (
            is_unknown_nic
            and not (meaning or is_management_only)
            and is_management_name(listed_name)
            and self.resolver.may_be_of_nodes(map(str, self._row_addresses(row)))
        ):
            self._add_problem(
                row.line,
                f"{listed_name!r} can be a NIC of the server, or its BMC",
                f"give --column '{listed_name}=eno1' or --column '{listed_name}=board'",
            )
        elif is_management_only or (is_unknown_nic and is_bmc_name(meaning or listed_name)):
            self.left_out[row.line] = "MAC address of the BMC"
            if addresses := self._row_addresses(row):
                server.facts.setdefault("board", str(addresses[0]))
                self.bmcs += map(str, addresses)
        elif is_unknown_nic and not meaning and _USB_NIC_NAME.fullmatch(listed_name):
            self.left_out[row.line] = "MAC address of a USB NIC"
        elif primary_rows and row not in primary_rows:
            self.left_out[row.line] = "not the primary MAC address"
        else:
            had_address = bool(server.addresses)
            self._add_addresses(row, server)
            if _VIRTUAL_TYPE.fullmatch(self._cell(row, ColumnUse.NIC_TYPE)) or (
                is_unknown_nic and _VIRTUAL_NAME.fullmatch(listed_name)
            ):
                self.left_out[row.line] = "MAC address of a virtual interface"
            elif nic in server.macs:
                message = f"the server of line {server.line} has {listed_name} twice"
                self._add_problem(row.line, message, "correct the name of the NIC or of the server")
            else:
                server.macs[nic] = self._parse_mac(row, self._columns_for(ColumnUse.MAC)[0])
                server.nic_labels[nic] = listed_name
                if server.addresses and not had_address:
                    server.facts["address_nic"] = nic
