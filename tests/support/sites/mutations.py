"""List the values in a site file that a test can alter."""

from __future__ import annotations

from typing import Any


def value_paths(value: Any, path: tuple[Any, ...] = ()) -> list[tuple[Any, ...]]:
    """Return the path, as a tuple of keys and indexes, of every nested value."""
    paths = [path] if path else []
    items = (
        value.items()
        if isinstance(value, dict)
        else enumerate(value)
        if isinstance(value, list)
        else ()
    )
    for key, child in items:
        paths += value_paths(child, (*path, key))
    return paths
