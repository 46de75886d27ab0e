"""Sites, rendered kickstarts and fake servers for the rendering tests."""

from __future__ import annotations

import copy
from pathlib import Path

import pytest
import yaml

from b2ct.load.vault import Secrets
from b2ct.model import Site
from b2ct.render import render_node, render_site
from tests.support.doubles.fake_server import FakeServer

EXAMPLE = Path(__file__).parents[3] / "inventories/example/site.yml"
_EXAMPLE_DATA = yaml.safe_load(EXAMPLE.read_text())


@pytest.fixture
def site_data():
    """A copy of the example site.yml as a dict, which the test may change."""
    return copy.deepcopy(_EXAMPLE_DATA)


@pytest.fixture(scope="session")
def example_site():
    return Site.model_validate(_EXAMPLE_DATA)


@pytest.fixture(scope="session")
def site_ks(example_site):
    """The whole-site kickstart for the example site's AlmaLinux 9 nodes."""
    return render_site(example_site, example_site.resolved["control1"].release, Secrets("site"))


@pytest.fixture(scope="session")
def node_ks(example_site):
    """The kickstart for the example site's node control1."""
    return render_node(example_site, example_site.resolved["control1"], Secrets("site"))


@pytest.fixture
def fake_server(tmp_path):
    """A fake server; the test fails if a script called a program that the installer lacks."""
    server = FakeServer(tmp_path / "m")
    yield server
    server.close()
    assert server.missing() == [], f"the installer {server.installer} has no such programs"
