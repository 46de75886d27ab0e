"""What a rule reports."""

from __future__ import annotations

import enum
from collections.abc import Iterator, Sequence
from typing import NamedTuple, Union

#: The keys and list positions that lead to a value.
ValuePath = tuple[Union[str, int], ...]


class Severity(enum.Enum):
    """What a finding leads to."""

    PROBLEM = "always refused"
    FAULT = "refused, but a site.yml with it stays manageable"
    NOTE = "advice"


class Finding(NamedTuple):
    """A wrong value, and what to write instead.

    ``path`` leads to it from the value that the rule was given; the caller knows the rest.
    ``other`` names the entry that it conflicts with.
    """

    path: ValuePath
    message: str
    hint: str
    severity: Severity = Severity.PROBLEM
    other: str = ""


def repeated(entries: Sequence[object], hint: str = "remove one") -> Iterator[Finding]:
    """Find the entries of a list that an earlier one equals. None stands for a refused entry."""
    for position, entry in enumerate(entries):
        if entry is not None and entry in entries[:position]:
            yield Finding((position,), f"{entry!r} is named twice", hint)
