"""Find the header of a server list, and decide what each column means."""

from __future__ import annotations

import re
from collections.abc import Sequence
from dataclasses import replace

from b2ct.discover import cells
from b2ct.discover.headers import (
    BMC_WORD,
    HEADER_PATTERNS,
    MAC_WORDS,
    PER_NIC_HEADERS,
    SECRET_WORD,
    Column,
    ColumnUse,
    NameResolver,
    header_key,
    is_bmc_name,
    is_generic_nic_name,
    port_number,
    qualifiers,
    split_words,
)
from b2ct.discover.meanings import settle_columns
from b2ct.discover.sheet import Row, Sheet
from b2ct.errors import B2ctError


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
    columns = []
    for index in range(width):
        values = tuple(row[index] for row in rows if not cells.is_empty(row[index]))
        if header[index] or values:
            columns.append(_classify_column(Column(index, header[index], values=values), resolver))
    if not header.cells:  # without a header, only --column can classify columns
        columns = [
            column if column.rank < 0 else Column(column.index, "", values=column.values)
            for column in columns
        ]
    columns = settle_columns(columns, sheet, header, resolver)
    uses = {column.use for column in columns if column.values}
    # The nodes of a new site need neither: the installer asks which node a server is.
    has_enough = resolver.site is None and ColumnUse.NODE in uses
    if not has_enough and uses.isdisjoint({ColumnUse.MAC, ColumnUse.SERIAL}):
        raise sheet.refusal(
            header.line,
            "no column has MAC addresses of NICs, or serial numbers",
            "name a column after its NIC, such as eno1, or give --column 'HEADER=serial';"
            f" the list has: {', '.join(column.label for column in columns)}",
        )
    columns = _detect_row_per_nic(columns, resolver)
    columns = _drop_duplicate_uses(columns, sheet, header.line, resolver)
    site_nodes = resolver.site.nodes if resolver.site else {}
    has_node_column = any(column.use is ColumnUse.NODE for column in columns)
    for column in columns:
        if column.use is ColumnUse.MAC and not column.header and column.rank >= 0:
            message = f"{column.label} has MAC addresses, but no header"
            hint = f"name its NIC in this line, or give {column.option('eno1')}"
            raise sheet.refusal(header.line, message, hint)
        node_names = [value for value in column.values if value.lower() in site_nodes]
        if (
            node_names
            and not has_node_column
            and column.use is ColumnUse.IGNORE
            and column.rank >= 0
        ):
            message = f"{column.label!r} has names of nodes, such as {node_names[0]}"
            hint = f"give {column.option('node')} or {column.option('ignore')}"
            raise sheet.refusal(header.line, message, hint)
    return header, tuple(_split_mac_column(columns, resolver)), rows


def _split_mac_column(columns: list[Column], resolver: NameResolver) -> list[Column]:
    """Read a column with several MAC addresses per cell like columns "MAC 1", "MAC 2" and so on.

    It must be the only column about NICs, and must not be named after one. Its header may list the
    onboard ports in their order.
    """
    nic_columns = [column for column in columns if column.use in (ColumnUse.MAC, ColumnUse.NIC)]
    if len(nic_columns) != 1 or resolver.is_nic(nic_columns[0].nic):
        return columns
    (column,) = nic_columns
    for port, nic in enumerate(filter(resolver.is_nic, split_words(column.header)), 1):
        if port_number(nic) != port and nic != f"eno{port}":
            return columns
    count = max((len(cells.split_macs(value)) for value in column.values), default=0)
    if count < 2:
        return columns
    parts = [
        replace(column, header=f"{column.label} #{i + 1}", nic=f"MAC{i + 1}", mac_index=i)
        for i in range(count)
    ]
    position = columns.index(column)
    return [*columns[:position], *parts, *columns[position + 1 :]]


def _find_header(sheet: Sheet, resolver: NameResolver) -> tuple[Row, tuple[Row, ...]]:
    """Return the header row, and the data rows below it.

    The header is the row with the most recognised words above the first MAC address. A header that
    spans two rows is merged. A list needs no header if ``--column`` numbers its columns, and the
    header row is then empty.
    """

    def is_header_word(cell: str) -> bool:
        patterns = (
            pattern for use_patterns in HEADER_PATTERNS.values() for pattern in use_patterns
        )
        return bool(cell) and (
            any(
                re.fullmatch(pattern, header_key(cell))
                for pattern in (*patterns, *PER_NIC_HEADERS.values())
            )
            or header_key(cell) in list(ColumnUse)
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
    if first_data_row == len(rows):  # the list has no MAC addresses
        if header_index is None or not header_score(header_index)[0]:
            header_index = None
            first_data_row = 0
        else:
            below = range(header_index + 1, len(rows))
            with_digits = (i for i in below if re.search(r"\d", "".join(rows[i].cells)))
            first_data_row = next(with_digits, len(rows))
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
                BMC_WORD.fullmatch(header_key(cell)) for cell in top_row.cells
            )
            if has_bmc_group or (spanning_cells and any(map(resolver.is_nic, mac_headers))):
                header = _merge_header_rows(top_row, bottom_row, resolver)
                body_start = top_index + 2
    # Drop repetitions of the header, which long lists have on each page.
    header_keys = [header_key(cell) for cell in header.cells if cell]
    body = []
    for row in rows[body_start:]:
        row_keys = [header_key(cell) for cell in row.cells if cell]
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
        is_bmc_group = BMC_WORD.fullmatch(header_key(group)) and not resolver.is_nic(
            bottom_row[index]
        )
        if (
            bottom_row[index]
            and is_bmc_group
            and MAC_WORDS.sub("", bottom_row[index]).strip().lower() in ("", "ip")
        ):
            merged.append(f"{group} {bottom_row[index]}")
        else:
            merged.append(bottom_row[index] or top_row[index])
    return Row(bottom_row.line, tuple(merged))


