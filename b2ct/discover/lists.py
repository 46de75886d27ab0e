"""Read the servers of a list, which has a row for each server or one for each network card."""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from ipaddress import IPv4Address, IPv6Address
from pathlib import Path
from typing import Any, Final, TypeVar

from b2ct.discover import cells
from b2ct.discover.columns import Column, Names, Use, is_board, read_columns
from b2ct.discover.record import ListedServer
from b2ct.discover.sheet import Row, Sheet, read_sheet
from b2ct.errors import B2ctError, Problem, ProblemsError
from b2ct.model import Site

_T = TypeVar("_T")
_YES: Final = ("true", "yes", "1", "x")
#: NetBox's types of interfaces that are not cards, as values and as labels; and Linux's names.
_VIRTUAL_TYPE: Final = re.compile(r"virtual|bridge|lag|link aggregation.*", re.IGNORECASE)
_VIRTUAL_NAME: Final = re.compile(r"lo|(bond|team|br|vlan)[\d-].*|\w+\.\d+")
#: The kernel's and systemd's names of USB cards. A management board shows itself as one.
_USB_NAME: Final = re.compile(r"usb\d+|en(p\d+)?s\d+(f\d+)?(u\d+)+(c\d+)?(i\d+)?")
_SHARED_SERIAL: Final = ", or if servers share it, leave it out with --column 'HEADER=ignore'"
_SUM: Final = re.compile(r"(grand |sub)?(totale?s?|sum|summe|gesamt|count)\b", re.IGNORECASE)


@dataclass(frozen=True)
class ServerList:
    """The servers of a list, and how it was read. ``left_out`` has the reason for each line.

    ``boards`` are all cells that name a management board.
    """

    name: str
    servers: tuple[ListedServer, ...]
    columns: tuple[Column, ...]
    left_out: Mapping[int, str]
    boards: tuple[str, ...]


@dataclass
class _Server:
    line: int
    facts: dict[str, Any] = field(default_factory=dict)
    #: The MAC address of each card that the list has a place for; empty if it gives none.
    macs: dict[str, str] = field(default_factory=dict)
    addresses: list[IPv4Address | IPv6Address] = field(default_factory=list)


def read_list(
    source: Path, site: Site, chosen: Mapping[str, str], sheet: str | None = None
) -> ServerList:
    """Return the servers of a list, numbered from 1.

    :param chosen: the meaning of columns, by header or number; also the names of listed cards.
    :raises B2ctError: everything that is ambiguous or damaged, with its line.
    """
    names = Names(site, chosen)
    reader = _Reader(read_sheet(source, sheet), names)
    servers = reader.servers()
    if names.unused:
        raise B2ctError(
            f"--column: {source} has no column {names.unused[0]!r}",
            f"it has: {', '.join(column.label for column in reader.columns)}",
        )
    if reader.problems:
        raise ProblemsError(reader.problems)
    return ServerList(
        reader.sheet.name, servers, reader.columns, reader.left_out, (*reader.boards,)
    )


