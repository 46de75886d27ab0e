"""Lists of servers that are too large in some respect are refused, in little memory."""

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

SHEET = "xl/worksheets/sheet1.xml"
END = "</sheetData>"
ONE = "<c><v>1</v></c>"


def changed(old: str = "", new: str = "", part: str = SHEET, **more: str) -> bytes:
    """Return a workbook with two servers, with a text replaced in one part, and further parts."""
    content = io.BytesIO()
    with (
        zipfile.ZipFile(io.BytesIO(workbook(servers=ROWS))) as plain,
        zipfile.ZipFile(content, "w", zipfile.ZIP_DEFLATED) as archive,
    ):
        parts = {name: plain.read(name).decode() for name in plain.namelist()}
        assert old in parts[part]
        for name, text in (parts | {part: parts[part].replace(old, new, 1)} | more).items():
            archive.writestr(name, text)
    return content.getvalue()


def rows(text: str) -> bytes:
    return changed(END, text + END)


def merged(*ranges: str) -> bytes:
    listed = "".join(f"<mergeCell ref='{one}'/>" for one in ranges)
    return changed(END, f"{END}<mergeCells>{listed}</mergeCells>")


def understated() -> bytes:
    """Return a workbook whose directory gives a part of 400 MiB as small."""
    content = io.BytesIO()
    with (
        zipfile.ZipFile(content, "w", zipfile.ZIP_DEFLATED, compresslevel=1) as archive,
        archive.open("[Content_Types].xml", "w") as part,
    ):
        part.writelines([bytes(1 << 20)] * 400)
    struct.pack_into("<I", content.getbuffer(), content.getvalue().rindex(b"PK\1\2") + 24, 100)
    return content.getvalue()


def inline(text: str) -> str:
    return f'<row><c t="inlineStr"><is><t>{text}</t></is></c></row>'


STYLES = "xl/styles.xml"
TOO_LARGE: dict[str, tuple[Callable[[], bytes], str]] = {
    "one merged range": (lambda: merged("A9:XFD1048576"), "merged cells"),
    "many merged ranges": (lambda: merged(*["A9:Z9000"] * 900), "merged cells"),
    "last column": (lambda: rows('<row r="9"><c r="XFD9"><v>1</v></c></row>'), "700 columns"),
    "long row": (lambda: rows(f"<row>{ONE * 400_000}</row>"), "700 columns"),
    "rows": (lambda: rows(f"<row>{ONE}</row>" * 200_000), "100,000 rows"),
    "area": (lambda: rows('<row><c r="ZA9"><v>1</v></c></row>' * 90_000), "2,000,000 cells"),
    "other part": (lambda: changed(sheet=" " * (17 << 20)), "16 MiB"),
    "parts": (lambda: changed(**dict.fromkeys(map(str, range(9000)), "")), "5,000 parts"),
    "elements": (lambda: rows("<c/>" * 3_000_000), "elements"),
    "styles": (lambda: changed("</cellXfs>", "<xf/>" * 900_000 + "</cellXfs>", STYLES), "elements"),
    "entities": (lambda: changed("<worksheet", "<!DOCTYPE a><worksheet"), "DOCTYPE"),
    "namespace": (lambda: rows(f"<row xmlns='{'a' * 99_000}'/>"), "namespace"),
    "long cell": (lambda: rows(inline("\ufdfa" * 5_000_000)), "32,767 characters"),
    "much text": (lambda: rows(inline("\ufdfa" * 30_000) * 150), "characters in one"),
    "understated": (understated, "is damaged"),
}


@pytest.mark.slow
@pytest.mark.parametrize("case", TOO_LARGE)
def test_a_workbook_that_is_too_large(tmp_path: Path, case: str) -> None:
    make, cause = TOO_LARGE[case]
    (tmp_path / "a.xlsx").write_bytes(make())
    (tmp_path / "site.yml").write_text(SITE)
    told = refusal_in_300_mb(tmp_path, "discover", "a.xlsx", "site.yml", "--yes")
    assert "error: a.xlsx" in told and cause in told and "hint: " in told


def test_a_text_that_is_too_wide(tmp_path: Path) -> None:
    (tmp_path / "a.csv").write_text(SERVERS_CSV + "a," * 200_000 + "\n" + "a\n" * 200_000)
    (tmp_path / "site.yml").write_text(SITE)
    assert "a.csv has more than" in refusal_in_300_mb(tmp_path, "discover", "a.csv", "site.yml")


def test_ranges_that_only_look_large_are_not_filled(tmp_path: Path) -> None:
    link = '<hyperlinks><hyperlink ref="A1:Z9000" location="A1"/></hyperlinks>'
    far = '<row r="1048576"><c r="XFD1048576" s="0"/></row>'
    title = '<mergeCells><mergeCell ref="A8:XFD8"/></mergeCells>'
    (tmp_path / "a.xlsx").write_bytes(changed(END, far + END + title + link))
    assert [list(row.cells) for row in read_sheet(tmp_path / "a.xlsx").rows] == ROWS


def test_a_long_list_is_read(tmp_path: Path) -> None:
    (tmp_path / "a.xlsx").write_bytes(rows(f"<row>{ONE * 20}</row>" * 5000))
    last = read_sheet(tmp_path / "a.xlsx").rows[-1]
    assert (last.line, last.cells) == (5003, ("1",) * 20)
