"""Cache site-wide results, which would otherwise be computed again for each node."""

from __future__ import annotations

import functools
from collections.abc import Callable, Hashable
from typing import Concatenate, ParamSpec, TypeVar

from b2ct.model.site import Site

_Arguments = ParamSpec("_Arguments")
_Result = TypeVar("_Result")


def cache_per_site(
    function: Callable[Concatenate[Site, _Arguments], _Result],
) -> Callable[Concatenate[Site, _Arguments], _Result]:
    """Cache a function's results for the most recent site. Callers must not modify them."""
    cache: tuple[Site | None, dict[Hashable, _Result]] = (None, {})

    @functools.wraps(function)
    def cached(site: Site, /, *args: _Arguments.args, **kwargs: _Arguments.kwargs) -> _Result:
        nonlocal cache
        cached_site, results = cache
        if cached_site is not site:
            results = {}
            cache = (site, results)
        key = (args, *kwargs.items())
        if key not in results:
            results[key] = function(site, *args, **kwargs)
        return results[key]

    return cached
