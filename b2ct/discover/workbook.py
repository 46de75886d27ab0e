"""Read the cells of an xlsx workbook, in limited time and memory.

openpyxl's ``load_workbook`` makes an object for each cell of a merged range, link or comment, and
its read-only mode hides merged ranges. So its readers of the single parts are called here.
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
from b2ct.discover.size import LARGEST_WORKBOOK, demand_at_most, demand_small_table, too_large
from b2ct.documents import xml_limits

_MOST_PARTS: Final = 5000
_MOST_ELEMENTS: Final = 1_000_000
#: Styles, names and the like take far more time and memory than cells.
_MOST_OTHER_ELEMENTS: Final = 100_000
_MOST_MERGED: Final = 1_000_000
_MOST_TEXT: Final = 16_000_000
#: Excel's own limit.
_LONGEST_CELL: Final = 32_767
_ZIP_ENTRY: Final = b"PK\x01\x02"
_OTHER_ELEMENT: Final = re.compile(rb"<(?!/|(?:\w{1,9}:)?(?:[cvft]|si|is|row)[ />])")
_FILLED_CELL: Final = re.compile(rb"""c r=["']([A-Z]{1,3})[^<>/]{0,99}+>""")
_MERGED: Final = re.compile(rb"""mergeCell\s[^<>]{0,99}?ref\s*=\s*["']([$\w:]{1,30})["']""")
_LONG_FORMAT: Final = re.compile(rb"""formatCode\s*+=\s*+(?:"[^"]{999}|'[^']{999})""")

#: The texts of a sheet, by line and column.
Cells = dict[int, dict[int, str]]


class _Archive(zipfile.ZipFile):
    """Judges each part before openpyxl gets it."""

    def __init__(self, content: bytes, file: str) -> None:
        self._parts: dict[str, bytes] = {}
        self._name = file
        self._elements = 0
        self._others = 0
        super().__init__(io.BytesIO(content))
        if sum(one.file_size for one in self.infolist()) > LARGEST_WORKBOOK:
            raise too_large(file, f"more than {LARGEST_WORKBOOK >> 20} MiB when it is unpacked")

    def open(self, name: str | zipfile.ZipInfo, *_: object, **__: object) -> IO[bytes]:
        entry = self.getinfo(name) if isinstance(name, str) else name
        if entry.filename not in self._parts:
            # Only with these methods, and with a size, does zipfile unpack no more than it says.
            if entry.compress_type not in (zipfile.ZIP_STORED, zipfile.ZIP_DEFLATED):
                raise zipfile.BadZipFile
            with super().open(entry) as part:
                self._parts[entry.filename] = part.read(entry.file_size)
            self._judge(xml_limits.markup(self._parts[entry.filename]))
        return io.BytesIO(self._parts[entry.filename])

    def _judge(self, text: bytes) -> None:
        if excess := xml_limits.excess(text, _MOST_ELEMENTS):
            raise too_large(self._name, excess)
        if _LONG_FORMAT.search(text):
            raise too_large(self._name, "a number format of a thousand characters or more")
        self._elements += xml_limits.elements(text)
        demand_at_most(self._name, self._elements, _MOST_ELEMENTS, "XML elements")
        self._others += len(_OTHER_ELEMENT.findall(text))
        what = "XML elements for styles, links and the like"
        demand_at_most(self._name, self._others, _MOST_OTHER_ELEMENTS, what)


