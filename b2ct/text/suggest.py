"""Hints for misspelt names: "did you mean …?"."""

from __future__ import annotations

import difflib
import re
import shlex
import unicodedata
from collections.abc import Iterable
from pathlib import Path

#: Words that people add to a key without meaning a different key.
_FILLER_WORDS = frozenset({"id", "name", "number", "list", "address", "default", "public"})


def nearest(word: str, known: Iterable[str], *, likeness: float = 0.6) -> str | None:
    """Return the known name that ``word`` was probably meant to be; None if none is similar.

    ``likeness`` is the required similarity, from 0 (anything) to 1 (equal except for case and
    hyphens). Numbers are seldom mistyped, so if some names have the same number as ``word``, only
    those are considered.
    """
    known = _names_with_same_number(word, list(known))
    names_by_normal_form: dict[str, str] = {}
    for name in known:
        names_by_normal_form.setdefault(_normalise(name), name)
    matches = difflib.get_close_matches(
        _normalise(word[:64]), names_by_normal_form, n=1, cutoff=likeness
    )
    return names_by_normal_form[matches[0]] if matches else None


def misspelt(word: str, known: Iterable[str]) -> str | None:
    """Return the known key of which ``word`` is a typo or a short form, or None.

    This is stricter than :func:`nearest`, because mere similarity is not enough: ``netmask`` does
    not match ``networks``. A typo is one edit in a word of three to six letters, and up to two in a
    longer one.
    """
    names = list(known)
    normalised = _normalise(word[:64])
    distances = {name: edit_distance(normalised, _normalise(name)) for name in names}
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


def _names_with_same_number(word: str, known: list[str]) -> list[str]:
    """Return the names whose first number is the same as in ``word``; if none is, all names."""
    digits = re.search(r"\d+", word)
    if digits is None:
        return known
    return [name for name in known if re.findall(r"\d+", name)[:1] == [digits[0]]] or known


def did_you_mean(word: str, known: Iterable[str], *, at_most: int = 12) -> str:
    """Return a hint with the most similar known name, or else with all names if they are few."""
    names = list(known)
    suggestion = nearest(word, names)
    if suggestion is not None:
        return f"did you mean {suggestion!r}?"
    if not names:
        return "none is defined here"
    if len(names) <= at_most:
        return f"choose from: {', '.join(sorted(names))}"
    return ""


def quoted(path: Path | str) -> str:
    """Shell-quote a path for a suggested command, so that the admin can paste it."""
    return shlex.quote(str(path))


def _normalise(name: str) -> str:
    """Normalise a name for comparison: lower case, with underscores for hyphens and spaces."""
    return unicodedata.normalize("NFKC", name).lower().replace("-", "_").replace(" ", "_")
