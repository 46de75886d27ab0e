"""What a service gives to the inventory cannot get lost by a slip in a name."""

from __future__ import annotations

import importlib
import inspect
import pkgutil

import pytest

from b2ct.inventory import roles
from b2ct.model.service import Ports, Service


@pytest.mark.parametrize("name", [module.name for module in pkgutil.iter_modules(roles.__path__)])
def test_each_function_of_a_module_has_its_place_in_a_part(name: str) -> None:
    module = importlib.import_module(f"{roles.__name__}.{name}")
    (part,) = (one for one in roles.PARTS if inspect.getmodule(one.host_variables) is module)
    for field, function in vars(part).items():
        if inspect.getmodule(function) is module or hasattr(module, field):
            assert function is getattr(module, field)


@pytest.mark.parametrize("name", ["port", "prots", "open_ports", "varaibles", "host_variables"])
def test_a_section_with_a_misspelt_method_is_refused(name: str) -> None:
    def method(self, site, node) -> tuple[Ports, ...]:
        return ()

    with pytest.raises(TypeError, match=rf"Syslog.{name} is never called: did you mean '[pv]"):
        type("Syslog", (Service,), {"__module__": __name__, name: method})


def test_a_section_may_have_a_key_and_a_helper_with_such_names() -> None:
    class Syslog(Service):
        port: int = 601

        def members(self, site) -> tuple[str, ...]:
            return ()

        def ports(self, site, node) -> tuple[Ports, ...]:
            return self._port()

        def _port(self) -> tuple[Ports, ...]:
            return (Ports("syslog", (self.port,), ()),)

    assert Syslog().ports(None, None)[0].ports == (601,)
