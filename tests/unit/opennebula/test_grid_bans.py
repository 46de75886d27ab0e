"""The CE's copy of the ban list."""

from __future__ import annotations

import pytest

from b2ct.node.programs import grid_bans
from b2ct.node.programs.ban_list import BanList, parse
from tests import role_settings

NOW = 1_800_000_000
FIRST = NOW - 30 * 86400


def apply(copy, listed):
    given = role_settings.settings("grid-bans", grid_ban_list={"url": "https://example.org/bans"})
    return list(grid_bans.apply(copy, given, listed, NOW))


@pytest.fixture
def copy(tmp_path):
    assert apply(tmp_path / "listed", parse(b"Eve\n/O=Lab/CN=Ada\n", FIRST)) == []
    return tmp_path / "listed"


def test_a_newer_list_lifts_a_ban(copy):
    assert apply(copy, parse(b"trudy\nmallory\n", NOW)) == []
    assert copy.read_text().splitlines()[1:] == ["mallory", "trudy"]


@pytest.mark.parametrize(
    "listed",
    [
        BanList(frozenset(), 0, "cannot be fetched"),
        parse(b"", NOW),
        parse(b"trudy\nmal", NOW),
        parse(b"Forbidden\n", NOW),
        parse(b"trudy\nmallory\n", FIRST),
        parse(b"trudy\nmallory\n", FIRST + 1),
    ],
)
def test_a_doubtful_list_only_adds_bans(copy, listed):
    for later_s in (0, 300):
        (problem,) = apply(copy, listed._replace(date=listed.date + later_s))
        assert problem.endswith("no ban is lifted")
        assert set(copy.read_text().splitlines()[1:]) == {"eve", *listed.entries}


def test_a_newer_format_is_left_alone(copy):
    newer = copy.read_text().replace("format 1", "format 2")
    copy.write_text(newer)
    (problem,) = apply(copy, parse(b"trudy\nmallory\n", NOW))
    assert "unknown format" in problem and copy.read_text() == newer
