"""Add the keys of earlier releases to JSON reports."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import Any, TypeVar

from b2ct.compat.old_names import Kind, old_names

_Data = TypeVar("_Data")


def with_old_keys(command: str, data: _Data) -> _Data:
    """Add the old keys to a command's report, which is changed, and return it."""
    for row in old_names(Kind.JSON_KEY):
        name, _, path = row.within.partition(":")
        if name != command:
            continue
        for one in _objects(data, path.split(".") if path else []):
            if row.new in one:
                value = one[row.new]
                one[row.old] = value if row.equals is None else value == row.equals
    return data


def _objects(data: Any, path: Sequence[str]) -> Iterator[dict[str, Any]]:  # noqa: ANN401 - JSON
    """Iterate over the objects at a path, in which ``*`` is each item of a list or an object."""
    if not path:
        yield data
    elif path[0] == "*":
        for part in data.values() if isinstance(data, Mapping) else data:
            yield from _objects(part, path[1:])
    elif path[0] in data:
        yield from _objects(data[path[0]], path[1:])
