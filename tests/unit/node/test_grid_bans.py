"""The CE's copy of the ban list."""

from __future__ import annotations

import pytest

from b2ct.node.programs import grid_gate
from b2ct.node.programs.ban_list import BanList, parse
from tests.support.ansible import role_settings
from tests.support.node.grid_bans import MONTH_AGO, NOW, apply_ban_list


@pytest.fixture
def copy(tmp_path):
    assert apply_ban_list(tmp_path / "listed", parse(b"Eve\n/O=Lab/CN=Ada\n", MONTH_AGO)) == []
    return tmp_path / "listed"


def test_a_newer_list_lifts_a_ban(copy):
    assert apply_ban_list(copy, parse(b"trudy\nmallory\n", NOW)) == []
    assert copy.read_text().splitlines()[1:] == ["mallory", "trudy"]


@pytest.mark.parametrize(
    "listed",
    [
        BanList(frozenset(), 0, "cannot be fetched"),
        parse(b"", NOW),
        parse(b"trudy\nmal", NOW),
        parse(b"Forbidden\n", NOW),
        parse(b"trudy\nmallory\n", MONTH_AGO),
        parse(b"trudy\nmallory\n", MONTH_AGO + 1),
    ],
)
def test_a_doubtful_list_only_adds_bans(copy, listed):
    for later_s in (0, 300):
        (problem,) = apply_ban_list(copy, listed._replace(date=listed.date + later_s))
        assert problem.endswith("no ban is lifted")
        assert set(copy.read_text().splitlines()[1:]) == {"eve", *listed.entries}


def test_a_newer_format_is_left_alone(copy):
    newer = copy.read_text().replace("format 1", "format 2")
    copy.write_text(newer)
    (problem,) = apply_ban_list(copy, parse(b"trudy\nmallory\n", NOW))
    assert "unknown format" in problem and copy.read_text() == newer


@pytest.mark.parametrize(
    "answer", [b"", b"<html>\n", b"Maintenance\n", b"eve\ntru", b"No\nno no\n"]
)
def test_a_new_ce_admits_nobody_until_it_has_the_list(monkeypatch, tmp_path, answer):
    copy = tmp_path / "listed"
    settings = role_settings.settings("grid/gate", grid_ban_list={"url": "https://example.org/"})
    gate = grid_gate.Gate(settings, None)
    monkeypatch.setattr(gate, "_verified_claims", lambda subject: {"sub": subject})
    monkeypatch.setattr(grid_gate, "BAN_LIST_COPY", copy)
    (problem,) = apply_ban_list(copy, parse(answer, NOW))
    assert "admits nobody" in problem
    with pytest.raises(ConnectionError, match="no ban list yet"):
        gate.exchange("eve")
    assert apply_ban_list(copy, parse(b"# nobody\n", NOW)) == []
    with pytest.raises(ValueError, match="no account matches"):
        gate.exchange("eve")


def test_an_admin_can_accept_a_doubtful_first_list(tmp_path):
    copy = tmp_path / "listed"
    copy.touch()
    assert apply_ban_list(copy, parse(b"eve\n", NOW)) == []
    assert copy.read_text().splitlines()[1:] == ["eve"]
