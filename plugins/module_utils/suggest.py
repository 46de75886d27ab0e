"""Find the known name that is nearest to a misspelt one."""

from __future__ import annotations

import difflib
import re
import unicodedata
from collections.abc import Iterable


def nearest(word: str, known: Iterable[str], *, likeness: float = 0.6) -> str | None:
    """Return the known name that ``word`` was probably meant to be; None if none is similar.

    ``likeness`` is the required similarity, from 0 (anything) to 1 (equal except for case and
    hyphens). Numbers are seldom mistyped, so if some names have the same number as ``word``, only
    those are considered.
    """
    known = _names_with_same_number(word, list(known))
    names_by_normal_form: dict[str, str] = {}
    for name in known:
        names_by_normal_form.setdefault(normalise(name), name)
    matches = difflib.get_close_matches(
        normalise(word[:64]), names_by_normal_form, n=1, cutoff=likeness
    )
    return names_by_normal_form[matches[0]] if matches else None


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


def normalise(name: str) -> str:
    """Normalise a name for comparison: lower case, with underscores for hyphens and spaces."""
    return unicodedata.normalize("NFKC", name).lower().replace("-", "_").replace(" ", "_")
