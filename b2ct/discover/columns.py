"""Find the header of a server list, and decide what each column means."""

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


class ColumnUse(StrEnum):
    """The meaning of a column. The last four occur only in lists with one row per NIC."""

    NODE = "node"
    SERIAL = "serial"
    MODEL = "model"
    ADDRESS = "address"
    ROLE = "role"
    BMC = "board"
    MAC = "mac"
    IGNORE = "ignore"
    NIC = "card"
    NIC_TYPE = "card-type"
    MANAGEMENT_ONLY = "management-only"
    PRIMARY = "primary"


@dataclass(frozen=True)
class Column:
    """A column of a server list; ``index`` counts from 0.

    ``nic`` names the NIC whose MAC addresses the column holds. ``why`` is the reason if it is
    ignored.
    """

    index: int
    header: str
    use: ColumnUse = ColumnUse.IGNORE
    nic: str = ""
    why: str = ""
    #: If several columns have the same use, the lowest rank wins; -1 means set by ``--column``.
    rank: int = 0
    #: Whether the column lists BMCs, even if another BMC column is the one used.
    has_bmcs: bool = False

    @property
    def label(self) -> str:
        """The column's name in messages: its header, or else its number."""
        return self.header or f"column {self.index + 1}"

    def option(self, meaning: str) -> str:
        """Return the ``--column`` option that assigns ``meaning`` to this column."""
        return f"--column '{self.header or self.index + 1}={meaning}'"


#: Two patterns per use, matched against :func:`_header_key`: the usual headers, and fallbacks.
#: NetBox's headers come from DeviceTable, InterfaceTable and MACAddressTable in
#: dcim/tables/devices.py, and from its import forms.
_HEADER_PATTERNS: Final = {
    ColumnUse.NODE: (
        r"(host|node|server|device|machine|computer|system)?name|host|device"
        r"|nome(host)?|nodo|nom",  # codespell:ignore nome
        r"server|machine|system|computer|fqdn|dnsname|parent|nodes|hosts",
    ),
    ColumnUse.SERIAL: (
        r"(system|server|chassis)?serial(number|num|no|nr)?|sn|(service|svc)tag|seriale"
        r"|serien(nummer|nr)|numero(di|de)?serie",  # codespell:ignore serie
        r"(?!)",
    ),
    ColumnUse.MODEL: (
        r"(system|server|device)?model(name|lo|l|e|o)?",
        r"product(name)?|devicetype",
    ),
    ColumnUse.ROLE: (r"(device|node|server)?roles?|ruolo|rolle", r"function|purpose"),
}
#: These headers count only in a list with one row per NIC.
_PER_NIC_HEADERS: Final = {
    ColumnUse.NIC: r"(network)?(interface|card|nic|adapter|port|if|iface)(name)?|name",
    ColumnUse.NIC_TYPE: r"type",
    ColumnUse.MANAGEMENT_ONLY: r"(management|mgmt)only",
    ColumnUse.PRIMARY: r"(is)?primary",
}
_BMC_WORD: Final = re.compile(
    r"(bmc|i?drac|ilo|ilom|ipmi|xcc|imm|irmc|cimc|oob|redfish|management|mgmt|board)"
    r"\d*(mac|ip)?(address)?"
)
_MAC_WORDS: Final = re.compile(
    r"(?<![a-z])(mac(add?resse?)?|hwaddr|add?ress(es?)?|addr|indirizzo)(?![a-z])",
    re.IGNORECASE,
)
_IP_WORDS: Final = re.compile(r"ip(v?[46])?(addr|address)?|add?ress(es?)?|addr|indirizzo")
#: The header of a MAC address column that does not name a specific NIC.
_GENERIC_MAC_HEADER: Final = re.compile(
    r"|mac|primary|hardware|hw|physical|ethernet|nic|lan|pxe|boot|host|node|server"
)
#: Onboard NIC ports as server manufacturers number them, from 1.
_NUMBERED_PORT: Final = re.compile(r"(?:nic|lan|lom|port|mac)(\d+)")
_KERNEL_NIC_NAME: Final = re.compile(r"(eth|em|ib)\d+|en[ops]\d\w*|p\d+p\d+")


