"""Which attributes OpenNebula reads in which place, from ``data/attributes.txt``."""

from __future__ import annotations

import functools
import re
from collections.abc import Mapping
from dataclasses import dataclass
from fnmatch import fnmatchcase
from importlib import resources

from b2ct.model.opennebula.lines import LINES, numbers


@dataclass(frozen=True)
class Read:
    """An attribute in one place: the form of its value as the table has it, and its lines."""

    form: str
    lines: tuple[str, ...]


@functools.cache
def places() -> Mapping[str, Mapping[str, Read]]:
    """Return the attributes of each place."""
    text = resources.files("b2ct.check").joinpath("data", "attributes.txt").read_text("utf-8")
    found: dict[str, dict[str, Read]] = {}
    for row in re.findall(r"^\w.*(?:\n .*)*", text, re.MULTILINE):
        where, *entries = row.split()
        for entry in entries:
            body, _, span = entry.partition("@")
            name, _, form = body.partition("=")
            first, _, last = span.partition("-")
            lines = tuple(
                line
                for line in LINES
                if numbers(first or line) <= numbers(line) <= numbers(last or line)
            )
            read = Read(form, lines)
            for place in where.split(","):
                found.setdefault(place, {})[name] = read
    return found


def find(known: Mapping[str, Read], name: str) -> Read | None:
    """Return the entry for an attribute's name."""
    return known.get(name) or next((known[key] for key in known if fnmatchcase(name, key)), None)
