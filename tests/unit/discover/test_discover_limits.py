"""Oversized server lists are refused without using much memory."""

from __future__ import annotations

import io
import struct
import zipfile
from collections.abc import Callable
from pathlib import Path

import pytest

from b2ct.discover.sheet import read_sheet
from tests.support.limited import refusal_in_300_mb
from tests.support.sites.server_lists import ROWS, SERVERS_CSV, SITE, workbook

pytestmark = pytest.mark.integration

SHEET_PART = "xl/worksheets/sheet1.xml"
SHEET_DATA_END = "</sheetData>"
ONE_CELL = "<c><v>1</v></c>"


def edited_workbook(
    old: str = "", new: str = "", part: str = SHEET_PART, **extra_parts: str
) -> bytes:
    """Return a two-server workbook with ``old`` replaced in one part, plus any extra parts."""
    content = io.BytesIO()
    with (
        zipfile.ZipFile(io.BytesIO(workbook(servers=ROWS))) as original,
        zipfile.ZipFile(content, "w", zipfile.ZIP_DEFLATED) as archive,
    ):
        parts = {name: original.read(name).decode() for name in original.namelist()}
        assert old in parts[part]
        for name, text in (parts | {part: parts[part].replace(old, new, 1)} | extra_parts).items():
            archive.writestr(name, text)
    return content.getvalue()


def workbook_with_rows(rows_xml: str) -> bytes:
    return edited_workbook(SHEET_DATA_END, rows_xml + SHEET_DATA_END)


def workbook_with_merges(*ranges: str) -> bytes:
    merge_xml = "".join(f"<mergeCell ref='{cell_range}'/>" for cell_range in ranges)
    return edited_workbook(SHEET_DATA_END, f"{SHEET_DATA_END}<mergeCells>{merge_xml}</mergeCells>")


def zip_bomb_workbook() -> bytes:
    """Return a workbook whose ZIP directory declares a 400 MiB part as 100 bytes."""
    content = io.BytesIO()
    with (
        zipfile.ZipFile(content, "w", zipfile.ZIP_DEFLATED, compresslevel=1) as archive,
        archive.open("[Content_Types].xml", "w") as part,
    ):
        part.writelines([bytes(1 << 20)] * 400)
    struct.pack_into("<I", content.getbuffer(), content.getvalue().rindex(b"PK\1\2") + 24, 100)
    return content.getvalue()


def text_row(text: str) -> str:
    """Return the XML of a row with one inline string cell."""
    return f'<row><c t="inlineStr"><is><t>{text}</t></is></c></row>'


STYLES_PART = "xl/styles.xml"
TOO_LARGE: dict[str, tuple[Callable[[], bytes], str]] = {
    "one merged range": (lambda: workbook_with_merges("A9:XFD1048576"), "merged cells"),
    "many merged ranges": (lambda: workbook_with_merges(*["A9:Z9000"] * 900), "merged cells"),
    "last column": (
        lambda: workbook_with_rows('<row r="9"><c r="XFD9"><v>1</v></c></row>'),
        "700 columns",
    ),
    "long row": (lambda: workbook_with_rows(f"<row>{ONE_CELL * 400_000}</row>"), "700 columns"),
    "rows": (lambda: workbook_with_rows(f"<row>{ONE_CELL}</row>" * 200_000), "100,000 rows"),
    "area": (
        lambda: workbook_with_rows('<row><c r="ZA9"><v>1</v></c></row>' * 90_000),
        "2,000,000 cells",
    ),
    "other part": (lambda: edited_workbook(sheet=" " * (17 << 20)), "16 MiB"),
    "parts": (lambda: edited_workbook(**dict.fromkeys(map(str, range(9000)), "")), "5,000 parts"),
    "elements": (lambda: workbook_with_rows("<c/>" * 3_000_000), "elements"),
    "styles": (
        lambda: edited_workbook("</cellXfs>", "<xf/>" * 900_000 + "</cellXfs>", STYLES_PART),
        "elements",
    ),
    "entities": (lambda: edited_workbook("<worksheet", "<!DOCTYPE a><worksheet"), "DOCTYPE"),
    "namespace": (lambda: workbook_with_rows(f"<row xmlns='{'a' * 99_000}'/>"), "namespace"),
    "long cell": (lambda: workbook_with_rows(text_row("\ufdfa" * 5_000_000)), "32,767 characters"),
    "much text": (
        lambda: workbook_with_rows(text_row("\ufdfa" * 30_000) * 150),
        "characters in one",
    ),
    "understated": (zip_bomb_workbook, "is damaged"),
}


@pytest.mark.slow
@pytest.mark.parametrize("case", TOO_LARGE)
def test_oversized_workbook_is_refused_within_300_mb(tmp_path: Path, case: str) -> None:
    """Each workbook exceeds one limit; b2ct must name it while using at most 300 MB of memory."""
    make_workbook, cause = TOO_LARGE[case]
    (tmp_path / "a.xlsx").write_bytes(make_workbook())
    (tmp_path / "site.yml").write_text(SITE)
    error = refusal_in_300_mb(tmp_path, "discover", "a.xlsx", "site.yml", "--yes")
    assert "error: a.xlsx" in error and cause in error and "hint: " in error


def test_csv_with_too_many_columns_is_refused_within_300_mb(tmp_path: Path) -> None:
    (tmp_path / "a.csv").write_text(SERVERS_CSV + "a," * 200_000 + "\n" + "a\n" * 200_000)
    (tmp_path / "site.yml").write_text(SITE)
    assert "a.csv has more than" in refusal_in_300_mb(tmp_path, "discover", "a.csv", "site.yml")


def test_large_but_empty_ranges_are_not_expanded(tmp_path: Path) -> None:
    """A huge hyperlink range, a merged title and a styled last cell must add no rows or cells."""
    link = '<hyperlinks><hyperlink ref="A1:Z9000" location="A1"/></hyperlinks>'
    empty_last_row = '<row r="1048576"><c r="XFD1048576" s="0"/></row>'
    merged_title = '<mergeCells><mergeCell ref="A8:XFD8"/></mergeCells>'
    (tmp_path / "a.xlsx").write_bytes(
        edited_workbook(SHEET_DATA_END, empty_last_row + SHEET_DATA_END + merged_title + link)
    )
    assert [list(row.cells) for row in read_sheet(tmp_path / "a.xlsx").rows] == ROWS


def test_sheet_with_5000_rows_is_read(tmp_path: Path) -> None:
    (tmp_path / "a.xlsx").write_bytes(workbook_with_rows(f"<row>{ONE_CELL * 20}</row>" * 5000))
    last = read_sheet(tmp_path / "a.xlsx").rows[-1]
    assert (last.line, last.cells) == (5003, ("1",) * 20)
