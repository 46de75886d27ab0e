"""Compare the allow list with OpenNebula's source: `make real-source-test`.

``B2CT_TEST_OPENNEBULA_SOURCES`` names one or more source trees, with colons between them.
"""

from __future__ import annotations

import os
import re
from pathlib import Path

import pytest

from b2ct.model.opennebula.lines import line_of
from b2ct.shared.node.programs.guard.table import Table
from tests.opennebula.upstream_names import (
    packaged_restrictions,
    read_attributes,
    served_methods,
    unclassified,
)
from tests.support.node.allow_list import SHIPPED_TEXT, site_text

SOURCES = os.environ.get("B2CT_TEST_OPENNEBULA_SOURCES", "").split(":")


@pytest.fixture(params=SOURCES, ids=lambda source: Path(source).name)
def source(request) -> Path:
    assert request.param, "set B2CT_TEST_OPENNEBULA_SOURCES: see tests/opennebula/README.md"
    return Path(request.param)


@pytest.fixture
def table(source) -> Table:
    """Return the allow list that a site with this source tree's release would get."""
    version = (source / "src/im_mad/remotes/VERSION").read_text()
    return Table(site_text(line_of(version).name))


def test_every_attribute_that_reaches_libvirt_a_driver_or_a_path_is_classified(source, table):
    assert len(read_attributes(source)) > 250
    assert unclassified(source, table) == {}


def test_the_list_has_exactly_the_methods_that_oned_serves(source, table):
    assert served_methods(source) ^ table.methods.keys() == set()


def test_what_the_list_calls_packaged_is_restricted_in_upstreams_oned_conf(source, table):
    """The filter trusts such a value in a template that was stored earlier."""
    packaged = {
        f"{place}/{name}"
        for place, entries in table.places.items()
        for name, entry in entries.items()
        if entry.is_packaged and not place.startswith("range")
    }
    assert packaged - packaged_restrictions(source) == set()


def test_each_source_that_the_list_names_exists_in_a_release():
    headers = re.findall(r"(?m)^\[[^]]+\] (.+)$", SHIPPED_TEXT)
    named = {name for header in headers for name in header.split()}
    missing = {name for name in named if not any(Path(s, "src", name).exists() for s in SOURCES)}
    assert missing <= ({"rm/RequestManager.cc"} if len(SOURCES) == 1 else set())