def _split_words(text: str) -> list[str]:
    """Split a text into lower-case words, without accents or punctuation."""
    unaccented = re.sub("[\u0300-\u036f]", "", unicodedata.normalize("NFKD", text))
    return re.findall(r"[^\W_]+", unaccented.casefold())


def _header_key(text: str) -> str:
    """Return a header in lower case, without spaces, accents or punctuation."""
    return "".join(_split_words(text))


def is_bmc_name(name: str) -> bool:
    """Return whether a header or port name refers to the BMC, such as ``iDRAC MAC``."""
    return any(
        _BMC_WORD.fullmatch(word) for word in _split_words(name.lower().replace("on-board", ""))
    )


def port_number(nic: str) -> int | None:
    """Return the number in a NIC name such as ``NIC2``; None for other names."""
    match = _NUMBERED_PORT.fullmatch(_header_key(nic))
    return int(match[1]) if match else None


def is_generic_nic_name(nic: str) -> bool:
    """Return whether a name is a usual one for a server's only NIC, such as ``MAC``."""
    return (
        bool(_GENERIC_MAC_HEADER.fullmatch(_header_key(nic)))
        or port_number(nic) == 1
        or nic == "eth0"
    )


class NameResolver:
    """Resolves headers and NIC names in a list, using site.yml and the ``--column`` options."""

    def __init__(self, site: Site, column_options: Mapping[str, str]) -> None:
        self.site = site
        nics = [nic for node in site.resolved.values() for nic in (*node.nics, *node.used_nics)]
        self.site_nics = {nic.casefold(): nic for nic in nics}
        self._column_options = column_options
        #: The keys of the ``--column`` options that have matched nothing in the list so far.
        self.unused_options = list(column_options)
        for text, meaning in column_options.items():
            if meaning not in list(ColumnUse) and meaning.casefold() not in self.site_nics:
                raise B2ctError(
                    f"--column {text}={meaning}: {meaning!r} is neither a meaning nor a NIC"
                    " of site.yml",
                    "after the = write one of:"
                    f" {', '.join([*ColumnUse, *self.site_nics.values()])}",
                )

    def assigned_meaning(self, *texts: str) -> str | None:
        """Return the meaning that ``--column`` gives to one of the texts, or None.

        A text is a header, a column number or a listed NIC name, and the first match wins. Matching
        options are removed from ``unused_options``.
        """
        matched_keys: list[str] = []
        for text in texts:
            matched_keys += [
                key for key in self._column_options if key.casefold() == text.casefold()
            ]
        self.unused_options = [key for key in self.unused_options if key not in matched_keys]
        return self._column_options[matched_keys[0]] if matched_keys else None

    def is_assigned(self, text: str) -> bool:
        """Return whether a ``--column`` option names this text."""
        return text.casefold() in map(str.casefold, self._column_options)

    def nic_name(self, text: str, fallback: str) -> str:
        """Return the NIC name in a text such as ``ENO1 MAC address``.

        A NIC of site.yml keeps its spelling there. Dell's ``NIC.Embedded.2-1-1`` becomes ``NIC2``,
        and ``MAC 2`` becomes ``MAC2``. Return ``fallback`` if the result is not a valid interface
        name.
        """
        stripped = re.sub(r"^[\W_]+|[\W_]+$", "", _MAC_WORDS.sub("", text))
        if site_nic := self.site_nics.get(text.casefold()) or self.site_nics.get(
            stripped.casefold()
        ):
            return site_nic
        if dell_match := re.fullmatch(r"NIC\.Embedded\.(\d)-1-1", stripped, re.IGNORECASE):
            return f"NIC{dell_match[1]}"
        if stripped.isdecimal() and stripped != text:
            stripped = f"MAC{stripped}"
        name = stripped.replace(" ", "") or (text if text.casefold() == "mac" else "mac")
        return name if re.fullmatch(r"[A-Za-z][\w.-]{0,14}", name, re.ASCII) else fallback

    def is_nic(self, text: str) -> bool:
        """Return whether a text names a NIC of the site, a kernel NIC or a numbered port."""
        name = self.nic_name(text, "?").casefold()
        return bool(name in self.site_nics or _KERNEL_NIC_NAME.fullmatch(name) or port_number(name))

    def is_about_macs(self, header: str) -> bool:
        """Return whether a header suggests that its column holds MAC addresses."""
        is_generic = _header_key(header) and _GENERIC_MAC_HEADER.fullmatch(_header_key(header))
        return bool(
            is_generic or re.search(r"mac(?!h)|hwaddr", _header_key(header)) or self.is_nic(header)
        )


