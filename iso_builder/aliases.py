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
    """Add a read-only alias ``old`` for a class's attribute, property or method ``new``."""
    setattr(owner, old, property(operator.attrgetter(new), doc=f"An old name of ``{new}``."))


def old_value(member: Enum, old: str) -> None:
    """Make ``TheEnum(old)`` return ``member``, whose value was ``old`` in an earlier release."""
    type(member)._value2member_map_[old] = member


def old_argument(owner: type, method: str, old: str, new: str) -> None:
    """Let a method accept its keyword argument ``new`` under the name ``old`` too."""

    def rename(args: tuple[Any, ...], kwargs: dict[str, Any]) -> _Arguments:
        if old in kwargs:
            kwargs[new] = kwargs.pop(old)
        return args, kwargs

    _adapt(owner, method, rename, old)


def added_arguments(owner: type, method: str, **defaults: object) -> None:
    """Keep calls written for an earlier release working after a method gained parameters.

    ``defaults`` names the new parameters, with the values that old calls get. A call that does not
    fit the new signature is bound to the old one, so that its positional arguments still match.
    """
    new_signature = inspect.signature(getattr(owner, method))
    old_signature = new_signature.replace(
        parameters=[
            parameter
            for parameter in new_signature.parameters.values()
            if parameter.name not in defaults
        ]
    )

    def fill_defaults(args: tuple[Any, ...], kwargs: dict[str, Any]) -> _Arguments:
        """Bind a call to the new signature, else the old one; return it as keyword arguments."""
        for signature in (new_signature, old_signature):
            try:
                return (), {**defaults, **signature.bind(*args, **kwargs).arguments}
            except TypeError:
                continue
        return args, kwargs  # let the method itself raise the TypeError

    _adapt(owner, method, fill_defaults)


def _adapt(
    owner: type,
    method: str,
    convert: Callable[[tuple[Any, ...], dict[str, Any]], _Arguments],
    *extra_names: str,
) -> None:
    """Replace a method with a wrapper that first passes the arguments through ``convert``.

    ``extra_names`` are the parameter names that only the wrapper accepts.
    """
    function = getattr(owner, method)

    def adapted(*args: object, **kwargs: object) -> object:
        args, kwargs = convert(args, kwargs)
        return function(*args, **kwargs)

    # Not functools.wraps: its copied signature would omit the old arguments that the wrapper
    # accepts.
    adapted.__name__ = method
    adapted.__qualname__ = function.__qualname__
    adapted.__doc__ = f"{method}{inspect.signature(function)}\n\n{inspect.getdoc(function)}"
    vars(adapted)["parameters"] = (*inspect.signature(function).parameters, *extra_names)
    setattr(owner, method, adapted)
