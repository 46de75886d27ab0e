"""What a service gives to the inventory cannot get lost by a slip in a name."""

from __future__ import annotations

import importlib
import inspect
import pkgutil

import pytest

from b2ct.inventory import roles


@pytest.mark.parametrize("name", [module.name for module in pkgutil.iter_modules(roles.__path__)])
def test_each_function_of_a_module_has_its_place_in_a_part(name: str) -> None:
    module = importlib.import_module(f"{roles.__name__}.{name}")
    (part,) = (one for one in roles.ROLE_SOURCES if inspect.getmodule(one.host_variables) is module)
    for field, function in vars(part).items():
        if inspect.getmodule(function) is module or hasattr(module, field):
            assert function is getattr(module, field)