def read_columns(
    sheet: Sheet, resolver: NameResolver
) -> tuple[Row, tuple[Column, ...], tuple[Row, ...]]:
    """Return the header row, the classified columns, and the rows below the header.

    A column with a negative ``rank`` was assigned with ``--column``, and is never questioned.

    :raises ProblemsError: the header is missing or ambiguous.
    """
    header, rows = _find_header(sheet, resolver)
    if not rows:
        raise sheet.refusal(
            header.line, "there is no server below this header", "add a line for each"
        )
    width = max(len(row.cells) for row in (header, *rows))
    values = []
    for index in range(width):
        values.append([row[index] for row in rows if not cells.is_empty(row[index])])
    columns = [
        _classify_column(Column(index, header[index]), values[index], resolver)
        for index in range(width)
        if header[index] or values[index]
    ]
    if not header.cells:  # without a header, only --column can classify columns
        columns = [column if column.rank < 0 else Column(column.index, "") for column in columns]
    if not any(column.use is ColumnUse.MAC and values[column.index] for column in columns):
        raise sheet.refusal(
            header.line,
            "no column has MAC addresses of NICs",
            "name each column of MAC addresses after its NIC, such as eno1",
        )
    columns = _detect_row_per_nic(columns, values, resolver)
    columns = _drop_duplicate_uses(columns, values, sheet, header.line)
    has_node_column = any(column.use is ColumnUse.NODE for column in columns)
    for column in columns:
        if column.use is ColumnUse.MAC and not column.header and column.rank >= 0:
            message = f"{column.label} has MAC addresses, but no header"
            hint = f"name its NIC in this line, or give {column.option('eno1')}"
            raise sheet.refusal(header.line, message, hint)
        node_names = [
            value for value in values[column.index] if value.lower() in resolver.site.nodes
        ]
        if (
            node_names
            and not has_node_column
            and column.use is ColumnUse.IGNORE
            and column.rank >= 0
        ):
            message = f"{column.label!r} has names of nodes, such as {node_names[0]}"
            hint = f"give {column.option('node')} or {column.option('ignore')}"
            raise sheet.refusal(header.line, message, hint)
    return header, tuple(columns), rows


