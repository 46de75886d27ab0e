"""A pytest plugin for scenarios: a test module without ``testinfra_hosts`` runs on every host."""

from __future__ import annotations

import os

import pytest


@pytest.hookimpl(tryfirst=True)
def pytest_generate_tests(metafunc: pytest.Metafunc) -> None:
    """Set a default ``testinfra_hosts`` on the module before testinfra reads it."""
    if not hasattr(metafunc.module, "testinfra_hosts"):
        metafunc.module.testinfra_hosts = os.environ["B2CT_TEST_HOSTS"].split()
