"""Tests of the media catalogue: the entries that b2ct ships, and those that a site adds."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

from b2ct.downloads.catalogue import FileEntry, NetbootEntry, load_catalogue, parse
from b2ct.errors import B2ctError, ProblemsError
from b2ct.model.nodes.releases import ReleaseId

VALID_ENTRY = """\
- id: mine
  title: Mine
  addresses: [https://example.org/iso]
  file: mine.iso
  signature: none
"""


def test_every_release_has_a_catalogue_entry() -> None:
    catalogue = load_catalogue()
    for release in ReleaseId:
        assert catalogue.get_file(release.value).id == release.value
    for entry_id in ("debian-12-netboot", "debian-13-netboot"):
        assert isinstance(catalogue.get(entry_id), NetbootEntry)


def test_shipped_entries_use_https_and_full_key_fingerprints() -> None:
    for entry in load_catalogue().entries:
        if isinstance(entry, NetbootEntry):
            assert entry.mirror.startswith("https://")
            continue
        addresses = [*entry.addresses, *([entry.key.address] if entry.key else [])]
        assert all(address.startswith("https://") for address in addresses)
        if entry.signed:
            assert entry.key is not None
            assert re.fullmatch("[0-9A-F]{40}", entry.key.fingerprint or "")
        else:
            # An unsigned entry has a note: its checksum is pinned, or the note says why it cannot
            # be.
            assert entry.note
        assert all(address.endswith("/") for address in entry.addresses)


def test_only_eol_centos_6_accepts_an_expired_key() -> None:
    entries = [
        entry for entry in load_catalogue().entries if isinstance(entry, FileEntry) and entry.key
    ]
    assert [entry.id for entry in entries if entry.key and entry.key.accept_expired] == ["centos-6"]


INVALID_LINES = [
    ("sha256: 12ab", 6, "sha256: a SHA256 is 64 hex digits"),
    ("size_limit: 1", 6, "size_limit: unknown key; remove it"),
    ("adresses: [x]", 6, "adresses: unknown key; did you mean addresses?"),
    ("sha256:\n    - 1", 7, "sha256: Input should be a valid string"),
    ("key: {address: https://x/k}", 1, "`key` has no use with `signature: none`"),
    ("file: ../etc/passwd", 6, "'../etc/passwd' has a character that is not allowed here"),
    ("file: a*.iso", 1, "a * in `file` is filled in from a signed list"),
    ("addresses: [ftp://example.org/]", 6, "an address begins with https://"),
    ("addresses: []", 6, "at least 1 item"),
    ("signature: inline", 1, "a signature needs `checksums`"),
    ("kind: floppy", 6, "kind: "),
]


@pytest.mark.parametrize(
    ("line", "line_number", "message"), INVALID_LINES, ids=[line for line, _, _ in INVALID_LINES]
)
def test_invalid_entry_is_reported_with_file_and_line(
    line: str, line_number: int, message: str
) -> None:
    """The invalid line replaces the valid one with its key, and is padded to be line 6."""
    key = line.partition(":")[0]
    other_lines = [
        valid_line
        for valid_line in VALID_ENTRY.splitlines()
        if not valid_line.strip().startswith(f"{key}:")
    ]
    text = "\n".join([*other_lines, *(["  #"] * (5 - len(other_lines))), f"  {line}"]) + "\n"
    with pytest.raises(ProblemsError) as caught:
        parse(text, "my.yml")
    problems = [str(problem) for problem in caught.value.problems]
    assert any(
        problem.startswith(f"my.yml:{line_number}: ") and message in problem for problem in problems
    ), problems


def test_fingerprint_is_normalized_and_short_key_id_is_refused() -> None:
    text = (
        VALID_ENTRY.replace("none", "inline")
        + "  checksums: S\n  key: {address: https://x/k, fingerprint: %s}\n"
    )
    spaced = "bf18 ac28 7617 8908 d6e7  1267 d36c b86c b86b 3716"
    entry = parse(text % spaced, "f")[0]
    assert isinstance(entry, FileEntry)
    assert entry.key is not None
    assert entry.key.fingerprint == "BF18AC2876178908D6E71267D36CB86CB86B3716"
    with pytest.raises(ProblemsError) as caught:
        parse(text % "B86B3716", "f")
    assert "f:7: key.fingerprint: a fingerprint is 40 hex digits" in str(caught.value.problems[0])


def test_all_catalogue_errors_are_reported_in_one_run() -> None:
    """Line 6 has an unknown key, line 12 is not a mapping, and line 13 repeats an ID."""
    with pytest.raises(ProblemsError) as caught:
        parse(VALID_ENTRY + "  nonsense: 1\n" + VALID_ENTRY + "- 7\n" + VALID_ENTRY, "f")
    assert [problem.line for problem in caught.value.problems] == [6, 12, 13]


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("- [", "f:1: not YAML"),
        ("id: x", "f:1: a catalogue is a list of media; begin each medium with `- id: …`"),
    ],
)
def test_invalid_yaml_or_non_list_catalogue_is_refused(text: str, message: str) -> None:
    with pytest.raises(ProblemsError) as caught:
        parse(text, "f")
    assert str(caught.value.problems[0]).startswith(message)


def test_site_catalogue_adds_entries_and_overrides_shipped_ones(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    file = tmp_path / "config/b2ct/catalogue.yml"
    file.parent.mkdir(parents=True)
    file.write_text(VALID_ENTRY + VALID_ENTRY.replace("id: mine", "id: debian-12"))
    catalogue = load_catalogue()
    assert catalogue.get("mine").title == "Mine"
    assert catalogue.get("debian-12").title == "Mine"
    assert catalogue.get("debian-13").title != "Mine"
    monkeypatch.setenv("B2CT_CATALOGUE", str(tmp_path / "none.yml"))
    with pytest.raises(B2ctError, match="B2CT_CATALOGUE names"):
        load_catalogue()


def test_mistyped_catalogue_id_gets_a_suggestion() -> None:
    with pytest.raises(B2ctError) as caught:
        load_catalogue().get("almalinux9")
    assert caught.value.hint == "did you mean almalinux-9?"
