"""Report which OpenNebula release a node has, and warn if b2ct is untested with it."""

from __future__ import annotations

from collections.abc import Callable

import pytest
from testinfra.host import Host

from b2ct.opennebula.release import RELEASE_COMMAND, read_release, untested_release_note
from b2ct.verify.job import SUBJECT

GROUPS = ("control", "hypervisor")
ROLES = ()


def test_release(
    host: Host, warn: Callable[[str], None], record_property: Callable[[str, object], None]
) -> None:
    """The release of OpenNebula is known"""
    release = read_release(host.run(RELEASE_COMMAND).stdout)
    if not release:
        pytest.skip("the package opennebula-common is not installed")
    record_property(SUBJECT, release)
    if note := untested_release_note(release):
        warn(note)
