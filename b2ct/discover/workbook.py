"""Read the cells of an xlsx workbook, in limited time and memory.

openpyxl's ``load_workbook`` creates an object for each cell of a merged range, link or comment, and
its read-only mode hides merged ranges. This module therefore calls openpyxl's readers for the
individual parts directly.
"""

from __future__ import annotations

import io
import re
import zipfile
from collections.abc import Iterator
from typing import IO, Any, Final
from xml.etree.ElementTree import iterparse

from openpyxl.reader.excel import ExcelReader
from openpyxl.styles.numbers import BUILTIN_FORMATS, BUILTIN_FORMATS_MAX_SIZE
from openpyxl.styles.stylesheet import Stylesheet
from openpyxl.utils.cell import column_index_from_string, range_boundaries
from openpyxl.worksheet._reader import CELL_TAG, FORMULA_TAG, ROW_TAG, WorkSheetParser
from openpyxl.xml.constants import ARC_STYLE, SHARED_STRINGS
from openpyxl.xml.functions import fromstring

from b2ct.discover.cells import NOT_CALCULATED, clean_cell
from b2ct.discover.size import (
    MAX_WORKBOOK_BYTES,
    require_at_most,
    require_small_table,
    too_large_error,
)
from b2ct.documents import xml_limits

_MAX_PARTS: Final = 5000
_MAX_ELEMENTS: Final = 1_000_000
#: Styles, names and the like take far more time and memory than cells.
_MAX_NON_CELL_ELEMENTS: Final = 100_000
_MAX_MERGED_CELLS: Final = 1_000_000
_MAX_TOTAL_CHARS: Final = 16_000_000
#: Excel's own limit.
_MAX_CELL_CHARS: Final = 32_767
_ZIP_ENTRY_MAGIC: Final = b"PK\x01\x02"
_NON_CELL_ELEMENT: Final = re.compile(rb"<(?!/|(?:\w{1,9}:)?(?:[cvft]|si|is|row)[ />])")
_FILLED_CELL: Final = re.compile(rb"""c r=["']([A-Z]{1,3})[^<>/]{0,99}+>""")
_MERGED_RANGE: Final = re.compile(rb"""mergeCell\s[^<>]{0,99}?ref\s*=\s*["']([$\w:]{1,30})["']""")
_LONG_FORMAT: Final = re.compile(rb"""formatCode\s*+=\s*+(?:"[^"]{999}|'[^']{999})""")

#: The cell texts of a sheet, by row number and column number.
Cells = dict[int, dict[int, str]]


class _SizeCheckedZip(zipfile.ZipFile):
    """A zip file that checks each part against the size limits before openpyxl reads it."""

    def __init__(self, content: bytes, file: str) -> None:
        self._parts: dict[str, bytes] = {}
        self._file_name = file
        self._element_count = 0
        self._non_cell_count = 0
        super().__init__(io.BytesIO(content))
        if sum(entry.file_size for entry in self.infolist()) > MAX_WORKBOOK_BYTES:
            raise too_large_error(
                file, f"more than {MAX_WORKBOOK_BYTES >> 20} MiB when it is unpacked"
            )

    def open(self, name: str | zipfile.ZipInfo, *_: object, **__: object) -> IO[bytes]:
        """Return a part of the archive; on first use, unpack it and check its size limits."""
        entry = self.getinfo(name) if isinstance(name, str) else name
        if entry.filename not in self._parts:
            # zipfile stays within the declared size only for these compression methods, and only if
            # read() is given a size.
            if entry.compress_type not in (zipfile.ZIP_STORED, zipfile.ZIP_DEFLATED):
                raise zipfile.BadZipFile
            with super().open(entry) as part:
                self._parts[entry.filename] = part.read(entry.file_size)
            self._check_limits(xml_limits.ascii_markup(self._parts[entry.filename]))
        return io.BytesIO(self._parts[entry.filename])

    def _check_limits(self, markup: bytes) -> None:
        """Add a part's XML elements to the workbook's totals, and raise if a limit is exceeded.

        Elements other than cells (styles, names, links) have a lower limit, because they take far
        more time and memory.
        """
        if excess := xml_limits.exceeded_limit(markup, _MAX_ELEMENTS):
            raise too_large_error(self._file_name, excess)
        if _LONG_FORMAT.search(markup):
            raise too_large_error(
                self._file_name, "a number format of a thousand characters or more"
            )
        self._element_count += xml_limits.count_elements(markup)
        require_at_most(self._file_name, self._element_count, _MAX_ELEMENTS, "XML elements")
        self._non_cell_count += len(_NON_CELL_ELEMENT.findall(markup))
        unit = "XML elements for styles, links and the like"
        require_at_most(self._file_name, self._non_cell_count, _MAX_NON_CELL_ELEMENTS, unit)


