"""Let a check report the cause of its failure, where several causes are possible."""

from __future__ import annotations

import contextlib
from collections.abc import Iterable, Iterator

import pytest

from b2ct.node.causes import Cause, Problem, worst


class CheckError(AssertionError):
    """A check failure with an explicit cause, which overrides the check file's constants.

    :param units: the systemd units whose journal explains the failure, instead of ``UNITS``.
    """

    def __init__(self, message: str, cause: Cause, units: tuple[str, ...] = ()) -> None:
        super().__init__(message)
        self.units = units
        self.cause = cause


def assert_none(problems: Iterable[Problem], separator: str = "\n") -> None:
    """If there are problems, raise a CheckError that lists them, with the worst cause."""
    if problem_list := list(problems):
        raise CheckError(
            separator.join(problem_list), worst(problem.cause for problem in problem_list)
        )


@contextlib.contextmanager
def outside() -> Iterator[None]:
    """Attribute any assertion that fails in the block to an outside party."""
    try:
        yield
    except (AssertionError, pytest.fail.Exception) as error:
        raise CheckError(str(error), Cause.OUTSIDE) from None
