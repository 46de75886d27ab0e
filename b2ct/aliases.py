"""Give JSON reports the keys and checks that earlier releases had."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import Any, TypeVar

from b2ct.old_names import Kind, OldName, old_names

_Data = TypeVar("_Data")
#: From the worst to the best.
_OUTCOMES = ("failed", "passed", "skipped")


def with_old_keys(command: str, data: _Data) -> _Data:
    """Add the old keys to a command's report, which is changed, and return it."""
    for row, path in _rows(Kind.JSON_KEY, command):
        for one in _objects(data, path):
            if row.new in one:
                value = one[row.new]
                one[row.old] = value if row.equals is None else value == row.equals
    return data


def with_old_checks(checks: Sequence[dict[str, Any]]) -> list[dict[str, Any]]:
    """Return a host's results, and a copy of each under its old name, with the key ``same_as``.

    An old check that has become several has the result of the worst.
    """
    successors: dict[str, list[dict[str, Any]]] = {}
    for row in old_names(Kind.CHECK):
        found = [one for one in checks if (one["area"], one["name"]) == (row.within, row.new)]
        successors.setdefault(f"{row.within} {row.old}", []).extend(found)
    copies = []
    for name, found in successors.items():
        if found:
            worst = min(found, key=lambda one: _OUTCOMES.index(one["outcome"]))
            copies.append({**worst, "name": name.partition(" ")[2], "same_as": worst["name"]})
    return [*checks, *copies]


def _rows(kind: Kind, command: str) -> Iterator[tuple[OldName, list[str]]]:
    for row in old_names(kind):
        name, _, path = row.within.partition(":")
        if name == command:
            yield row, path.split(".") if path else []


def _objects(data: Any, path: Sequence[str]) -> Iterator[dict[str, Any]]:  # noqa: ANN401 - JSON
    """Iterate over the objects at a path, in which ``*`` is each item of a list or an object."""
    if not path:
        yield data
    elif path[0] == "*":
        for part in data.values() if isinstance(data, Mapping) else data:
            yield from _objects(part, path[1:])
    elif path[0] in data:
        yield from _objects(data[path[0]], path[1:])
