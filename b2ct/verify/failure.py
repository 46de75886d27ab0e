"""Let a check report the cause of its failure, where several causes are possible."""

from __future__ import annotations

import contextlib
from collections.abc import Iterable, Iterator

import pytest

from b2ct.shared.node.causes import Cause, Problem, worst


class CheckError(AssertionError):
    """A check failure with its own cause, which overrides the file's ``OUTSIDE`` and ``LIMIT``.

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
    """Blame an outside party, such as a remote server, for a check that fails in the block.

    The site then does not count as broken, so the failure stops no deployment.
    """
    try:
        yield
    except (AssertionError, pytest.fail.Exception) as error:
        raise CheckError(str(error), Cause.OUTSIDE) from None