class Workbook:
    """An xlsx workbook. Errors of zipfile, the XML parser and openpyxl are passed on.

    :raises B2ctError: the workbook is too large. Limits that need no parsing are checked first.
    """

    def __init__(self, content: bytes, file: str) -> None:
        """Check the workbook's size, and load its sheet list, styles and shared strings.

        ``file`` is its name for messages. A "part" is a file inside the xlsx zip archive. The cells
        are read later, by :meth:`sheets`.
        """
        self._file = file
        self._char_count = 0
        self._cell_count = 0
        self._merged_cell_count = 0
        require_at_most(file, content.count(_ZIP_ENTRY_MAGIC), _MAX_PARTS, "parts")
        self._archive = archive = _SizeCheckedZip(content, file)
        self._reader = reader = ExcelReader(io.BytesIO(content), keep_links=False)
        reader.archive = archive
        reader.read_manifest()
        reader.read_workbook()
        self._sheets = [
            (sheet, link.target)
            for sheet, link in reader.parser.find_sheets()
            if link.target in archive.NameToInfo and "chartsheet" not in link.Type
        ]
        if len({part for _, part in self._sheets}) < len(self._sheets):
            raise ValueError("several sheets have the same part")
        self._merged_ranges = {part: self._scan_sheet(part) for _, part in self._sheets}
        if strings := reader.package.find(SHARED_STRINGS):
            archive.read(strings.PartName[1:])  # checks the part's limits
        styles = archive.read(ARC_STYLE) if ARC_STYLE in archive.NameToInfo else b"<styleSheet/>"
        self._styles = Stylesheet.from_tree(fromstring(styles))
        struck_fonts = {i for i, font in enumerate(self._styles.fonts) if font.strike}
        self._struck_styles = {
            i for i, style in enumerate(self._styles.cell_styles) if style.fontId in struck_fonts
        }
        reader.read_strings()

    def _scan_sheet(self, part: str) -> list[tuple[range, range]]:
        """Reject a clearly oversized sheet, and return its merged ranges as (rows, columns).

        ``part`` is the sheet's XML file in the archive. It is only searched with regular
        expressions, so that no time is spent on parsing a sheet that is too large.
        """
        markup = xml_limits.ascii_markup(self._archive.read(part))
        column_letters = {column.decode() for column in set(_FILLED_CELL.findall(markup))}
        width = max(map(column_index_from_string, column_letters), default=0)
        require_small_table(self._file, markup.count(b"</row>"), width)
        merged_ranges = []
        for range_name in _MERGED_RANGE.findall(markup):
            left, top, right, bottom = range_boundaries(range_name.decode())
            rows = range(top, bottom + 1)
            columns = range(left, right + 1)
            self._merged_cell_count += len(rows) * max(len(columns), 1)
            require_at_most(self._file, self._merged_cell_count, _MAX_MERGED_CELLS, "merged cells")
            merged_ranges.append((rows, columns))
        return merged_ranges

    def sheets(self) -> Iterator[tuple[str, bool, Cells, dict[int, set[int]]]]:
        """Yield each sheet's title, whether it is visible, and its non-empty cells.

        The last item has the struck-out columns of each row.
        """
        for sheet, part in self._sheets:
            rows: Cells = {}
            width = 0
            struck: dict[int, set[int]] = {}
            for row_number, column, text, style_id in self._read_cells(part):
                if style_id in self._struck_styles:
                    struck.setdefault(row_number, set()).add(column)
                self._count_chars(text)
                if row_number not in rows or column > width:
                    width = max(width, column)
                    rows.setdefault(row_number, {})
                    require_small_table(self._file, len(rows), width, self._cell_count)
                rows[row_number][column] = text
            self._cell_count += len(rows) * width
            for row_numbers, columns in self._merged_ranges[part]:
                self._apply_merged_range(rows, row_numbers, columns)
                if columns.start in struck.get(row_numbers.start, ()):
                    for line in filter(rows.__contains__, row_numbers):
                        struck.setdefault(line, set()).add(columns.start)
            yield sheet.name, sheet.state == "visible", rows, struck

    def _apply_merged_range(self, rows: Cells, lines: range, columns: range) -> None:
        """Repeat a merged cell's text in each row that it spans, in its first column only.

        The value applies to all those rows, but belongs to one column. ``lines`` are the range's
        row numbers. Rows without any content of their own are not filled, and ``rows`` is changed
        in place.
        """
        text = rows.get(lines.start, {}).get(columns.start, "")
        for line in filter(rows.__contains__, lines):
            for column in columns:
                rows[line].pop(column, None)
            if not rows[line] and not (text and line == lines.start):
                del rows[line]
            elif text:
                self._count_chars(text)
                rows[line][columns.start] = text

    def _count_chars(self, text: str) -> None:
        """Add a text's length to the workbook's total; raise if that exceeds the limit."""
        self._char_count += len(text)
        require_at_most(self._file, self._char_count, _MAX_TOTAL_CHARS, "characters of text")

    def _read_cells(self, part: str) -> Iterator[tuple[int, int, str, int]]:
        """Yield the row, column, text and style of each non-empty cell of a sheet."""
        parser = WorkSheetParser(
            None,
            self._reader.shared_strings,
            data_only=True,
            epoch=self._reader.wb.epoch,
            date_formats=self._styles.date_formats,
            timedelta_formats=self._styles.timedelta_formats,
        )
        # Parse cell by cell, because openpyxl's own loop keeps a whole row in memory.
        for event, element in iterparse(self._archive.open(part), ("start", "end")):  # noqa: S314
            if (event, element.tag) == ("start", ROW_TAG):
                parser.row_counter = int(float(element.get("r", parser.row_counter + 1)))
                parser.col_counter = 0
            elif (event, element.tag) == ("end", CELL_TAG):
                cell = parser.parse_cell(element)
                if text := self._cell_text(cell, is_formula=element.find(FORMULA_TAG) is not None):
                    yield cell["row"], cell["column"], text, cell["style_id"]
            if event == "end" and element.tag in (CELL_TAG, ROW_TAG):
                element.clear()

    def _cell_text(self, cell: dict[str, Any], *, is_formula: bool) -> str:
        """Return a cell's text, or ``NOT_CALCULATED`` for a formula without a saved result.

        A whole number keeps the leading zeros of a format such as ``0000``. If the spreadsheet may
        have lost digits of it, it is written with an exponent, so that it does not pass for the
        original.
        """
        value = cell["value"]
        if value is None:
            return NOT_CALCULATED if is_formula and cell["data_type"] == "n" else ""
        if isinstance(value, int | float) and not isinstance(value, bool) and value == int(value):
            number_format = self._number_format(cell["style_id"] or 0)
            # Spreadsheets keep 15 digits, and take the serial number 12E3 for 12000.
            if abs(value) >= 10**15 or "E+" in number_format:
                return f"{value:.5E}"
            padded_width = len(number_format) if set(number_format) == {"0"} else 0
            return str(int(value)).zfill(padded_width)
        require_at_most(self._file, len(str(value)), _MAX_CELL_CHARS, "characters in one cell")
        text = clean_cell(str(value))  # cleaning expands some characters to several
        require_at_most(self._file, len(text), _MAX_CELL_CHARS, "characters in one cell")
        # Count the characters that cleaning removed, because they cost time too.
        self._count_chars(str(value)[len(text) :])
        return text

    def _number_format(self, style_id: int) -> str:
        """Return the number format code of a cell style, such as ``0000`` or ``General``."""
        styles = self._styles.cell_styles
        format_id = styles[style_id].numFmtId if styles else 0
        if format_id >= BUILTIN_FORMATS_MAX_SIZE:
            return str(self._styles.number_formats[format_id - BUILTIN_FORMATS_MAX_SIZE])
        return str(BUILTIN_FORMATS.get(format_id, "General"))
