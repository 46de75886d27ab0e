"""Tests of parsing checksum lists in the formats that distributions use."""

from __future__ import annotations

import pytest

from b2ct.downloads.checksums import ListedFile, newest_match, parse_checksums
from b2ct.errors import B2ctError

SHA_A = "a" * 64
SHA_B = "b" * 64
C = "c" * 64


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        (f"SHA256 (x.iso) = {SHA_A}\n", (ListedFile("x.iso", SHA_A),)),
        (f"{SHA_A}  x.iso\n", (ListedFile("x.iso", SHA_A),)),
        (f"{SHA_A} *x.iso\r\n", (ListedFile("x.iso", SHA_A),)),
        (f"{SHA_A.upper()}  ./iso/x.iso\n", (ListedFile("x.iso", SHA_A),)),
        (
            f"# x.iso: 12 bytes\nSHA256 (x.iso) = {SHA_A}\n{SHA_B}  y.iso",
            (ListedFile("x.iso", SHA_A), ListedFile("y.iso", SHA_B)),
        ),
        (
            f"MD5 (x.iso) = {SHA_A[:32]}\nSHA512 (x.iso) = {SHA_A}{SHA_B}\n{SHA_A}{SHA_B} "
            f" x.iso\n{SHA_A[:40]}  x.iso\n",
            (),
        ),
        (f"SHA256 (x.iso) = {SHA_A}\nSHA256 (x.iso) = {SHA_A}\n", (ListedFile("x.iso", SHA_A),)),
    ],
)
def test_bsd_and_gnu_sha256_lines_are_parsed_and_other_hashes_ignored(
    text: str, expected: tuple[ListedFile, ...]
) -> None:
    assert parse_checksums(text) == expected


def test_two_digests_for_one_name_are_refused() -> None:
    with pytest.raises(B2ctError, match=r"two SHA256 for x\.iso"):
        parse_checksums(f"SHA256 (x.iso) = {SHA_A}\n{SHA_B}  x.iso\n")


def test_newest_match_picks_highest_version_that_fits_the_pattern() -> None:
    names = ["debian-13.9.0-amd64-netinst.iso", "debian-13.10.0-amd64-netinst.iso"]
    names += ["debian-edu-13.11.0-amd64-netinst.iso", "debian-mac-13.12.0-amd64-netinst.iso"]
    files = tuple(ListedFile(name, SHA_A) for name in names)
    chosen = newest_match(files, "debian-13.*-amd64-netinst.iso")
    assert chosen is not None
    assert chosen.name == "debian-13.10.0-amd64-netinst.iso"
    assert newest_match(files, "debian-12.*-amd64-netinst.iso") is None
