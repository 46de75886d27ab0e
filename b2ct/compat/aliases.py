"""Add the keys of earlier releases to JSON reports."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import Any, TypeVar

from b2ct.compat.old_names import Kind, old_names

_Data = TypeVar("_Data")


def with_old_keys(command: str, report: _Data) -> _Data:
    """Add the JSON keys of earlier releases to a command's report, in place, and return it.

    This keeps scripts working that read a key which has been renamed. ``old_name.within`` is
    ``COMMAND:PATH``, the place of the key. The old key gets the new key's value or, with
    ``equals``, a boolean that says whether the new key has that value.
    """
    for old_name in old_names(Kind.JSON_KEY):
        command_name, _, path = old_name.within.partition(":")
        if command_name != command:
            continue
        for json_object in _objects_at_path(report, path.split(".") if path else []):
            if old_name.new in json_object:
                value = json_object[old_name.new]
                json_object[old_name.old] = (
                    value if old_name.equals is None else value == old_name.equals
                )
    return report


def _objects_at_path(data: Any, path: Sequence[str]) -> Iterator[dict[str, Any]]:  # noqa: ANN401 - JSON
    """Yield the JSON objects at a key path; ``*`` matches every item of a list or an object."""
    if not path:
        yield data
    elif path[0] == "*":
        for child in data.values() if isinstance(data, Mapping) else data:
            yield from _objects_at_path(child, path[1:])
    elif path[0] in data:
        yield from _objects_at_path(data[path[0]], path[1:])
