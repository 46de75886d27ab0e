"""For checks whose failure can have several causes: say which one it has."""

from __future__ import annotations

import contextlib
from collections.abc import Iterable, Iterator

import pytest

from b2ct.node.causes import Cause, Problem, worst


class CheckError(AssertionError):
    """A check has failed, and knows why. This outranks the constants of its file.

    :param units: those whose journal explains it, in the place of ``UNITS``.
    """

    def __init__(self, message: str, cause: Cause, units: tuple[str, ...] = ()) -> None:
        super().__init__(message)
        self.units = units
        self.cause = cause


def assert_none(problems: Iterable[Problem], separator: str = "\n") -> None:
    """Fail with the most serious cause of some problems, if there are any."""
    if found := list(problems):
        raise CheckError(separator.join(found), worst(problem.cause for problem in found))


@contextlib.contextmanager
def outside() -> Iterator[None]:
    """Blame an outside party for an assertion that fails in the block."""
    try:
        yield
    except (AssertionError, pytest.fail.Exception) as error:
        raise CheckError(str(error), Cause.OUTSIDE) from None
