"""Prepare what an object of each kind needs in oned."""

from __future__ import annotations

from tests.support.opennebula.cases import Case
from tests.support.opennebula.fixtures import Cloud


def prepared(cloud: Cloud, case: Case) -> None:
    for kind, task in case.needs:
        cloud.done(kind, **task)
    cloud.oned.calls.clear()