def _find_header(sheet: Sheet, resolver: NameResolver) -> tuple[Row, tuple[Row, ...]]:
    """Return the header row, and the data rows below it.

    The header is the row with the most recognised words above the first MAC address. A header that
    spans two rows is merged. A list needs no header if ``--column`` numbers its columns, and the
    header row is then empty.
    """

    def is_header_word(cell: str) -> bool:
        patterns = (
            pattern for pattern_pair in _HEADER_PATTERNS.values() for pattern in pattern_pair
        )
        return bool(cell) and (
            any(
                re.fullmatch(pattern, _header_key(cell))
                for pattern in (*patterns, *_PER_NIC_HEADERS.values())
            )
            or _header_key(cell) in list(ColumnUse)
            or resolver.is_about_macs(cell)
        )

    def header_score(row_index: int) -> tuple[int, int, int]:
        """Score a row as a header: by recognised cells, then filled cells, then position."""
        row = rows[row_index]
        recognised_count = sum(1 for cell in set(row.cells) if is_header_word(cell))
        filled_count = sum(1 for cell in row.cells if cell)
        return recognised_count, filled_count, -row_index

    rows = sheet.rows
    if not rows:
        raise sheet.refusal(0, "this list is empty", "give it a header and a line for each server")
    mac_row_indexes = (
        row_index
        for is_mac in (cells.is_surely_mac, cells.is_mac)
        for row_index, row in enumerate(rows)
        if any(map(is_mac, row.cells))
    )
    first_data_row = next(mac_row_indexes, len(rows))
    candidates = [
        row_index
        for row_index in range(first_data_row)
        if not any(map(cells.is_mac, rows[row_index].cells))
    ]
    header_index = max(candidates, key=header_score, default=None)
    # A single unrecognised cell above rows of several cells is a title, not a header.
    if header_index is None or (
        header_score(header_index)[:2] == (0, 1) and len(rows[-1].cells) > 1
    ):
        if any(
            resolver.is_assigned(str(column_index + 1))
            for column_index in range(len(rows[-1].cells))
        ):
            return Row(0, ()), rows[first_data_row:]
        raise sheet.refusal(
            rows[min(first_data_row, len(rows) - 1)].line,
            "the list has no header above this line",
            "add one, such as node,serial,eno1, or number the columns: --column 1=node"
            " --column 2=eno1",
        )
    header = rows[header_index]
    body_start = header_index + 1
    # Detect a two-row header, such as "MAC addresses" above eno1 and eno2.
    for top_index in (header_index - 1, header_index):
        if top_index >= 0 and top_index + 1 < first_data_row < len(rows):
            top_row = rows[top_index]
            bottom_row = rows[top_index + 1]
            spanning_cells = [
                cell
                for i, cell in enumerate(top_row.cells)
                if is_header_word(cell) and bottom_row[i] in ("", cell)
            ]
            mac_headers = [
                bottom_row[i]
                for i, cell in enumerate(rows[first_data_row].cells)
                if cells.is_mac(cell)
            ]
            has_bmc_group = top_index < header_index and any(
                _BMC_WORD.fullmatch(_header_key(cell)) for cell in top_row.cells
            )
            if has_bmc_group or (spanning_cells and any(map(resolver.is_nic, mac_headers))):
                header = _merge_header_rows(top_row, bottom_row, resolver)
                body_start = top_index + 2
    # Drop repetitions of the header, which long lists have on each page.
    header_keys = [_header_key(cell) for cell in header.cells if cell]
    body = []
    for row in rows[body_start:]:
        row_keys = [_header_key(cell) for cell in row.cells if cell]
        if row_keys != header_keys:
            body.append(row)
    return header, tuple(body)


def _merge_header_rows(top_row: Row, bottom_row: Row, resolver: NameResolver) -> Row:
    """Merge a two-row header into one row, preferring the lower cell of each column.

    An address column below a BMC name keeps that name, as in ``iDRAC IP``, so that it is not taken
    for the server's own address.
    """
    merged = []
    group = ""
    for index in range(max(len(top_row.cells), len(bottom_row.cells))):
        group = top_row[index] or group
        is_bmc_group = _BMC_WORD.fullmatch(_header_key(group)) and not resolver.is_nic(
            bottom_row[index]
        )
        if (
            bottom_row[index]
            and is_bmc_group
            and _MAC_WORDS.sub("", bottom_row[index]).strip().lower() in ("", "ip")
        ):
            merged.append(f"{group} {bottom_row[index]}")
        else:
            merged.append(bottom_row[index] or top_row[index])
    return Row(bottom_row.line, tuple(merged))


def _any_parses(parse: Callable[[str], object], values: Iterable[str]) -> bool:
    """Return whether ``parse`` accepts at least one of the values."""
    for value in values:
        try:
            parse(value)
        except ValueError:
            continue
        return True
    return False


