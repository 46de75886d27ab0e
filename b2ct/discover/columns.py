"""Find the header of a list of servers, and decide what each column is."""

from __future__ import annotations

import re
import unicodedata
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from enum import StrEnum
from typing import Final

from b2ct.discover import cells
from b2ct.discover.sheet import Row, Sheet
from b2ct.errors import B2ctError
from b2ct.model import Site


class Use(StrEnum):
    """What a column is taken for. The last four are those of a list with a row for each card."""

    NODE = "node"
    SERIAL = "serial"
    MODEL = "model"
    ADDRESS = "address"
    ROLE = "role"
    BOARD = "board"
    MAC = "mac"
    IGNORE = "ignore"
    CARD = "card"
    CARD_TYPE = "card-type"
    MANAGEMENT_ONLY = "management-only"
    PRIMARY = "primary"


@dataclass(frozen=True)
class Column:
    """A column, counted from 0. ``card`` is whose MAC addresses it has; ``why`` it is left out."""

    index: int
    header: str
    use: Use = Use.IGNORE
    card: str = ""
    why: str = ""
    #: Of several columns for one use, that with the lowest rank is taken.
    rank: int = 0
    #: It names management boards, even if another such column is taken.
    has_boards: bool = False

    @property
    def label(self) -> str:
        """How messages name it."""
        return self.header or f"column {self.index + 1}"

    def option(self, meaning: str) -> str:
        """Return the option that gives it a meaning."""
        return f"--column '{self.header or self.index + 1}={meaning}'"


#: Headers as :func:`_key` writes them: the usual ones, and those that count if there is no other.
#: NetBox's are those of DeviceTable, InterfaceTable and MACAddressTable in dcim/tables/devices.py,
#: and of its import forms.
_HEADERS: Final = {
    Use.NODE: (
        r"(host|node|server|device|machine|computer|system)?name|host|device"
        r"|nome(host)?|nodo|nom",  # codespell:ignore nome
        r"server|machine|system|computer|fqdn|dnsname|parent|nodes|hosts",
    ),
    Use.SERIAL: (
        r"(system|server|chassis)?serial(number|num|no|nr)?|sn|(service|svc)tag|seriale"
        r"|serien(nummer|nr)|numero(di|de)?serie",  # codespell:ignore serie
        r"(?!)",
    ),
    Use.MODEL: (r"(system|server|device)?model(name|lo|l|e|o)?", r"product(name)?|devicetype"),
    Use.ROLE: (r"(device|node|server)?roles?|ruolo|rolle", r"function|purpose"),
}
#: These count only in a list with a row for each card.
_OF_CARDS: Final = {
    Use.CARD: r"(network)?(interface|card|nic|adapter|port|if|iface)(name)?|name",
    Use.CARD_TYPE: r"type",
    Use.MANAGEMENT_ONLY: r"(management|mgmt)only",
    Use.PRIMARY: r"(is)?primary",
}
_BOARD: Final = re.compile(
    r"(bmc|i?drac|ilo|ilom|ipmi|xcc|imm|irmc|cimc|oob|redfish|management|mgmt|board)"
    r"\d*(mac|ip)?(address)?"
)
_MAC_WORDS: Final = re.compile(
    r"(?<![a-z])(mac(add?resse?)?|hwaddr|add?ress(es?)?|addr|indirizzo)(?![a-z])",
    re.IGNORECASE,
)
_IP_WORDS: Final = re.compile(r"ip(v?[46])?(addr|address)?|add?ress(es?)?|addr|indirizzo")
#: A column of MAC addresses that names no card.
_ANY_CARD: Final = re.compile(
    r"|mac|primary|hardware|hw|physical|ethernet|nic|lan|pxe|boot|host|node|server"
)
#: The ports of the main board as vendors count them, from 1.
_PORT: Final = re.compile(r"(?:nic|lan|lom|port|mac)(\d+)")
_KERNEL_NAME: Final = re.compile(r"(eth|em|ib)\d+|en[ops]\d\w*|p\d+p\d+")


def _words(text: str) -> list[str]:
    plain = re.sub("[\u0300-\u036f]", "", unicodedata.normalize("NFKD", text))
    return re.findall(r"[^\W_]+", plain.casefold())


def _key(text: str) -> str:
    return "".join(_words(text))


def is_board(name: str) -> bool:
    """Return whether a header or the name of a port means the management board."""
    return any(_BOARD.fullmatch(word) for word in _words(name.lower().replace("on-board", "")))


def port_number(card: str) -> int | None:
    """Return 2 for a card such as ``NIC2``; None for other names."""
    found = _PORT.fullmatch(_key(card))
    return int(found[1]) if found else None


