"""Compute something about a whole site once, although each node asks for it."""

from __future__ import annotations

import functools
from collections.abc import Callable, Hashable
from typing import Concatenate, ParamSpec, TypeVar

from b2ct.model.site import Site

_Arguments = ParamSpec("_Arguments")
_Result = TypeVar("_Result")


def once(
    function: Callable[Concatenate[Site, _Arguments], _Result],
) -> Callable[Concatenate[Site, _Arguments], _Result]:
    """Remember a function's results for the latest site. Callers must not change them."""
    latest: tuple[Site | None, dict[Hashable, _Result]] = (None, {})

    @functools.wraps(function)
    def remembering(site: Site, /, *args: _Arguments.args, **kwargs: _Arguments.kwargs) -> _Result:
        nonlocal latest
        known, results = latest
        if known is not site:
            results = {}
            latest = (site, results)
        key = (args, *kwargs.items())
        if key not in results:
            results[key] = function(site, *args, **kwargs)
        return results[key]

    return remembering
