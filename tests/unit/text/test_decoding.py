"""Tests of decoding text files as editors and spreadsheets save them."""

from __future__ import annotations

import pytest

from b2ct.text.decoding import decode_text

ROW = "n0,CZ0,{},a6:ad:9e:19:6a:29\r\n"


@pytest.mark.parametrize(
    "encoding", ["utf-8", "utf-8-sig", "utf-16", "utf-16-le", "utf-16-be", "utf-32"]
)
@pytest.mark.parametrize("cell", ["R3", "München", "\u200b", "✓", "東京"])
def test_short_unicode_text_is_read_exactly(encoding: str, cell: str) -> None:
    assert decode_text(ROW.format(cell).encode(encoding)) == ROW.format(cell)


def test_windows_1252_keeps_the_signs_that_latin_1_lacks() -> None:
    assert decode_text(ROW.format("5 € – ü").encode("cp1252")) == ROW.format("5 € – ü")


def test_another_code_page_only_garbles_accents() -> None:
    assert decode_text(ROW.format("ü").encode("cp850")) == ROW.format("\ufffd")


def test_damaged_utf_16_keeps_a_zero_byte_for_the_caller_to_refuse() -> None:
    assert "\0" in decode_text(ROW.encode("utf-16")[:-1])
