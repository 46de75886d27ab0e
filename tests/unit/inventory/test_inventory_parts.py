"""A misspelt name cannot silently drop a service's contribution to the inventory."""

from __future__ import annotations

import importlib
import inspect
import pkgutil

import pytest

from b2ct.inventory import roles


@pytest.mark.parametrize(
    "module_name", [module.name for module in pkgutil.iter_modules(roles.__path__)]
)
def test_role_module_functions_are_registered_in_role_sources(module_name: str) -> None:
    """Each module has one entry in ``ROLE_SOURCES``, whose fields are named like its functions.

    A function that is missing from the entry would silently add nothing to the inventory.
    """
    module = importlib.import_module(f"{roles.__name__}.{module_name}")
    (part,) = (
        candidate
        for candidate in roles.ROLE_SOURCES
        if inspect.getmodule(candidate.host_variables) is module
    )
    for field, function in vars(part).items():
        if inspect.getmodule(function) is module or hasattr(module, field):
            assert function is getattr(module, field)