def _classify_column(column: Column, resolver: NameResolver) -> Column:
    """Return a server list's column with its use, from ``--column`` or its header and values.

    ``rank`` says how certain that is, and the lowest wins among columns with the same use: -1 for
    ``--column``, 0 for the exact name, 1 for a usual header and more for a fallback header.
    """
    header = column.header
    values = column.values
    key = header_key(column.header)
    nic = resolver.nic_name(header, f"column{column.index + 1}")
    if meaning := resolver.assigned_meaning(str(column.index + 1), header):
        if not resolver.is_column_meaning(meaning):
            message = f"--column: {column.label!r} is a column, and {meaning} is a role"
            raise B2ctError(message, "give a role only to a word in the column of roles")
        use = ColumnUse(meaning) if meaning in list(ColumnUse) else ColumnUse.MAC
        nic = resolver.site_nics.get(meaning.casefold(), nic)
        return replace(column, use=use, nic=nic if use is ColumnUse.MAC else "", rank=-1)
    if key in (ColumnUse.NODE, ColumnUse.SERIAL, ColumnUse.MODEL, ColumnUse.BMC):
        return replace(column, use=ColumnUse(key))
    has_clear_macs = any(cells.is_surely_mac(cells.split_macs(value)[0]) for value in values)
    for use, use_patterns in HEADER_PATTERNS.items():
        for rank, pattern in enumerate(use_patterns, 1):
            if re.fullmatch(pattern, key) and not (use is ColumnUse.HARDWARE and has_clear_macs):
                return _ignore_if_values_differ(replace(column, use=use, rank=rank), resolver)
    header_suggests_macs = resolver.is_about_macs(header) or is_bmc_name(header)
    is_empty_nic_column = resolver.is_nic(header) and not values
    if not (
        has_clear_macs
        or is_empty_nic_column
        or (header_suggests_macs and any(map(cells.may_be_mac, values)))
    ):
        return _classify_address_column(column, resolver)
    if is_bmc_name(header) and nic.casefold() not in resolver.site_nics:
        return replace(column, why="MAC address of the BMC")
    return replace(column, use=ColumnUse.MAC, nic=nic)


def _ignore_if_values_differ(column: Column, resolver: NameResolver) -> Column:
    """Return a column as ignored if it is empty, or its values do not suit its header.

    Only a fallback header (``rank`` above 1), such as "type" or "system", has several meanings.
    """
    reason = ""
    if not column.values:
        reason = "empty"
    elif column.use is ColumnUse.ROLE and column.rank > 1:
        reason = "" if cells.any_parses(cells.read_roles, column.values) else "no role of b2ct"
    elif column.use is ColumnUse.NODE and all(map(cells.is_bmc_host_name, column.values)):
        reason = "names of BMCs"
    elif column.use is ColumnUse.NODE and column.rank > 1:
        reason = "" if _has_host_names(column, resolver) else "no host names"
    return replace(column, use=ColumnUse.IGNORE, why=reason) if reason else column


def _has_host_names(column: Column, resolver: NameResolver) -> bool:
    return cells.any_parses(lambda value: cells.read_node(value, resolver.domain), column.values)


def _classify_address_column(column: Column, resolver: NameResolver) -> Column:
    """Return a column as the node's or the BMC's address, if its header says so.

    The header's words other than "IP" and "address" decide. A column such as "gateway IP" stays
    ignored, and one of secrets gets a reason, so that no question shows its cells. Of two BMC
    columns, one with IP addresses is preferred (lower ``rank``).
    """
    header_words = split_words(column.header)
    if any(map(SECRET_WORD.fullmatch, header_words)):
        return replace(column, why="a secret")
    words = qualifiers(column.header)
    values = column.values
    has_addresses = cells.any_parses(cells.read_addresses, values)
    if values and is_bmc_name(column.header) and not words & resolver.networks:
        is_bmc_address = all(
            BMC_WORD.fullmatch(word) or word in ("host", "name", "hostname", "url")
            for word in words
        )
        if is_bmc_address:
            return replace(column, use=ColumnUse.BMC, rank=1 if has_addresses else 2, has_bmcs=True)
    node_qualifiers = {"primary", "host", "node", "server", "os", "static", *resolver.site_nics}
    node_qualifiers |= {word for network in resolver.networks for word in split_words(network)}
    if (
        header_words
        and words <= node_qualifiers
        and (has_addresses or (values and "ip" in header_words))
    ):
        return replace(column, use=ColumnUse.ADDRESS)
    return column


