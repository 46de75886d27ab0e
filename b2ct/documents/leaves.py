"""Leaf values of nested data."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any


def leaves(value: Any, skip: type | tuple[()] = ()) -> Iterator[Any]:  # noqa: ANN401 - any data
    """Iterate over the leaf values of nested mappings, lists and tuples, in order.

    :param skip: the class of parts to leave out.
    """
    if isinstance(value, skip):
        return
    if isinstance(value, Mapping):
        for part in value.values():
            yield from leaves(part, skip)
    elif isinstance(value, list | tuple):
        for part in value:
            yield from leaves(part, skip)
    else:
        yield value