def names_no_card(card: str) -> bool:
    """Return whether a name is what people call the only card of a server."""
    return bool(_ANY_CARD.fullmatch(_key(card))) or port_number(card) == 1 or card == "eth0"


class Names:
    """The names that a site and the option ``--column`` give to what a list has."""

    def __init__(self, site: Site, chosen: Mapping[str, str]) -> None:
        self.site = site
        nics = [card for node in site.resolved.values() for card in (*node.nics, *node.used_cards)]
        self.cards = {card.casefold(): card for card in nics}
        self._chosen = chosen
        #: What the option names, and the list has not shown so far.
        self.unused = list(chosen)
        for text, meaning in chosen.items():
            if meaning not in list(Use) and meaning.casefold() not in self.cards:
                raise B2ctError(
                    f"--column {text}={meaning}: {meaning!r} is neither a meaning nor a NIC"
                    " of site.yml",
                    f"after the = write one of: {', '.join([*Use, *self.cards.values()])}",
                )

    def chosen(self, *texts: str) -> str | None:
        """Return the meaning that the option gives to the first of these texts that it names."""
        found: list[str] = []
        for text in texts:
            found += [key for key in self._chosen if key.casefold() == text.casefold()]
        self.unused = [one for one in self.unused if one not in found]
        return self._chosen[found[0]] if found else None

    def is_chosen(self, text: str) -> bool:
        """Return whether the option names a text."""
        return text.casefold() in map(str.casefold, self._chosen)

    def card(self, text: str, fallback: str) -> str:
        """Return the name of the card that a text such as ``ENO1 MAC address`` means."""
        rest = re.sub(r"^[\W_]+|[\W_]+$", "", _MAC_WORDS.sub("", text))
        if known := self.cards.get(text.casefold()) or self.cards.get(rest.casefold()):
            return known
        if dell := re.fullmatch(r"NIC\.Embedded\.(\d)-1-1", rest, re.IGNORECASE):
            return f"NIC{dell[1]}"
        if rest.isdecimal() and rest != text:
            rest = f"MAC{rest}"
        name = rest.replace(" ", "") or (text if text.casefold() == "mac" else "mac")
        return name if re.fullmatch(r"[A-Za-z][\w.-]{0,14}", name, re.ASCII) else fallback

    def is_card(self, text: str) -> bool:
        """Return whether a text names a network card."""
        name = self.card(text, "?").casefold()
        return bool(name in self.cards or _KERNEL_NAME.fullmatch(name) or port_number(name))

    def is_about_macs(self, header: str) -> bool:
        """Return whether a header announces MAC addresses."""
        general = _key(header) and _ANY_CARD.fullmatch(_key(header))
        return bool(general or re.search(r"mac(?!h)|hwaddr", _key(header)) or self.is_card(header))


def read_columns(sheet: Sheet, names: Names) -> tuple[Row, tuple[Column, ...], tuple[Row, ...]]:
    """Return the header, the columns, and the rows below the header.

    :raises ProblemsError: there is no header, or it can be read in several ways.
    """
    header, rows = _header(sheet, names)
    if not rows:
        raise sheet.refusal(
            header.line, "there is no server below this header", "add a line for each"
        )
    width = max(len(row.cells) for row in (header, *rows))
    values = []
    for index in range(width):
        values.append([row[index] for row in rows if not cells.is_empty(row[index])])
    columns = [
        _column(Column(index, header[index]), values[index], names)
        for index in range(width)
        if header[index] or values[index]
    ]
    if not header.cells:  # only the option says what they are
        columns = [one if one.rank < 0 else Column(one.index, "") for one in columns]
    if not any(column.use is Use.MAC and values[column.index] for column in columns):
        raise sheet.refusal(
            header.line,
            "no column has MAC addresses of NICs",
            "name each column of MAC addresses after its NIC, such as eno1",
        )
    columns = _by_card(columns, values, names)
    columns = _one_for_each_use(columns, values, sheet, header.line)
    has_names = any(column.use is Use.NODE for column in columns)
    for column in columns:
        if column.use is Use.MAC and not column.header and column.rank >= 0:
            message = f"{column.label} has MAC addresses, but no header"
            hint = f"name its NIC in this line, or give {column.option('eno1')}"
            raise sheet.refusal(header.line, message, hint)
        nodes = [one for one in values[column.index] if one.lower() in names.site.nodes]
        if nodes and not has_names and column.use is Use.IGNORE and column.rank >= 0:
            message = f"{column.label!r} has names of nodes, such as {nodes[0]}"
            hint = f"give {column.option('node')} or {column.option('ignore')}"
            raise sheet.refusal(header.line, message, hint)
    return header, tuple(columns), rows