class Workbook:
    """A workbook. Its methods raise whatever zip, XML and openpyxl's classes raise.

    :raises B2ctError: it is too large. What can be counted without parsing is counted first.
    """

    def __init__(self, content: bytes, file: str) -> None:
        self._file = file
        self._text = 0
        self._area = 0
        self._merged_area = 0
        demand_at_most(file, content.count(_ZIP_ENTRY), _MOST_PARTS, "parts")
        self._archive = archive = _Archive(content, file)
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
        self._merged = {part: self._survey(part) for _, part in self._sheets}
        if strings := reader.package.find(SHARED_STRINGS):
            archive.read(strings.PartName[1:])  # checks the part's limits
        styles = archive.read(ARC_STYLE) if ARC_STYLE in archive.NameToInfo else b"<styleSheet/>"
        self._styles = Stylesheet.from_tree(fromstring(styles))
        reader.read_strings()

    def _survey(self, part: str) -> list[tuple[range, range]]:
        """Refuse a sheet that is clearly too large; return lines and columns of merged ranges."""
        text = xml_limits.markup(self._archive.read(part))
        letters = {one.decode() for one in set(_FILLED_CELL.findall(text))}
        width = max(map(column_index_from_string, letters), default=0)
        demand_small_table(self._file, text.count(b"</row>"), width)
        merged = []
        for name in _MERGED.findall(text):
            left, top, right, bottom = range_boundaries(name.decode())
            lines = range(top, bottom + 1)
            columns = range(left, right + 1)
            self._merged_area += len(lines) * max(len(columns), 1)
            demand_at_most(self._file, self._merged_area, _MOST_MERGED, "merged cells")
            merged.append((lines, columns))
        return merged

    def sheets(self) -> Iterator[tuple[str, bool, Cells]]:
        """Iterate over the sheets: title, whether it is visible, and the cells with a text."""
        for sheet, part in self._sheets:
            rows: Cells = {}
            width = 0
            for line, column, text in self._cells(part):
                self._count(text)
                if line not in rows or column > width:
                    width = max(width, column)
                    rows.setdefault(line, {})
                    demand_small_table(self._file, len(rows), width, self._area)
                rows[line][column] = text
            self._area += len(rows) * width
            for lines, columns in self._merged[part]:
                self._merge(rows, lines, columns)
            yield sheet.name, sheet.state == "visible", rows

    def _merge(self, rows: Cells, lines: range, columns: range) -> None:
        """A merged cell holds for each of its rows, but is one column's."""
        text = rows.get(lines.start, {}).get(columns.start, "")
        for line in filter(rows.__contains__, lines):
            for column in columns:
                rows[line].pop(column, None)
            if not rows[line] and not (text and line == lines.start):
                del rows[line]
            elif text:
                self._count(text)
                rows[line][columns.start] = text

    def _count(self, text: str) -> None:
        self._text += len(text)
        demand_at_most(self._file, self._text, _MOST_TEXT, "characters of text")

    def _cells(self, part: str) -> Iterator[tuple[int, int, str]]:
        parser = WorkSheetParser(
            None,
            self._reader.shared_strings,
            data_only=True,
            epoch=self._reader.wb.epoch,
            date_formats=self._styles.date_formats,
            timedelta_formats=self._styles.timedelta_formats,
        )
        # Cell by cell, because openpyxl's own loop holds a whole row.
        for event, element in iterparse(self._archive.open(part), ("start", "end")):  # noqa: S314
            if (event, element.tag) == ("start", ROW_TAG):
                parser.row_counter = int(float(element.get("r", parser.row_counter + 1)))
                parser.col_counter = 0
            elif (event, element.tag) == ("end", CELL_TAG):
                cell = parser.parse_cell(element)
                if text := self._shown(cell, is_formula=element.find(FORMULA_TAG) is not None):
                    yield cell["row"], cell["column"], text
            if event == "end" and element.tag in (CELL_TAG, ROW_TAG):
                element.clear()

    def _shown(self, cell: dict[str, Any], *, is_formula: bool) -> str:
        """Return a cell as text; a number that has lost digits is written with its exponent."""
        value = cell["value"]
        if value is None:
            return NOT_CALCULATED if is_formula and cell["data_type"] == "n" else ""
        if isinstance(value, int | float) and not isinstance(value, bool) and value == int(value):
            number_format = self._number_format(cell["style_id"] or 0)
            # Spreadsheets keep 15 digits, and take the serial number 12E3 for 12000.
            if abs(value) >= 10**15 or "E+" in number_format:
                return f"{value:.5E}"
            zeros = len(number_format) if set(number_format) == {"0"} else 0
            return str(int(value)).zfill(zeros)
        demand_at_most(self._file, len(str(value)), _LONGEST_CELL, "characters in one cell")
        text = clean_cell(str(value))  # which writes some characters as many
        demand_at_most(self._file, len(text), _LONGEST_CELL, "characters in one cell")
        # What is cleaned away takes time, too.
        self._count(str(value)[len(text) :])
        return text

    def _number_format(self, style: int) -> str:
        styles = self._styles.cell_styles
        number = styles[style].numFmtId if styles else 0
        if number >= BUILTIN_FORMATS_MAX_SIZE:
            return str(self._styles.number_formats[number - BUILTIN_FORMATS_MAX_SIZE])
        return str(BUILTIN_FORMATS.get(number, "General"))
