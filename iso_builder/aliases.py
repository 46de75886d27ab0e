"""Let classes accept the members and arguments that earlier releases had.

The lines that tools/old-names writes at the end of a module call these functions.
"""

from __future__ import annotations

import inspect
import operator
from collections.abc import Callable
from enum import Enum
from typing import Any

_Arguments = tuple[tuple[Any, ...], dict[str, Any]]


def old_member(owner: type, old: str, new: str) -> None:
    """Let instances answer to an old name of an attribute, property or method."""
    setattr(owner, old, property(operator.attrgetter(new), doc=f"An old name of ``{new}``."))


def old_value(member: Enum, old: str) -> None:
    """Let an enumeration find a member by an old value."""
    type(member)._value2member_map_[old] = member


def old_argument(owner: type, method: str, old: str, new: str) -> None:
    """Let a method take an argument by an old name."""

    def rename(args: tuple[Any, ...], kwargs: dict[str, Any]) -> _Arguments:
        if old in kwargs:
            kwargs[new] = kwargs.pop(old)
        return args, kwargs

    _adapt(owner, method, rename, old)


def added_arguments(owner: type, method: str, **defaults: object) -> None:
    """Let a method be called as it was before it had some arguments, by position too."""
    today = inspect.signature(getattr(owner, method))
    then = today.replace(
        parameters=[one for one in today.parameters.values() if one.name not in defaults]
    )

    def complete(args: tuple[Any, ...], kwargs: dict[str, Any]) -> _Arguments:
        for signature in (today, then):
            try:
                return (), {**defaults, **signature.bind(*args, **kwargs).arguments}
            except TypeError:
                continue
        return args, kwargs  # the method itself says what is wrong

    _adapt(owner, method, complete)


def _adapt(
    owner: type,
    method: str,
    change: Callable[[tuple[Any, ...], dict[str, Any]], _Arguments],
    *more: str,
) -> None:
    function = getattr(owner, method)

    def adapted(*args: object, **kwargs: object) -> object:
        args, kwargs = change(args, kwargs)
        return function(*args, **kwargs)

    # Not functools.wraps: the signature would deny the arguments that this accepts.
    adapted.__name__ = method
    adapted.__qualname__ = function.__qualname__
    adapted.__doc__ = f"{method}{inspect.signature(function)}\n\n{inspect.getdoc(function)}"
    vars(adapted)["parameters"] = (*inspect.signature(function).parameters, *more)
    setattr(owner, method, adapted)
