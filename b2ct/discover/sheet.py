"""Read the cells of a list as spreadsheets save it: text with separators, or an xlsx workbook."""

from __future__ import annotations

import codecs
import csv
import io
import re
import warnings
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from b2ct.discover.cells import cleaned, has_mac, is_mac
from b2ct.discover.size import LARGEST_WORKBOOK, ONLY_THE_LIST, demand_small_table
from b2ct.errors import B2ctError, Problem, ProblemsError
from b2ct.load.site import read_bytes
from b2ct.node.user_text import printable

_ENDINGS: Final = (".csv", ".tsv", ".txt", ".xlsx", ".xlsm", ".xls", ".xlsb", ".ods", ".numbers")
_LARGEST_TEXT: Final = 1 << 20
_ZIP: Final = b"PK\x03\x04"
#: The container of .xls, and of every workbook with a password.
_COMPOUND_FILE: Final = b"\xd0\xcf\x11\xe0"
#: UTF-32 stands first: its mark begins with that of UTF-16.
_MARKS: Final = (
    (codecs.BOM_UTF32_LE, "utf-32"),
    (codecs.BOM_UTF32_BE, "utf-32"),
    (codecs.BOM_UTF16_LE, "utf-16"),
    (codecs.BOM_UTF16_BE, "utf-16"),
)
_SEPARATORS: Final = ",;\t|"
_SAVE: Final = "open it in your spreadsheet program and save it as CSV or .xlsx"


@dataclass(frozen=True)
class Row:
    """A row that is not empty, and the line where it begins."""

    line: int
    cells: tuple[str, ...]

    def __getitem__(self, column: int) -> str:
        return self.cells[column] if column < len(self.cells) else ""


@dataclass(frozen=True)
class Sheet:
    """The rows of a list. ``name`` is the file, and in a workbook the sheet, for messages."""

    name: str
    rows: tuple[Row, ...]

    def refusal(self, line: int, message: str, hint: str) -> ProblemsError:
        """Return the error for a problem that ends the reading."""
        return ProblemsError([Problem(self.name, line, message, hint)])


def is_list(source: Path) -> bool:
    """Return whether a file is a list of servers, and not a key or a folder of records."""
    try:
        if source.is_dir():
            return False
        if source.suffix.lower() in _ENDINGS:
            return True
        if not source.is_file() or source.suffix == ".json":
            return False
        with source.open("rb") as stream:
            start = stream.read(4096)
    except OSError:
        return False  # the reader of keys says why
    return start.startswith(_ZIP) or (b"\0" not in start and has_mac(start.decode("latin-1")))


def read_sheet(source: Path, sheet: str | None = None) -> Sheet:
    """Return the rows of a list; ``sheet`` names one of a workbook.

    :raises B2ctError: the file is damaged, or of a kind that b2ct does not read.
    """
    content = read_bytes(source, LARGEST_WORKBOOK, ONLY_THE_LIST)
    ending = source.suffix.lower()
    if content.startswith(_COMPOUND_FILE):
        raise B2ctError(
            f"{source} is an old Excel workbook (.xls), or one with a password",
            f"{_SAVE}, without a password",
        )
    if ending in (".xls", ".xlsb", ".ods", ".numbers"):
        raise B2ctError(f"{source}: b2ct does not read {ending} files", _SAVE)
    if content.startswith(_ZIP) or ending in (".xlsx", ".xlsm"):
        return _one_of(_workbook(content, source), source, sheet)
    if sheet is not None:
        raise B2ctError(f"--sheet: {source} is not a workbook", "leave the option out")
    if len(content) > _LARGEST_TEXT:
        raise B2ctError(f"{source} is larger than {_LARGEST_TEXT >> 20} MiB", ONLY_THE_LIST)
    return Sheet(str(source), _text_rows(_decoded(content, str(source)), str(source)))


def _decoded(content: bytes, file: str) -> str:
    encoding = next((name for mark, name in _MARKS if content.startswith(mark)), None)
    if encoding is None and content.count(0) > len(content) / 3:
        encoding = "utf-16-le" if content[0] else "utf-16-be"
    try:
        text = content.decode(encoding or "utf-8")
    except UnicodeDecodeError:
        if encoding:
            raise B2ctError(f"{file} is damaged {encoding.upper()} text", _SAVE) from None
        # Excel's "CSV" in the West. Names and addresses are ASCII, so the same in all code pages.
        text = content.removeprefix(codecs.BOM_UTF8).decode("cp1252", "replace")
    # Ctrl-Z ends the files of DOS programs.
    text = re.sub(r"\r\n?", "\n", text.lstrip("\ufeff").rstrip("\x1a"))
    if "\0" in text:
        line = text.count("\n", 0, text.index("\0")) + 1
        raise ProblemsError([Problem(file, line, "this is not text: it has a zero byte", _SAVE)])
    return text


