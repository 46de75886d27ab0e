"""The local copy of the ban list on the grid compute element (CE)."""

from __future__ import annotations

import pytest

from b2ct.shared.node.programs import grid_gate
from b2ct.shared.node.programs.ban_list import BanList, parse
from tests.support.ansible import role_settings
from tests.support.node.grid_bans import MONTH_AGO, NOW, apply_ban_list


@pytest.fixture
def ban_file(tmp_path):
    """Return the CE's ban file, filled from a first list that bans Eve and Ada."""
    assert apply_ban_list(tmp_path / "listed", parse(b"Eve\n/O=Lab/CN=Ada\n", MONTH_AGO)) == []
    return tmp_path / "listed"


def test_a_newer_list_lifts_a_ban(ban_file):
    """The ban file starts with eve, whom the new list omits. Its first line is a header."""
    assert apply_ban_list(ban_file, parse(b"trudy\nmallory\n", NOW)) == []
    assert ban_file.read_text().splitlines()[1:] == ["mallory", "trudy"]


@pytest.mark.parametrize(
    "ban_list",
    [
        BanList(frozenset(), 0, "cannot be fetched"),
        parse(b"", NOW),
        parse(b"trudy\nmal", NOW),
        parse(b"Forbidden\n", NOW),
        parse(b"trudy\nmallory\n", MONTH_AGO),
        parse(b"trudy\nmallory\n", MONTH_AGO + 1),
    ],
)
def test_broken_or_stale_list_adds_bans_but_lifts_none(ban_file, ban_list):
    """eve was banned a month ago, and stays banned although each list omits her.

    The lists are unavailable, empty, cut off, an error message, not newer than her ban, or too old.
    Each is applied again with a later date.
    """
    for later_s in (0, 300):
        (problem,) = apply_ban_list(ban_file, ban_list._replace(date=ban_list.date + later_s))
        assert problem.endswith("no ban is lifted")
        assert set(ban_file.read_text().splitlines()[1:]) == {"eve", *ban_list.entries}


def test_ban_file_in_a_newer_format_is_not_overwritten(ban_file):
    newer_text = ban_file.read_text().replace("format 1", "format 2")
    ban_file.write_text(newer_text)
    (problem,) = apply_ban_list(ban_file, parse(b"trudy\nmallory\n", NOW))
    assert "unknown format" in problem and ban_file.read_text() == newer_text


@pytest.mark.parametrize(
    "downloaded", [b"", b"<html>\n", b"Maintenance\n", b"eve\ntru", b"No\nno no\n"]
)
def test_new_ce_admits_nobody_until_it_has_a_valid_ban_list(monkeypatch, tmp_path, downloaded):
    """The grid compute element (CE) has no ban file yet, and its first download is broken.

    After a valid list, "no account matches" shows that the token has passed the ban check.
    """
    ban_path = tmp_path / "listed"
    settings = role_settings.settings("grid/gate", grid_ban_list={"url": "https://example.org/"})
    gate = grid_gate.Gate(settings, None)
    monkeypatch.setattr(gate, "_verified_claims", lambda subject: {"sub": subject})
    monkeypatch.setattr(grid_gate, "BAN_LIST_COPY", ban_path)
    (problem,) = apply_ban_list(ban_path, parse(downloaded, NOW))
    assert "admits nobody" in problem
    with pytest.raises(ConnectionError, match="no ban list yet"):
        gate.exchange("eve")
    assert apply_ban_list(ban_path, parse(b"# nobody\n", NOW)) == []
    with pytest.raises(ValueError, match="no account matches"):
        gate.exchange("eve")


def test_touching_the_ban_file_makes_the_ce_accept_a_suspicious_first_list(tmp_path):
    """A one-word list may be a server's error message, so it is refused as the first list.

    The admin of the grid compute element (CE) overrides that by creating the file.
    """
    ban_path = tmp_path / "listed"
    ban_path.touch()
    assert apply_ban_list(ban_path, parse(b"eve\n", NOW)) == []
    assert ban_path.read_text().splitlines()[1:] == ["eve"]