def _detect_row_per_nic(columns: list[Column], resolver: NameResolver) -> list[Column]:
    """Return the columns, reclassified if the list has one row per NIC instead of per server.

    Such a list, like NetBox's export, has a single column of MAC addresses and a column of NIC
    names. A column that ``--column`` has assigned (negative ``rank``) keeps its use.
    """
    mac_columns = [column for column in columns if column.use is ColumnUse.MAC]
    if primary_columns := [column for column in mac_columns if header_key(column.nic) == "primary"]:
        # NetBox also exports all MAC addresses of an interface; use only the primary one.
        all_macs_columns = [
            column for column in mac_columns if header_key(column.header) == "macaddresses"
        ]
        reason = f"{primary_columns[0].label!r} is taken"
        columns = [
            replace(column, use=ColumnUse.IGNORE, why=reason)
            if column in all_macs_columns
            else column
            for column in columns
        ]
        mac_columns = [column for column in mac_columns if column not in all_macs_columns]
    if len({column.nic for column in mac_columns}) != 1:
        return columns

    def holds_nic_names(column: Column) -> bool:
        """Return whether a column says, row by row, which NIC the MAC address belongs to."""
        if (
            not re.fullmatch(PER_NIC_HEADERS[ColumnUse.NIC], header_key(column.header))
            or column.rank < 0
        ):
            return False
        return is_generic_nic_name(mac_columns[0].nic) and any(
            resolver.is_nic(value)
            or resolver.is_assigned(value)
            or BMC_WORD.fullmatch(header_key(value))
            for value in column.values
        )

    nic_name_columns = [column for column in columns if column.use is ColumnUse.NIC]
    if not nic_name_columns:
        nic_name_columns = [column for column in columns if holds_nic_names(column)]

    def reclassify(column: Column) -> Column:
        """Return a column with the use that its header has in a list with one row per NIC."""
        if column in nic_name_columns:
            return replace(column, use=ColumnUse.NIC, rank=min(column.rank, 0))
        for use, pattern in PER_NIC_HEADERS.items():
            if (
                use is not ColumnUse.NIC
                and column.rank >= 0
                and re.fullmatch(pattern, header_key(column.header))
            ):
                return replace(column, use=use)
        return replace(column, nic="")

    return [reclassify(column) for column in columns] if nic_name_columns else columns


def _drop_duplicate_uses(
    columns: Sequence[Column], sheet: Sheet, line: int, resolver: NameResolver
) -> list[Column]:
    """Return the columns with only one for each use, and the others marked as ignored.

    The column with the clearest header (lowest ``rank``) wins. A tie between columns with different
    values is asked about, or refused. Several columns of addresses are allowed.
    """

    def rank(column: Column) -> tuple[bool, int]:
        # OneView's "Name" is a place, such as "Encl1, bay 3", beside the "Server Name".
        is_unfit = column.use is ColumnUse.NODE and not _has_host_names(column, resolver)
        return is_unfit and column.rank >= 0, column.rank

    best_by_use: dict[tuple[ColumnUse, str], Column] = {}
    repeatable_uses = (ColumnUse.IGNORE, ColumnUse.ADDRESS, ColumnUse.DNS)
    single_columns = [column for column in columns if column.use not in repeatable_uses]
    for column in sorted(single_columns, key=rank):
        best = best_by_use.setdefault((column.use, column.nic), column)
        # BMC columns may tie: the addresses of both are reserved, and one is enough for a comment.
        is_tie = rank(best) == rank(column) and column.use is not ColumnUse.BMC
        if not is_tie or not column.values or best.values == column.values:
            continue
        labels = [f"column {tied.index + 1} ({tied.header})" for tied in (best, column)]
        if resolver.choose is None:
            raise sheet.refusal(
                line,
                f"{' and '.join(labels)} can both be the {column.nic or column.use}",
                f"say what one of them is, such as --column {column.index + 1}=ignore",
            )
        if resolver.choose(f"Which column is the {column.nic or column.use}?", labels, None):
            best_by_use[column.use, column.nic] = column
    result = []
    for column in columns:
        best = best_by_use.get((column.use, column.nic), column)
        ignored = replace(column, use=ColumnUse.IGNORE, nic="", why=f"{best.label!r} is taken")
        result.append(column if best is column else ignored)
    return result