def _text_rows(text: str, file: str) -> tuple[Row, ...]:
    if named := re.match(r'"?sep=([^"\n]).*', text, re.IGNORECASE):  # Excel's way to name it
        separator = named[1]
        text = text[named.end() :]
    else:
        separator = _separator(text.split("\n"))
    rows = []
    # The added empty lines are a row, unless a quote is still open.
    lines = io.StringIO(text + "\n\n").readlines()
    reader = csv.reader(lines, delimiter=separator, skipinitialspace=True)
    line = 1
    width = 0
    try:
        for cells in reader:
            has_open_quote = bool(cells) and reader.line_num == len(lines)
            if has_open_quote or any(_holds_a_row(cell, separator) for cell in cells):
                raise csv.Error
            # Spreadsheets may write separators up to their last column.
            if used := [number for number, cell in enumerate(cells, 1) if cell]:
                rows.append(Row(line, tuple(cells)))
                width = max(width, used[-1])
                demand_small_table(file, len(rows), width)
            line = reader.line_num + 1
    except csv.Error:  # also a cell of more than 128 KiB
        hint = 'add the missing ", or remove the one that begins the cell'
        raise ProblemsError([Problem(file, line, "a quote is not closed", hint)]) from None
    filled = (Row(row.line, tuple(map(cleaned, row.cells[: width + 1]))) for row in rows)
    return tuple(row for row in filled if any(row.cells))


def _separator(lines: list[str]) -> str:
    """Return the separator that sets most MAC addresses apart; titles and notes have others."""
    listed = [line for line in lines if has_mac(line)] or lines

    def rank(separator: str) -> tuple[int, int]:
        cells = [cell.strip(' "') for line in listed for cell in line.split(separator)]
        return sum(is_mac(cleaned(cell)) for cell in cells), len(cells)

    def is_in_half_of_lines(separator: str) -> bool:
        return 2 * sum(separator in line for line in listed) >= len(listed)

    candidates = [separator for separator in _SEPARATORS if is_in_half_of_lines(separator)]
    if not candidates and all(is_mac(cleaned(line).strip('"')) for line in listed):
        return ","  # one column
    return max(candidates or " ", key=rank)


def _holds_a_row(cell: str, separator: str) -> bool:
    """Return whether a quote has swallowed the next servers, up to another quote."""
    later = [line.split(separator) for line in cell.split("\n")[1:] if separator in line]
    return separator != " " and any(is_mac(part.strip()) for parts in later for part in parts)


def _workbook(content: bytes, source: Path) -> dict[str, tuple[bool, tuple[Row, ...]]]:
    """Return each sheet by its title: whether it is visible, and its rows."""
    from b2ct.discover.workbook import Workbook  # openpyxl is slow to import

    try:
        with warnings.catch_warnings(action="ignore"):  # about styles and extensions
            sheets = Workbook(content, str(source)).sheets()
            return {title: (visible, tuple(_sheet_rows(cells))) for title, visible, cells in sheets}
    except B2ctError:
        raise
    except Exception:  # openpyxl passes on whatever zip, XML and its own classes raise
        raise B2ctError(f"{source} is damaged, or is not an .xlsx workbook", _SAVE) from None


def _sheet_rows(rows: dict[int, dict[int, str]]) -> Iterator[Row]:
    width = max((max(cells) for cells in rows.values()), default=0)
    for line, cells in sorted(rows.items()):
        yield Row(line, tuple(cells.get(column, "") for column in range(1, width + 1)))


def _one_of(
    sheets: dict[str, tuple[bool, tuple[Row, ...]]], source: Path, wanted: str | None
) -> Sheet:
    if wanted is not None:
        titles = [title for title in sheets if title.casefold() == wanted.casefold()]
        if not titles:
            raise B2ctError(f"{source} has no sheet {wanted!r}", f"it has: {', '.join(sheets)}")
    else:
        filled = {title: rows for title, (visible, rows) in sheets.items() if visible and rows}
        titles_with_macs = [
            title
            for title, rows in filled.items()
            if any(has_mac(cell) for row in rows for cell in row.cells)
        ]
        titles = titles_with_macs or list(filled)[:1]
    if len(titles) > 1:
        raise B2ctError(
            f"{source} has several sheets with MAC addresses: {', '.join(titles)}",
            f"name one: --sheet {titles[0]!r}",
        )
    if not titles:
        return Sheet(str(source), ())
    _, selected_rows = sheets[titles[0]]
    return Sheet(f"{source}[{printable(titles[0])}]", selected_rows)
