"""Create the prerequisites of each kind of object in the fake oned."""

from __future__ import annotations

from tests.support.opennebula.cases import ObjectCase
from tests.support.opennebula.fixtures import ModuleCloud


def create_prerequisites(cloud: ModuleCloud, case: ObjectCase) -> None:
    """Create the objects that a case depends on, and clear oned's log of calls."""
    for kind, task in case.prerequisites:
        cloud.run_ok(kind, **task)
    cloud.oned.calls.clear()
