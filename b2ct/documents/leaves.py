"""Leaf values of nested data."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any


def leaves(value: Any, skip: type | tuple[()] = ()) -> Iterator[Any]:  # noqa: ANN401 - any data
    """Iterate over the leaf values of nested mappings, lists and tuples, in order.

    :param skip: instances of this class are left out, with everything inside them.
    """
    if isinstance(value, skip):
        return
    if isinstance(value, Mapping):
        for child in value.values():
            yield from leaves(child, skip)
    elif isinstance(value, list | tuple):
        for child in value:
            yield from leaves(child, skip)
    else:
        yield value
