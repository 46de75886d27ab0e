"""Let a check report the cause of its failure, where several causes are possible."""

from __future__ import annotations

import contextlib
from collections.abc import Iterable, Iterator

import pytest

from b2ct.shared.node.causes import Cause, Problem, worst


class CheckError(AssertionError):
    """A check failure with its own cause, which overrides the file's ``OUTSIDE`` and ``LIMIT``.

    :param units: the systemd units whose journal explains the failure, instead of ``UNITS``.
    :param nodes: the nodes that the failure is about, which may be others than the checked one.
    """

    def __init__(
        self,
        message: str,
        cause: Cause = Cause.SITE,
        units: tuple[str, ...] = (),
        nodes: Iterable[str] = (),
    ) -> None:
        super().__init__(message)
        self.units = units
        self.cause = cause
        self.nodes = frozenset(nodes)


def assert_none(
    problems: Iterable[Problem], separator: str = "\n", nodes: Iterable[str] = ()
) -> None:
    """If there are problems, raise a CheckError that lists them, with the worst cause."""
    if problem_list := list(problems):
        cause = worst(problem.cause for problem in problem_list)
        raise CheckError(separator.join(problem_list), cause, nodes=nodes)


@contextlib.contextmanager
def outside() -> Iterator[None]:
    """Blame an outside party, such as a remote server, for a check that fails in the block.

    The site then does not count as broken, so the failure stops no deployment.
    """
    try:
        yield
    except (AssertionError, pytest.fail.Exception) as error:
        raise CheckError(str(error), Cause.OUTSIDE) from None
