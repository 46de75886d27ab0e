"""The attributes that OpenNebula reads in each context, from ``data/attributes.txt``.

A context is an object type or a part of one, such as ``quota/vm``.
"""

from __future__ import annotations

import functools
import re
from collections.abc import Mapping
from dataclasses import dataclass
from fnmatch import fnmatchcase
from importlib import resources

from b2ct.model.opennebula.lines import LINES, major_minor


@dataclass(frozen=True)
class AttributeSpec:
    """An OpenNebula attribute: the form of its value, and the release lines that read it.

    ``form`` is in the notation of ``data/attributes.txt``, such as ``?`` for yes or no and ``#``
    for a number. It is empty if any value is accepted.
    """

    form: str
    lines: tuple[str, ...]


@functools.cache
def attribute_specs() -> Mapping[str, Mapping[str, AttributeSpec]]:
    """Return the attributes that OpenNebula reads, by context and attribute name.

    A context is an object type or a part of one, such as ``host`` or ``template/DISK``. A row of
    ``data/attributes.txt`` has its contexts, then entries of the form ``NAME=FORM@FIRST-LAST``,
    where the optional end gives the range of release lines.
    """
    text = resources.files("b2ct.check").joinpath("data", "attributes.txt").read_text("utf-8")
    specs: dict[str, dict[str, AttributeSpec]] = {}
    for row in re.findall(r"^\w.*(?:\n .*)*", text, re.MULTILINE):
        contexts, *entries = row.split()
        for entry in entries:
            body, _, line_range = entry.partition("@")
            name, _, form = body.partition("=")
            first_line, _, last_line = line_range.partition("-")
            lines = tuple(
                line
                for line in LINES
                if major_minor(first_line or line)
                <= major_minor(line)
                <= major_minor(last_line or line)
            )
            spec = AttributeSpec(form, lines)
            for context in contexts.split(","):
                specs.setdefault(context, {})[name] = spec
    return specs


def find_spec(specs: Mapping[str, AttributeSpec], name: str) -> AttributeSpec | None:
    """Return the spec of an attribute, by its exact name or else by a wildcard pattern."""
    return specs.get(name) or next(
        (specs[pattern] for pattern in specs if fnmatchcase(name, pattern)), None
    )
