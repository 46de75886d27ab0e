"""Register Jinja's built-in filters and tests as Ansible plugins, to speed up their lookup.

For an unregistered name, such as ``length``, each task searches all of Ansible's plugin files
before it falls back to Jinja. The functions are the same either way.
"""

from __future__ import annotations

import pkgutil
from collections.abc import Mapping
from importlib import import_module

from jinja2.filters import FILTERS
from jinja2.tests import TESTS

Functions = Mapping[str, object]


class FilterModule:
    """Registers the filters with Ansible."""

    def filters(self) -> Functions:
        """Return the Jinja filters that Ansible does not override."""
        return _without_overridden(FILTERS, "filter")


class TestModule:
    """Registers the tests with Ansible."""

    def tests(self) -> Functions:
        """Return the Jinja tests that Ansible does not override."""
        return _without_overridden(TESTS, "test")


def _without_overridden(functions: Functions, plugin_type: str) -> Functions:
    """Return Jinja's filters or tests, except those that Ansible's own plugins redefine.

    ``plugin_type`` is "filter" or "test".
    """
    package = import_module(f"ansible.plugins.{plugin_type}")
    overridden: set[str] = set()
    for module in pkgutil.iter_modules(package.__path__, f"{package.__name__}."):
        plugin = getattr(import_module(module.name), f"{plugin_type.title()}Module")()
        overridden.update(getattr(plugin, f"{plugin_type}s")())
    return {name: function for name, function in functions.items() if name not in overridden}