def _header(sheet: Sheet, names: Names) -> tuple[Row, tuple[Row, ...]]:
    """Return the header: of the rows above the first MAC address, that with most known words."""

    def is_known(cell: str) -> bool:
        usual = (words for both in _HEADERS.values() for words in both)
        return bool(cell) and (
            any(re.fullmatch(words, _key(cell)) for words in (*usual, *_OF_CARDS.values()))
            or _key(cell) in list(Use)
            or names.is_about_macs(cell)
        )

    def rank(place: int) -> tuple[int, int, int]:
        row = rows[place]
        recognised_count = sum(1 for cell in set(row.cells) if is_known(cell))
        filled_count = sum(1 for cell in row.cells if cell)
        return recognised_count, filled_count, -place

    rows = sheet.rows
    if not rows:
        raise sheet.refusal(0, "this list is empty", "give it a header and a line for each server")
    starts = (
        place
        for test in (cells.is_surely_mac, cells.is_mac)
        for place, row in enumerate(rows)
        if any(map(test, row.cells))
    )
    first = next(starts, len(rows))
    above = [place for place in range(first) if not any(map(cells.is_mac, rows[place].cells))]
    best = max(above, key=rank, default=None)
    # A single unrecognised cell above rows of several cells is a title, not a header.
    if best is None or (rank(best)[:2] == (0, 1) and len(rows[-1].cells) > 1):
        if any(names.is_chosen(str(number + 1)) for number in range(len(rows[-1].cells))):
            return Row(0, ()), rows[first:]
        raise sheet.refusal(
            rows[min(first, len(rows) - 1)].line,
            "the list has no header above this line",
            "add one, such as node,serial,eno1, or number the columns: --column 1=node"
            " --column 2=eno1",
        )
    header = rows[best]
    below = best + 1
    # A header of two rows: "MAC addresses" stands above eno1 and eno2.
    for upper in (best - 1, best):
        if upper >= 0 and upper + 1 < first < len(rows):
            top = rows[upper]
            low = rows[upper + 1]
            spans = [
                cell for i, cell in enumerate(top.cells) if is_known(cell) and low[i] in ("", cell)
            ]
            over_macs = [low[i] for i, cell in enumerate(rows[first].cells) if cells.is_mac(cell)]
            has_bmc_group = upper < best and any(_BOARD.fullmatch(_key(cell)) for cell in top.cells)
            if has_bmc_group or (spans and any(map(names.is_card, over_macs))):
                header = _joined(top, low, names)
                below = upper + 2
    # Long lists repeat it on each page.
    again = [_key(cell) for cell in header.cells if cell]
    return header, tuple(
        row for row in rows[below:] if [_key(cell) for cell in row.cells if cell] != again
    )


def _joined(top: Row, low: Row, names: Names) -> Row:
    """Return a header of two rows as one; what stands below ``iDRAC`` is the board's."""
    joined = []
    group = ""
    for index in range(max(len(top.cells), len(low.cells))):
        group = top[index] or group
        of_board = _BOARD.fullmatch(_key(group)) and not names.is_card(low[index])
        if low[index] and of_board and _MAC_WORDS.sub("", low[index]).strip().lower() in ("", "ip"):
            joined.append(f"{group} {low[index]}")
        else:
            joined.append(low[index] or top[index])
    return Row(low.line, tuple(joined))


def _reads(read: Callable[[str], object], values: Iterable[str]) -> bool:
    """Return whether one of the values at least can be read."""
    for value in values:
        try:
            read(value)
        except ValueError:
            continue
        return True
    return False


def _column(column: Column, values: Sequence[str], names: Names) -> Column:
    """Decide by the option, or by header and values, what a column is."""
    header = column.header
    key = _key(column.header)
    card = names.card(header, f"column{column.index + 1}")
    if chosen := names.chosen(str(column.index + 1), header):
        use = Use(chosen) if chosen in list(Use) else Use.MAC
        card = names.cards.get(chosen.casefold(), card)
        return replace(column, use=use, card=card if use is Use.MAC else "", rank=-1)
    if key in (Use.NODE, Use.SERIAL, Use.MODEL, Use.BOARD):
        return replace(column, use=Use(key))
    for use, both in _HEADERS.items():
        for rank, words in enumerate(both, 1):
            if re.fullmatch(words, key):
                return _if_it_fits(replace(column, use=use, rank=rank), values, names)
    sure = any(map(cells.is_surely_mac, values))
    likely = names.is_about_macs(header) or is_board(header)
    unfilled = names.is_card(header) and not values
    if not (sure or unfilled or (likely and any(map(cells.may_be_mac, values)))):
        return _address_column(column, values, names)
    if is_board(header) and card.casefold() not in names.cards:
        return replace(column, why="MAC address of the BMC")
    return replace(column, use=Use.MAC, card=card)