class _Reader:
    def __init__(self, sheet: Sheet, names: Names) -> None:
        self.sheet = sheet
        self.names = names
        self.header, self.columns, self.rows = read_columns(sheet, names)
        self.problems: list[Problem] = []
        above = (row.line for row in sheet.rows if row.line < self.header.line)
        self.left_out = dict.fromkeys(above, "above the header")
        of_boards = [one for one in self.columns if one.has_boards or one.use is Use.BOARD]
        self.boards = [row[column.index] for row in self.rows for column in of_boards]
        self._seen: dict[str, int] = {}

    def servers(self) -> tuple[ListedServer, ...]:
        """Return the servers; what is wrong with them is in ``problems``."""
        rows = [row for row in self.rows if self._is_data(row)]
        has_row_per_nic = bool(self._of(Use.CARD))
        found = self._by_card(rows) if has_row_per_nic else [self._whole(row) for row in rows]
        servers = []
        for number, server in enumerate(found, 1):
            cards = [{"name": card, "mac": mac} for card, mac in server.macs.items() if mac]
            if not cards:
                if not any(problem.line == server.line for problem in self.problems):
                    self._refuse(server.line, "no MAC address", "enter one, or remove this line")
                continue
            listed = ListedServer(
                **server.facts,
                number=number,
                cards=cards,
                file=self.sheet.name,
                line=server.line,
                addresses=tuple(dict.fromkeys(server.addresses)),
                empty_cards=tuple(card for card, mac in server.macs.items() if not mac),
            )
            self._once(server.line, "node", listed.node)
            self._once(server.line, "serial number", listed.usable_serial, _SHARED_SERIAL)
            for address in listed.addresses:
                self._once(server.line, "address", str(address))
            servers.append(listed)
        return tuple(servers)

    def _of(self, use: Use) -> list[Column]:
        return [column for column in self.columns if column.use is use]

    def _cell(self, row: Row, use: Use) -> str:
        cell = next((row[column.index] for column in self._of(use)), "")
        return "" if cells.is_empty(cell) else cell

    def _refuse(self, line: int, message: str, hint: str = "") -> None:
        self.problems.append(Problem(self.sheet.name, line, message, hint))

    def _once(self, line: int, what: str, value: str | None, hint: str = "") -> None:
        """Refuse a value that belongs to one server or card, and was there before."""
        key = f"{what} {value}"
        if value and key in self._seen:
            self._refuse(
                line, f"{key} is also in line {self._seen[key]}", f"correct one of them{hint}"
            )
        self._seen.setdefault(key, line)

    def _read(self, row: Row, column: Column, read: Callable[[str], _T]) -> _T | None:
        if cells.is_empty(row[column.index]):
            return None
        try:
            return read(row[column.index])
        except ValueError as error:
            optional = column.use in (Use.ROLE, Use.ADDRESS) or column.rank > 0
            hint = f"{column.option('ignore')} leaves the column out" if optional else ""
            self._refuse(row.line, f"{column.label}: {error}", hint)
            return None

    def _is_data(self, row: Row) -> bool:
        """Leave out comments, subtitles and sums; refuse a row whose cells may have moved."""
        filled = [cell for cell in row.cells if cell]
        used = [column for column in self.columns if column.use is not Use.IGNORE]
        # "#" starts a comment, except in "#1" and in spreadsheet errors such as "#N/A".
        if re.match(r"#(?!\d|[A-Z/0]+[!?]|N/A|NOT CALC|##)", row[0]):
            self.left_out[row.line] = "a comment"
        elif not any(map(cells.may_be_mac, filled)) and (
            all(cells.is_empty(row[column.index]) for column in used)
            or _SUM.match(filled[0])
            or not re.search(r"\w", "".join(filled))
            or (len(filled) == 1 and " " in filled[0])
        ):
            self.left_out[row.line] = "no server"
        # Where the last column is a card's, a cell that has moved is not a MAC address.
        elif (
            self.header.cells
            and any(row.cells[len(self.header.cells) :])
            and used[-1].use is not Use.MAC
        ):
            hint = "put a text that has the separator in quotes, or complete the header"
            self._refuse(row.line, "this line has more cells than the header", hint)
        return row.line not in self.left_out

    def _facts(self, row: Row, server: _Server) -> None:
        """Add what a row says of the server as a whole."""
        readers: dict[Use, tuple[str, Callable[[str], object]]] = {
            Use.NODE: ("node", lambda cell: cells.read_node(cell, self.names.site.site.domain)),
            Use.SERIAL: ("serial", cells.read_serial),
            Use.MODEL: ("model", str),
            Use.BOARD: ("board", str),
            Use.ROLE: ("roles", cells.read_roles),
        }
        for use, (key, read) in readers.items():
            for column in self._of(use):
                value = self._read(row, column, read)
                if value and server.facts.setdefault(key, value) != value:
                    message = f"{column.label}: an earlier line of this server has another value"
                    self._refuse(row.line, message, "correct one of them")

    def _addresses(self, row: Row) -> list[IPv4Address | IPv6Address]:
        read = (self._read(row, column, cells.read_addresses) for column in self._of(Use.ADDRESS))
        return [address for addresses in read for address in addresses or ()]

    def _mac(self, row: Row, column: Column) -> str:
        mac = self._read(row, column, cells.read_mac)
        self._once(row.line, "MAC address", mac)
        return mac or ""

    def _whole(self, row: Row) -> _Server:
        server = _Server(row.line, addresses=self._addresses(row))
        self._facts(row, server)
        server.macs = {column.card: self._mac(row, column) for column in self._of(Use.MAC)}
        return server

    def _by_card(self, rows: Sequence[Row]) -> list[_Server]:
        owner = Use.NODE if self._of(Use.NODE) else Use.SERIAL
        if not self._of(owner) or len(self._of(Use.MAC)) > 1:
            raise self.sheet.refusal(
                self.header.line,
                "a list with a row for each NIC needs a column with the name or serial number of"
                " the server, and one of MAC addresses",
                "add it, or name it with --column",
            )
        groups: dict[str, list[Row]] = {}
        key = ""
        for row in rows:
            if not self._cell(row, Use.CARD):
                self._refuse(row.line, "the NIC has no name", "enter it, or remove this line")
                continue
            # Merged cells are saved with their text in the first row only.
            key = self._cell(row, owner).lower() or key
            if key:
                groups.setdefault(key, []).append(row)
            else:
                self._refuse(row.line, "this NIC belongs to no server", f"enter its {owner}")
        found = []
        for group in groups.values():
            server = _Server(group[0].line)
            for row in group:
                self._facts(row, server)
                self._card(row, server, group)
            found.append(server)
        return found

    def _card(self, row: Row, server: _Server, group: Sequence[Row]) -> None:
        """Add the card of a row, unless it is the management board or a virtual interface."""
        text = self._cell(row, Use.CARD)
        chosen = self.names.chosen(text)
        card = self.names.card(chosen or text, f"line{row.line}")
        unknown = card.casefold() not in self.names.cards
        primary = [
            other
            for other in group
            if self._cell(other, Use.CARD) == text
            and self._cell(other, Use.PRIMARY).lower() in _YES
        ]
        managing = not chosen and self._cell(row, Use.MANAGEMENT_ONLY).lower() in _YES
        if chosen == Use.IGNORE:
            self.left_out[row.line] = "by --column"
        elif managing or (unknown and is_board(chosen or text)):
            self.left_out[row.line] = "MAC address of the BMC"
            if addresses := self._addresses(row):
                server.facts.setdefault("board", str(addresses[0]))
                self.boards += map(str, addresses)
        elif unknown and not chosen and _USB_NAME.fullmatch(text):
            self.left_out[row.line] = "MAC address of a USB NIC"
        elif primary and row not in primary:
            self.left_out[row.line] = "not the primary MAC address"
        else:
            server.addresses += self._addresses(row)
            if _VIRTUAL_TYPE.fullmatch(self._cell(row, Use.CARD_TYPE)) or (
                unknown and _VIRTUAL_NAME.fullmatch(text)
            ):
                self.left_out[row.line] = "MAC address of a virtual interface"
            elif card in server.macs:
                message = f"the server of line {server.line} has {text} twice"
                self._refuse(row.line, message, "correct the name of the NIC or of the server")
            else:
                server.macs[card] = self._mac(row, self._of(Use.MAC)[0])
