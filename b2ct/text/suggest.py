"""Recognise misspelt keys, and quote paths for suggested commands."""

from __future__ import annotations

import re
import shlex
from collections.abc import Iterable
from pathlib import Path

from b2ct.shared.suggest import normalise

#: Words that people add to a key without meaning a different key.
_FILLER_WORDS = frozenset({"id", "name", "number", "list", "address", "default", "public"})


def misspelt(word: str, known: Iterable[str]) -> str | None:
    """Return the known key of which ``word`` is a typo or a short form, or None.

    This is stricter than ``shared.suggest.nearest``, because mere similarity is not enough:
    ``netmask`` does not match ``networks``. A typo is one edit in a word of three to six letters,
    and up to two in a longer one.
    """
    names = list(known)
    normalised = normalise(word[:64])
    distances = {name: edit_distance(normalised, normalise(name)) for name in names}
    max_distance = 0 if len(normalised) < 3 else 1 if len(normalised) < 7 else 2
    closest = min(names, key=distances.__getitem__, default=None)
    if closest is not None and distances[closest] <= max_distance:
        return closest
    # Accept a part of a key, or a key with a filler word: keys for ssh_keys, vlan_id for vlan.
    given_parts = _singular_parts(normalised)
    partial_matches = [
        name
        for name in names
        if given_parts < _singular_parts(name)
        or given_parts - _FILLER_WORDS == _singular_parts(name)
    ]
    return partial_matches[0] if len(partial_matches) == 1 else None


def _singular_parts(name: str) -> set[str]:
    """Split a key at underscores, and remove the plural ending of each part."""
    return set(re.sub(r"(?:(?<=ss)es|(?<!s)s)(?=_|$)", "", name).split("_"))


def edit_distance(first: str, second: str) -> int:
    """Return the number of edits that turn one word into another.

    An edit inserts, deletes or substitutes a letter, or swaps two adjacent letters.
    """
    rows = [list(range(len(second) + 1))]
    for i, letter in enumerate(first, 1):
        row = [i]
        for j, other_letter in enumerate(second, 1):
            substitution_cost = 0 if letter == other_letter else 1
            cost = min(rows[-1][j] + 1, row[-1] + 1, rows[-1][j - 1] + substitution_cost)
            if i > 1 and j > 1 and (letter, first[i - 2]) == (second[j - 2], other_letter):
                cost = min(cost, rows[-2][j - 2] + 1)
            row.append(cost)
        rows.append(row)
    return rows[-1][-1]


def quoted(path: Path | str) -> str:
    """Shell-quote a path for a suggested command, so that the admin can paste it."""
    return shlex.quote(str(path))
