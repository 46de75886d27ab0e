"""Scenarios made of ordered steps. If the session is kept, a rerun resumes at the failed step."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial

import pytest

from tests.opennebula.first_site import FOLDER


def named_step(name: str, action: Callable[..., None], *arguments: str) -> Callable[[], None]:
    """Return a step called ``name`` that runs ``action`` with the given arguments."""
    step = partial(action, *arguments)
    step.__name__ = name
    return step


def in_order(*steps: Callable[[], None]) -> Callable[..., None]:
    """Return a test with one case per step. Use it as `test_step = in_order(first, second)`.

    Steps after a failure are skipped. So are steps that have already passed in a kept session, so
    that a rerun resumes at the failed step.
    """
    assert len({step.__name__ for step in steps}) == len(steps), "two steps have the same name"

    @pytest.mark.parametrize("step", steps)
    def run_step(step: Callable[[], None], request: pytest.FixtureRequest) -> None:
        passed_marker = FOLDER / f"{step.__name__}.passed"
        if request.session.testsfailed:
            pytest.skip("an earlier step has failed")
        if passed_marker.exists():
            pytest.skip("it has passed in this session")
        step()
        passed_marker.touch()

    return run_step