def _classify_column(column: Column, values: Sequence[str], resolver: NameResolver) -> Column:
    """Return a server list's column with its use, from ``--column`` or its header and values.

    ``rank`` says how certain that is, and the lowest wins among columns with the same use: -1 for
    ``--column``, 0 for the exact name, 1 for a usual header and 2 for a fallback header.
    """
    header = column.header
    key = _header_key(column.header)
    nic = resolver.nic_name(header, f"column{column.index + 1}")
    if meaning := resolver.assigned_meaning(str(column.index + 1), header):
        use = ColumnUse(meaning) if meaning in list(ColumnUse) else ColumnUse.MAC
        nic = resolver.site_nics.get(meaning.casefold(), nic)
        return replace(column, use=use, nic=nic if use is ColumnUse.MAC else "", rank=-1)
    if key in (ColumnUse.NODE, ColumnUse.SERIAL, ColumnUse.MODEL, ColumnUse.BMC):
        return replace(column, use=ColumnUse(key))
    for use, pattern_pair in _HEADER_PATTERNS.items():
        for rank, pattern in enumerate(pattern_pair, 1):
            if re.fullmatch(pattern, key):
                return _ignore_if_values_differ(
                    replace(column, use=use, rank=rank), values, resolver
                )
    has_clear_macs = any(map(cells.is_surely_mac, values))
    header_suggests_macs = resolver.is_about_macs(header) or is_bmc_name(header)
    is_empty_nic_column = resolver.is_nic(header) and not values
    if not (
        has_clear_macs
        or is_empty_nic_column
        or (header_suggests_macs and any(map(cells.may_be_mac, values)))
    ):
        return _classify_address_column(column, values, resolver)
    if is_bmc_name(header) and nic.casefold() not in resolver.site_nics:
        return replace(column, why="MAC address of the BMC")
    return replace(column, use=ColumnUse.MAC, nic=nic)


def _ignore_if_values_differ(
    column: Column, values: Sequence[str], resolver: NameResolver
) -> Column:
    """Return a column as ignored if it is empty, or its values do not suit its header.

    Headers such as "role" or "system" have several meanings. Node names are tested only under a
    fallback header (``rank`` above 1).
    """
    reason = ""
    if not values:
        reason = "empty"
    elif column.use is ColumnUse.ROLE and not _any_parses(cells.read_roles, values):
        reason = "no role of b2ct"
    elif column.use is ColumnUse.NODE and column.rank > 1:
        has_host_names = _any_parses(
            lambda value: cells.read_node(value, resolver.site.site.domain), values
        )
        reason = "" if has_host_names else "no host names"
    return replace(column, use=ColumnUse.IGNORE, why=reason) if reason else column


def _classify_address_column(
    column: Column, values: Sequence[str], resolver: NameResolver
) -> Column:
    """Return a column as the node's or the BMC's address, if its header says so.

    The header's words other than "IP" and "address" decide. A column such as "gateway IP" or "iDRAC
    password" is returned unchanged, and so stays ignored. Of two BMC columns, one with IP addresses
    is preferred (lower ``rank``).
    """
    header_words = _split_words(column.header)
    qualifiers = {word for word in header_words if not _IP_WORDS.fullmatch(word)}
    has_addresses = _any_parses(cells.read_addresses, values)
    if values and is_bmc_name(column.header) and not qualifiers & set(resolver.site.networks):
        is_bmc_address = all(
            _BMC_WORD.fullmatch(word) or word in ("host", "name", "hostname") for word in qualifiers
        )
        if is_bmc_address:
            return replace(column, use=ColumnUse.BMC, rank=1 if has_addresses else 2, has_bmcs=True)
    node_qualifiers = {"primary", "host", "node", "server", "os", "static", *resolver.site_nics}
    node_qualifiers |= {
        word for network in resolver.site.networks for word in _split_words(network)
    }
    if (
        header_words
        and qualifiers <= node_qualifiers
        and (has_addresses or (values and "ip" in header_words))
    ):
        return replace(column, use=ColumnUse.ADDRESS)
    return column


