"""Classifies failures by cause, for checks, deployments, maintenance and alerts."""

import enum
from collections.abc import Iterable


class Cause(str, enum.Enum):
    """The cause of a failure, most serious first.

    It is a fault of the site itself, a fault of an external system, or a limit that was reached.
    """

    SITE = "site"
    OUTSIDE = "outside"
    LIMIT = "limit"


#: Helper services that depend on external systems. Their problems have the cause OUTSIDE unless
#: they are marked otherwise.
_OUTSIDE_PROGRAMS = ("vpn", "overflow", "ban-list", "grid-bans")
#: Units that fail whenever an external server is down.
_OUTSIDE_UNITS = ("b2ct-apel.service", "b2ct-x509.service", "dnf-makecache.service")


class Problem(str):
    """An error message that also carries its cause."""

    __slots__ = ("cause",)
    cause: Cause

    def __new__(cls, text: str, cause: Cause = Cause.SITE) -> "Problem":
        """Create the message with its cause."""
        problem = super().__new__(cls, text)
        problem.cause = cause
        return problem


def of_program(name: str, problem: str) -> Cause:
    """Return the cause of a problem that the helper service ``name`` reports.

    A plain string has no cause of its own. It counts as external if the service depends on external
    systems, and otherwise as the site's fault.
    """
    if isinstance(problem, Problem):
        return problem.cause
    return Cause.OUTSIDE if name in _OUTSIDE_PROGRAMS else Cause.SITE


def of_unit(unit: str) -> Cause:
    """Return the cause of a systemd unit's failure."""
    return Cause.OUTSIDE if unit in _OUTSIDE_UNITS else Cause.SITE


def worst(causes: "Iterable[Cause]") -> Cause:
    """Return the most serious cause, so that an external failure never hides the site's own."""
    return min(causes, key=list(Cause).index, default=Cause.SITE)
