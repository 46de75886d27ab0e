"""Read the cells of a server list from delimited text (CSV, TSV) or an .xlsx workbook."""

from __future__ import annotations

import csv
import io
import re
import warnings
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from b2ct.discover.cells import clean_cell, has_mac, is_mac, split_macs
from b2ct.discover.headers import is_serial_header
from b2ct.discover.size import MAX_WORKBOOK_BYTES, SAVE_ONLY_LIST_HINT, require_small_table
from b2ct.errors import B2ctError, Problem, ProblemsError
from b2ct.load.site import read_bytes
from b2ct.shared.node.user_text import printable
from b2ct.text.decoding import decode_text

_LIST_SUFFIXES: Final = (
    ".csv",
    ".tsv",
    ".txt",
    ".xlsx",
    ".xlsm",
    ".xls",
    ".xlsb",
    ".ods",
    ".numbers",
)
_MAX_TEXT_BYTES: Final = 1 << 20
_ZIP_MAGIC: Final = b"PK\x03\x04"
#: The container format of .xls files, and of every password-protected workbook.
_COMPOUND_FILE_MAGIC: Final = b"\xd0\xcf\x11\xe0"
_SEPARATORS: Final = ",;\t|"
_RESAVE_HINT: Final = "open it in your spreadsheet program and save it as CSV or .xlsx"


@dataclass(frozen=True)
class Row:
    """A non-empty row, the line on which it starts, and the indexes of its struck-out cells."""

    line: int
    cells: tuple[str, ...]
    struck: frozenset[int] = frozenset()

    def __getitem__(self, column: int) -> str:
        return self.cells[column] if column < len(self.cells) else ""


@dataclass(frozen=True)
class Sheet:
    """The rows of a list. ``name`` identifies the file, and any worksheet, in messages."""

    name: str
    rows: tuple[Row, ...]

    def refusal(self, line: int, message: str, hint: str) -> ProblemsError:
        """Return the error for a problem that makes it impossible to read the list."""
        return ProblemsError([Problem(self.name, line, message, hint)])


def is_server_list(source: Path) -> bool:
    """Return whether a path is a server list, rather than a USB key or a folder of records.

    A file with an unknown extension counts if it is a zip archive, as .xlsx is, or text with a MAC
    address.
    """
    try:
        if source.is_dir():
            return False
        if source.suffix.lower() in _LIST_SUFFIXES:
            return True
        if not source.is_file() or source.suffix == ".json":
            return False
        with source.open("rb") as stream:
            first_bytes = stream.read(4096)
    except OSError:
        return False  # the code that reads USB keys reports the error
    return first_bytes.startswith(_ZIP_MAGIC) or (
        b"\0" not in first_bytes and has_mac(first_bytes.decode("latin-1"))
    )


def read_sheet(source: Path, sheet: str | None = None) -> Sheet:
    """Return the rows of a list; ``sheet`` selects a worksheet of a workbook.

    :raises B2ctError: the file is damaged, or of a kind that b2ct does not read.
    """
    content = read_bytes(source, MAX_WORKBOOK_BYTES, SAVE_ONLY_LIST_HINT)
    suffix = source.suffix.lower()
    if content.startswith(_COMPOUND_FILE_MAGIC):
        raise B2ctError(
            f"{source} is an old Excel workbook (.xls), or one with a password",
            f"{_RESAVE_HINT}, without a password",
        )
    if suffix in (".xls", ".xlsb", ".ods", ".numbers"):
        raise B2ctError(f"{source}: b2ct does not read {suffix} files", _RESAVE_HINT)
    if content.startswith(_ZIP_MAGIC) or suffix in (".xlsx", ".xlsm"):
        return _select_sheet(_read_workbook(content, source), source, sheet)
    if sheet is not None:
        raise B2ctError(f"--sheet: {source} is not a workbook", "leave the option out")
    if len(content) > _MAX_TEXT_BYTES:
        raise B2ctError(f"{source} is larger than {_MAX_TEXT_BYTES >> 20} MiB", SAVE_ONLY_LIST_HINT)
    return Sheet(str(source), _parse_csv(_decode_text(content, str(source)), str(source)))


def _decode_text(content: bytes, file: str) -> str:
    """Decode a text file, and normalise its line endings."""
    # Ctrl-Z ends the files of DOS programs.
    text = re.sub(r"\r\n?", "\n", decode_text(content).lstrip("\ufeff").rstrip("\x1a"))
    if "\0" in text:
        line = text.count("\n", 0, text.index("\0")) + 1
        raise ProblemsError(
            [Problem(file, line, "this is not text: it has a zero byte", _RESAVE_HINT)]
        )
    return text