def _detect_row_per_nic(
    columns: list[Column], values: Sequence[Sequence[str]], resolver: NameResolver
) -> list[Column]:
    """Return the columns, reclassified if the list has one row per NIC instead of per server.

    Such a list, like NetBox's export, has a single column of MAC addresses and a column of NIC
    names. A column that ``--column`` has assigned (negative ``rank``) keeps its use.
    """
    mac_columns = [column for column in columns if column.use is ColumnUse.MAC]
    if primary_columns := [
        column for column in mac_columns if _header_key(column.nic) == "primary"
    ]:
        # NetBox also exports all MAC addresses of an interface; use only the primary one.
        all_macs_columns = [
            column for column in mac_columns if _header_key(column.header) == "macaddresses"
        ]
        reason = f"{primary_columns[0].label!r} is taken"
        columns = [
            replace(column, use=ColumnUse.IGNORE, why=reason)
            if column in all_macs_columns
            else column
            for column in columns
        ]
        mac_columns = [column for column in mac_columns if column not in all_macs_columns]
    if len(mac_columns) != 1:
        return columns

    def holds_nic_names(column: Column) -> bool:
        """Return whether a column says, row by row, which NIC the MAC address belongs to."""
        if (
            not re.fullmatch(_PER_NIC_HEADERS[ColumnUse.NIC], _header_key(column.header))
            or column.rank < 0
        ):
            return False
        return is_generic_nic_name(mac_columns[0].nic) and any(
            resolver.is_nic(value)
            or resolver.is_assigned(value)
            or _BMC_WORD.fullmatch(_header_key(value))
            for value in values[column.index]
        )

    nic_name_columns = [column for column in columns if column.use is ColumnUse.NIC]
    if not nic_name_columns:
        nic_name_columns = [column for column in columns if holds_nic_names(column)]

    def reclassify(column: Column) -> Column:
        """Return a column with the use that its header has in a list with one row per NIC."""
        if column in nic_name_columns:
            return replace(column, use=ColumnUse.NIC, rank=min(column.rank, 0))
        for use, pattern in _PER_NIC_HEADERS.items():
            if (
                use is not ColumnUse.NIC
                and column.rank >= 0
                and re.fullmatch(pattern, _header_key(column.header))
            ):
                return replace(column, use=use)
        return replace(column, nic="")

    return [reclassify(column) for column in columns] if nic_name_columns else columns


def _drop_duplicate_uses(
    columns: list[Column], values: Sequence[Sequence[str]], sheet: Sheet, line: int
) -> list[Column]:
    """Return the columns with only one for each use, and the others marked as ignored.

    The column with the clearest header (lowest ``rank``) wins. A tie between columns with different
    values is an error. Several address columns are allowed.
    """
    best_by_use: dict[tuple[ColumnUse, str], Column] = {}
    result = []
    for column in sorted(columns, key=lambda column: column.rank):
        best = best_by_use.setdefault((column.use, column.nic), column)
        if best is column or column.use in (ColumnUse.IGNORE, ColumnUse.ADDRESS):
            result.append(column)
            continue
        # BMC columns may tie: the addresses of both are reserved, and one is enough for a comment.
        is_tie = best.rank == column.rank and column.use is not ColumnUse.BMC
        if is_tie and values[column.index] and values[best.index] != values[column.index]:
            raise sheet.refusal(
                line,
                f"column {best.index + 1} ({best.header}) and column {column.index + 1}"
                f" ({column.header}) can both be the {column.nic or column.use}",
                f"say what one of them is, such as --column {column.index + 1}=ignore",
            )
        result.append(replace(column, use=ColumnUse.IGNORE, nic="", why=f"{best.label!r} is taken"))
    return sorted(result, key=lambda column: column.index)
