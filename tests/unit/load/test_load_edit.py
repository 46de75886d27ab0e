"""Test that edits to a site file keep all other text unchanged, byte for byte."""

from __future__ import annotations

import difflib
from pathlib import Path
from typing import Any

import pytest
import yaml

from b2ct.load.edit import TextEdit

EXAMPLE = Path(__file__).parents[3] / "inventories/example/site.yml"
NODE = {"roles": ["hypervisor"], "macs": {"eno1": "52:54:00:00:00:01"}}

#: Pairs of YAML text, before and after adding the entry ``c: {d: 1}`` to the section ``s``.
SECTIONS = {
    "comments of the next section stay with it": (
        "s:\n  a: 1  # one\n  # the end of s\n\n# What follows.\nt: 2\n",
        "s:\n  a: 1  # one\n  # the end of s\n  c: {d: 1}\n\n# What follows.\nt: 2\n",
    ),
    "the last section, without a line break at its end": (
        "s:\n  a: 1",
        "s:\n  a: 1\n  c: {d: 1}\n",
    ),
    "indented by four": (
        "s:\n    a:\n        b: 1\nt: 2\n",
        "s:\n    a:\n        b: 1\n    c: {d: 1}\nt: 2\n",
    ),
    "entries with an empty line between them": (
        "s:\n  a: 1\n\n  b: 1\n\nt: 2\n",
        "s:\n  a: 1\n\n  b: 1\n\n  c: {d: 1}\n\nt: 2\n",
    ),
    "on one line": ("s: {a: 1}  # one\nt: 2\n", "s: {c: {d: 1}, a: 1}  # one\nt: 2\n"),
    "on several lines, in braces": (
        "s: {\n  a: 1,  # one\n}\n",
        "s: {c: {d: 1}, \n  a: 1,  # one\n}\n",
    ),
    "empty": ("s: {}\nt: 2\n", "s: {c: {d: 1}}\nt: 2\n"),
    "missing": ("t: 2\n", "t: 2\ns:\n  c: {d: 1}\n"),
    "ends with an alias": (
        "t: &t\n  x: 1\ns:\n  a: *t\nu: 3\n",
        "t: &t\n  x: 1\ns:\n  a: *t\n  c: {d: 1}\nu: 3\n",
    ),
    "ends with text that looks like a comment": (
        "s:\n  a: |\n    x\n    # y\nt: 2\n",
        "s:\n  a: |\n    x\n    # y\n  c: {d: 1}\nt: 2\n",
    ),
    "line breaks of Windows": (
        "s:\r\n  a: 1\r\n\r\nt: 2\r\n",
        "s:\r\n  a: 1\r\n  c: {d: 1}\r\n\r\nt: 2\r\n",
    ),
    "letters beyond ASCII": ("# …é€\ns:\n  a: ü\nt: 2\n", "# …é€\ns:\n  a: ü\n  c: {d: 1}\nt: 2\n"),
}


def add_entries(text: str, *arguments: Any) -> str:
    edit = TextEdit(text)
    edit.add_entries(*arguments)
    return edit.result()


@pytest.mark.parametrize("case", SECTIONS)
def test_an_entry_is_added_at_the_end_of_its_section(case: str) -> None:
    before, after = SECTIONS[case]
    assert add_entries(before, ("s",), {"c": {"d": 1}}) == after
    expected = yaml.safe_load(before)
    expected["s"] = {**expected.get("s", {}), "c": {"d": 1}}
    assert yaml.safe_load(after) == expected


def test_adding_entries_to_example_changes_no_existing_line() -> None:
    text = EXAMPLE.read_text()
    after = add_entries(text, ("nodes",), {"node4": NODE}, {"node4": "in rack 3"})
    after = add_entries(
        after, ("hardware",), {"new": {"nics": ["eno1"], "attach": {"service": {"device": "eno1"}}}}
    )
    diff_lines = [
        line for line in difflib.ndiff(text.splitlines(), after.splitlines()) if line[0] != " "
    ]
    assert diff_lines == [
        "+   new:",
        "+     nics: [eno1]",
        "+     attach:",
        "+       service: {device: eno1}",
        "+   node4:  # in rack 3",
        "+     roles: [hypervisor]",
        '+     macs: {eno1: "52:54:00:00:00:01"}',
    ]


@pytest.mark.parametrize(
    "value",
    [
        "52:54:00:12:34:56",
        "1.10",
        "no",
        "bmc-{node}",
        "a: b",
        "# x",
        "",
        " x",
        "a,b",
        "10.20.0.1",
        "/var/lib/one",
        "é",
        "1e3",
        "-",
    ],
)
def test_added_string_is_quoted_so_that_it_round_trips(value: str) -> None:
    for before in ("s:\n  a: 1\n", "s: {a: 1}\n"):
        after = add_entries(before, ("s",), {"b": value, "c": [value], "d": {"e": value}})
        assert yaml.safe_load(after)["s"] == {"a": 1, "b": value, "c": [value], "d": {"e": value}}


def test_changes_at_the_same_place_all_apply() -> None:
    edit = TextEdit(
        "r: &r [x]\nnode: &n a  # one\nuser: a\nnodes:\n  a:\n    roles:\n      - x\n    old:\n"
        "      k: 1\n    also: *r\n    macs:\n      eno1: y"
    )
    edit.add_entries(("nodes",), {"c": {"d": 1}})
    edit.set_value(("nodes", "a"), {"roles": ["y"], "also": [], "macs": {"eno2": "z"}, "e": 2})
    edit.remove_entry(("nodes", "a", "old"))
    edit.rename({"a": "b"}, values_of={"node"}, keys_of={"nodes"})
    assert edit.result() == (
        "r: &r [x]\nnode: &n b  # one\nuser: a\nnodes:\n  b:\n    roles: [y]\n    also: []\n"
        "    macs:\n      eno1: y\n      eno2: z\n    e: 2\n  c: {d: 1}\n"
    )