def _if_it_fits(column: Column, values: Sequence[str], names: Names) -> Column:
    """Leave out a column whose header has several meanings, if its values have another."""
    why = ""
    if not values:
        why = "empty"
    elif column.use is Use.ROLE and not _reads(cells.read_roles, values):
        why = "no role of b2ct"
    elif column.use is Use.NODE and column.rank > 1:
        fits = _reads(lambda value: cells.read_node(value, names.site.site.domain), values)
        why = "" if fits else "no host names"
    return replace(column, use=Use.IGNORE, why=why) if why else column


def _address_column(column: Column, values: Sequence[str], names: Names) -> Column:
    """Take addresses of the node or its board, but not its gateway or the board's password."""
    words = _words(column.header)
    rest = {word for word in words if not _IP_WORDS.fullmatch(word)}
    has_addresses = _reads(cells.read_addresses, values)
    if values and is_board(column.header) and not rest & set(names.site.networks):
        plain = all(_BOARD.fullmatch(word) or word in ("host", "name", "hostname") for word in rest)
        if plain:
            return replace(column, use=Use.BOARD, rank=1 if has_addresses else 2, has_boards=True)
    own = {"primary", "host", "node", "server", "os", "static", *names.cards}
    own |= {word for network in names.site.networks for word in _words(network)}
    if words and rest <= own and (has_addresses or (values and "ip" in words)):
        return replace(column, use=Use.ADDRESS)
    return column


def _by_card(columns: list[Column], values: Sequence[Sequence[str]], names: Names) -> list[Column]:
    """Recognise a list with a row for each card: a column names what the MAC addresses are of."""
    macs = [column for column in columns if column.use is Use.MAC]
    if primary := [column for column in macs if _key(column.card) == "primary"]:
        # NetBox lists all MAC addresses of an interface, too.
        every = [column for column in macs if _key(column.header) == "macaddresses"]
        why = f"{primary[0].label!r} is taken"
        columns = [replace(c, use=Use.IGNORE, why=why) if c in every else c for c in columns]
        macs = [column for column in macs if column not in every]
    if len(macs) != 1:
        return columns

    def holds_nic_names(column: Column) -> bool:
        if not re.fullmatch(_OF_CARDS[Use.CARD], _key(column.header)) or column.rank < 0:
            return False
        return names_no_card(macs[0].card) and any(
            names.is_card(value) or names.is_chosen(value) or _BOARD.fullmatch(_key(value))
            for value in values[column.index]
        )

    found = [column for column in columns if column.use is Use.CARD]
    if not found:
        found = [column for column in columns if holds_nic_names(column)]

    def decided(column: Column) -> Column:
        if column in found:
            return replace(column, use=Use.CARD, rank=min(column.rank, 0))
        for use, words in _OF_CARDS.items():
            if (
                use is not Use.CARD
                and column.rank >= 0
                and re.fullmatch(words, _key(column.header))
            ):
                return replace(column, use=use)
        return replace(column, card="")

    return [decided(column) for column in columns] if found else columns


def _one_for_each_use(
    columns: list[Column], values: Sequence[Sequence[str]], sheet: Sheet, line: int
) -> list[Column]:
    """Of several columns for the same, keep the one with the plainest header; refuse a tie."""
    taken: dict[tuple[Use, str], Column] = {}
    decided = []
    for column in sorted(columns, key=lambda column: column.rank):
        first = taken.setdefault((column.use, column.card), column)
        if first is column or column.use in (Use.IGNORE, Use.ADDRESS):
            decided.append(column)
            continue
        # No node gets an address of either column of boards, and one is enough for a comment.
        tie = first.rank == column.rank and column.use is not Use.BOARD
        if tie and values[column.index] and values[first.index] != values[column.index]:
            raise sheet.refusal(
                line,
                f"column {first.index + 1} ({first.header}) and column {column.index + 1}"
                f" ({column.header}) can both be the {column.card or column.use}",
                f"say what one of them is, such as --column {column.index + 1}=ignore",
            )
        decided.append(replace(column, use=Use.IGNORE, card="", why=f"{first.label!r} is taken"))
    return sorted(decided, key=lambda column: column.index)
