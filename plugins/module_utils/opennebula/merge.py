"""Compares a template with the requested keys."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import Any


def differing_attributes(
    requested: Mapping[str, Any],
    current: Mapping[str, Any],
    unordered: Collection[str] = (),
    any_case: Collection[str] = (),
) -> dict[str, Any]:
    """Return the requested attributes that differ in oned, each with the value to send.

    A mapping is merged into the current one; a list replaces all values of its key.

    :param unordered: keys whose lists have no order.

    :param any_case: keys whose values oned converts to upper or lower case.
    """
    differing = {}
    for key, value in requested.items():
        merged = _merge_value(value, current.get(key))
        pair = (merged, current.get(key))
        if key in any_case:
            pair = (_lower(pair[0]), _lower(pair[1]))
        if not _is_equivalent(*pair, key in unordered):
            differing[key] = merged
    return differing


def _lower(value: Any) -> Any:  # noqa: ANN401 - parts of a template
    if isinstance(value, Mapping):
        return {key: _lower(item) for key, item in value.items()}
    return value.lower() if isinstance(value, str) else value


def _merge_value(requested: Any, current: Any) -> Any:  # noqa: ANN401 - parts of a template
    """Return the value to send: a vector merged into the current one, or else as requested."""
    if isinstance(requested, Mapping) and isinstance(current, Mapping):
        return {**current, **requested}
    return requested


def _is_equivalent(requested: Any, current: Any, unordered: bool) -> bool:  # noqa: ANN401 - as above
    """Return whether an attribute's current value or values already match the request."""
    if current is None:
        # An empty list requests no value at all, and oned stores no empty vector.
        return requested in ([], {})
    requested_values = _as_list(requested)
    current_values = _as_list(current)
    if unordered:
        return _sorted_texts(_trimmed(requested_values)) == _sorted_texts(_trimmed(current_values))
    return len(requested_values) == len(current_values) and all(
        map(is_stored_as, requested_values, current_values)
    )


def is_stored_as(requested: Any, current: Any) -> bool:  # noqa: ANN401 - as above
    """Return whether oned's current text or vector equals the requested one.

    The request also matches without surrounding whitespace, because oned trims texts since 7.4.
    """
    if isinstance(requested, Mapping) and isinstance(current, Mapping):
        return requested.keys() == current.keys() and all(
            is_stored_as(value, current[key]) for key, value in requested.items()
        )
    return current in (requested, _trimmed(requested))


def _trimmed(value: Any) -> Any:  # noqa: ANN401 - as above
    """Strip surrounding whitespace from every text in a value, as oned 7.4 does."""
    if isinstance(value, Mapping):
        return {key: _trimmed(item) for key, item in value.items()}
    if isinstance(value, list):
        return [_trimmed(item) for item in value]
    return value.strip(" \t\n")


def _as_list(value: Any) -> list[Any]:  # noqa: ANN401 - as above
    return value if isinstance(value, list) else [value]


def _sorted_texts(values: list[Any]) -> list[str]:
    """Return texts and vectors as sorted strings, to compare lists regardless of order."""
    return sorted(
        repr(sorted(value.items())) if isinstance(value, Mapping) else str(value)
        for value in values
    )
