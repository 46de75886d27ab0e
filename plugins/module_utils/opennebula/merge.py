"""Compares a template with the requested keys."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import Any


def lacking(
    requested: Mapping[str, Any],
    present: Mapping[str, Any],
    unordered: Collection[str] = (),
    any_case: Collection[str] = (),
) -> dict[str, Any]:
    """Return the requested keys that differ, each with the value to send.

    A mapping is merged into the present one; a list replaces all values of its key.

    :param unordered: keys whose lists have no order.
    :param any_case: keys whose values oned turns into capital or small letters.
    """
    found = {}
    for key, value in requested.items():
        merged = _merged(value, present.get(key))
        pair = (merged, present.get(key))
        if key in any_case:
            pair = (_lower(pair[0]), _lower(pair[1]))
        if not _same(*pair, key in unordered):
            found[key] = merged
    return found


def _lower(value: Any) -> Any:  # noqa: ANN401 - parts of a template
    if isinstance(value, Mapping):
        return {key: _lower(part) for key, part in value.items()}
    return value.lower() if isinstance(value, str) else value


def _merged(requested: Any, present: Any) -> Any:  # noqa: ANN401 - parts of a template
    if isinstance(requested, Mapping) and isinstance(present, Mapping):
        return {**present, **requested}
    return requested


def _same(requested: Any, present: Any, unordered: bool) -> bool:  # noqa: ANN401 - as above
    if present is None:
        # An empty list requests no value at all, and oned stores no empty vector.
        return requested in ([], {})
    here = _listed(requested)
    there = _listed(present)
    if unordered:
        return _sorted(_trimmed(here)) == _sorted(_trimmed(there))
    return len(here) == len(there) and all(map(is_stored_as, here, there))


def is_stored_as(requested: Any, present: Any) -> bool:  # noqa: ANN401 - as above
    """Return whether a text or vector is in oned as requested. Since 7.4, oned trims all texts."""
    if isinstance(requested, Mapping) and isinstance(present, Mapping):
        return requested.keys() == present.keys() and all(
            is_stored_as(value, present[key]) for key, value in requested.items()
        )
    return present in (requested, _trimmed(requested))


def _trimmed(value: Any) -> Any:  # noqa: ANN401 - as above
    if isinstance(value, Mapping):
        return {key: _trimmed(part) for key, part in value.items()}
    if isinstance(value, list):
        return [_trimmed(part) for part in value]
    return value.strip(" \t\n")


def _listed(value: Any) -> list[Any]:  # noqa: ANN401 - as above
    return value if isinstance(value, list) else [value]


def _sorted(values: list[Any]) -> list[str]:
    return sorted(
        repr(sorted(value.items())) if isinstance(value, Mapping) else str(value)
        for value in values
    )