def _parse_csv(text: str, file: str) -> tuple[Row, ...]:
    """Parse delimited text into its non-empty rows, with cleaned cells."""
    # Excel's way to declare the separator
    if sep_directive := re.match(r'"?sep=([^"\n]).*', text, re.IGNORECASE):
        separator = sep_directive[1]
        text = text[sep_directive.end() :]
    else:
        separator = _detect_separator(text.split("\n"))
    rows = []
    # Append empty lines: they parse as an empty row, unless a quote is still open.
    lines = io.StringIO(text + "\n\n").readlines()
    reader = csv.reader(lines, delimiter=separator, skipinitialspace=True)
    line = 1
    width = 0
    try:
        for cells in reader:
            has_open_quote = bool(cells) and reader.line_num == len(lines)
            if has_open_quote or any(_has_swallowed_rows(cell, separator) for cell in cells):
                raise csv.Error
            # Ignore empty trailing cells: spreadsheets may write separators up to their last
            # column.
            if filled_columns := [
                column_number for column_number, cell in enumerate(cells, 1) if cell
            ]:
                rows.append(Row(line, tuple(cells)))
                width = max(width, filled_columns[-1])
                require_small_table(file, len(rows), width)
            line = reader.line_num + 1
    except csv.Error:  # also a cell of more than 128 KiB
        hint = 'add the missing ", or remove the one that begins the cell'
        raise ProblemsError([Problem(file, line, "a quote is not closed", hint)]) from None
    cleaned_rows = (Row(row.line, tuple(map(clean_cell, row.cells[: width + 1]))) for row in rows)
    return tuple(row for row in cleaned_rows if any(row.cells))


def _detect_separator(lines: list[str]) -> str:
    """Return the separator that isolates the most MAC addresses.

    Lines without a MAC address are ignored, because titles and notes may contain other separators.
    ``csv.Sniffer`` fails on such a title line, and splits at decimal commas.
    """
    sample_lines = [line for line in lines if has_mac(line)]
    sample_lines = sample_lines or [line for line in lines if line.strip()]

    def score(separator: str) -> tuple[int, int]:
        """Return (isolated MAC addresses, all cells) that this separator gives, as counts."""
        cells = [cell.strip(' "') for cell in separator.join(sample_lines).split(separator)]
        mac_count = sum(is_mac(mac) for cell in cells for mac in split_macs(clean_cell(cell)))
        return mac_count, len(cells)

    def is_in_half_of_lines(separator: str) -> bool:
        return 2 * sum(separator in line for line in sample_lines) >= len(sample_lines)

    candidates = [separator for separator in _SEPARATORS if is_in_half_of_lines(separator)]
    is_one_column = all(is_mac(clean_cell(line).strip('"')) for line in sample_lines)
    is_one_column |= not any(" " in line.strip() for line in sample_lines[1:] or sample_lines)
    if not candidates and is_one_column:
        return ","
    return max(candidates or " ", key=score)


def _has_swallowed_rows(cell: str, separator: str) -> bool:
    """Return whether an unclosed quote has merged later server rows into this cell.

    The CSV parser then reads on to the next quote, so a later line of the cell has a MAC address as
    one of its fields.
    """
    continuation_lines = [line for line in cell.split("\n")[1:] if separator in line]
    fields = separator.join(continuation_lines).split(separator)
    return separator != " " and any(is_mac(field.strip()) for field in fields)


def _read_workbook(content: bytes, source: Path) -> dict[str, tuple[bool, tuple[Row, ...]]]:
    """Return (is visible, rows) for each worksheet, by title."""
    from b2ct.discover.workbook import Workbook  # openpyxl is slow to import

    try:
        with warnings.catch_warnings(action="ignore"):  # about styles and extensions
            sheets = Workbook(content, str(source)).sheets()
            return {
                title: (visible, tuple(_sheet_rows(cells, struck)))
                for title, visible, cells, struck in sheets
            }
    except B2ctError:
        raise
    except Exception:  # openpyxl lets any zip, XML or internal exception through
        raise B2ctError(f"{source} is damaged, or is not an .xlsx workbook", _RESAVE_HINT) from None


def _sheet_rows(rows: dict[int, dict[int, str]], struck: dict[int, set[int]]) -> Iterator[Row]:
    """Yield the rows of a sparse {line: {column: text}} table, padded to the same width."""
    width = max((max(cells) for cells in rows.values()), default=0)
    for line, cells in sorted(rows.items()):
        texts = tuple(cells.get(column, "") for column in range(1, width + 1))
        yield Row(line, texts, frozenset(column - 1 for column in struck.get(line, ())))


def _titles_with(is_wanted: Callable[[str], bool], sheets: dict[str, tuple[Row, ...]]) -> list[str]:
    """Return the titles of the worksheets that have a wanted cell."""
    return [
        title
        for title, rows in sheets.items()
        if any(is_wanted(cell) for row in rows for cell in row.cells)
    ]


def _select_sheet(
    sheets: dict[str, tuple[bool, tuple[Row, ...]]], source: Path, sheet_name: str | None
) -> Sheet:
    """Return the named worksheet, or else the only visible one with MACs or serial numbers."""
    if sheet_name is not None:
        titles = [title for title in sheets if title.casefold() == sheet_name.casefold()]
        if not titles:
            raise B2ctError(f"{source} has no sheet {sheet_name!r}", f"it has: {', '.join(sheets)}")
    else:
        visible_sheets = {
            title: rows for title, (visible, rows) in sheets.items() if visible and rows
        }
        titles = (
            _titles_with(has_mac, visible_sheets)
            or _titles_with(is_serial_header, visible_sheets)
            or list(visible_sheets)[:1]
        )
    if len(titles) > 1:
        raise B2ctError(
            f"{source} has several sheets with servers: {', '.join(titles)}",
            f"name one: --sheet {titles[0]!r}",
        )
    if not titles:
        return Sheet(str(source), ())
    _, selected_rows = sheets[titles[0]]
    return Sheet(f"{source}[{printable(titles[0])}]", selected_rows)
