"""What a failure means. Checks, deployments, maintenance and alerts all use these causes."""

import enum
from collections.abc import Iterable


class Cause(str, enum.Enum):
    """Whose fault a failure is, the most serious first."""

    SITE = "site"
    OUTSIDE = "outside"
    LIMIT = "limit"


#: Helper services that mainly talk to others. Their problems are those others' unless marked.
_OUTSIDE_PROGRAMS = ("vpn", "overflow", "ban-list", "grid-bans")
#: Units that fail whenever somebody else's server is down.
_OUTSIDE_UNITS = ("b2ct-apel.service", "b2ct-x509.service", "dnf-makecache.service")


class Problem(str):
    """A sentence that says what is wrong, with its cause."""

    __slots__ = ("cause",)
    cause: Cause

    def __new__(cls, text: str, cause: Cause = Cause.SITE) -> "Problem":
        """Mark a sentence."""
        problem = super().__new__(cls, text)
        problem.cause = cause
        return problem


def of_program(name: str, problem: str) -> Cause:
    """Return the cause of a problem that a helper service reports."""
    if isinstance(problem, Problem):
        return problem.cause
    return Cause.OUTSIDE if name in _OUTSIDE_PROGRAMS else Cause.SITE


def of_unit(unit: str) -> Cause:
    """Return what the failure of a systemd unit means."""
    return Cause.OUTSIDE if unit in _OUTSIDE_UNITS else Cause.SITE


def worst(causes: "Iterable[Cause]") -> Cause:
    """Return the most serious of some causes: another's trouble must not hide the site's own."""
    return min(causes, key=list(Cause).index, default=Cause.SITE)
