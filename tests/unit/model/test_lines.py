"""The table of OpenNebula's release lines, as b2ct and as the roles read it."""

from __future__ import annotations

import json
from dataclasses import asdict

import pytest

from b2ct.model.opennebula.lines import NEWEST, TABLE, line_of
from plugins.filter.opennebula_line import opennebula_line


@pytest.mark.parametrize(
    ("version", "name"),
    [
        ("6.10", "6.10"),
        ("6.10.0.1", "6.10"),
        ("7.0", "7.0"),
        ("7.1", "7.2"),
        ("7.2", "7.2"),
        ("7.4", "7.4"),
        ("7.10", "7.4"),
    ],
)
def test_roles_and_b2ct_map_a_version_to_the_same_release_line(version: str, name: str) -> None:
    """A version that the table lacks gets the next newer line, or else the newest."""
    assert line_of(version).name == name
    assert json.loads(json.dumps(asdict(line_of(version)))) == opennebula_line(version)


def test_release_line_table_cites_a_source_for_each_field() -> None:
    """``sources`` must cover each field of a line, and the table's three top-level keys."""
    table = json.loads(TABLE.read_text())
    for line_fields in table["lines"].values():
        assert {*line_fields, "lines", "folders", "tested"} == set(table["sources"])


def test_frontend_check_lists_the_units_of_the_newest_release_line() -> None:
    """The check repeats the units as literals, as b2ct reads them without running the check."""
    from b2ct.verify.checks.test_opennebula_frontend import UNITS

    assert (*NEWEST.units, "nginx", "b2ct-guard") == UNITS
