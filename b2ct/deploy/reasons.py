"""Why a role is due (must run) on a host. :mod:`b2ct.deploy.view` has the sentences for it."""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass
from enum import Enum, auto

from b2ct.declarations.stages import StageRole


class Cause(Enum):
    """What makes a role run."""

    #: The run skips nothing, or the role is the precheck of a host that has other work.
    UNCONDITIONAL = auto()
    NEW = auto()
    CHANGED = auto()
    STEPS_CHANGED = auto()
    FILE_CHANGED = auto()
    CHECK_FAILS = auto()
    UNREACHABLE = auto()
    NEEDS_FACTS = auto()
    NEEDS_OTHER_HOSTS = auto()
    FOLLOWS_REPAIR = auto()
    TOGETHER = auto()
    UNDECLARED = auto()
    AFTER_OTHER_ROLES = auto()


@dataclass(frozen=True)
class Reason:
    """Why a role is due on a host, and how much of it."""

    cause: Cause
    #: The task files that run by themselves. If there are none, the whole role runs.
    steps: tuple[str, ...] = ()
    #: The path of the changed file, or the title of the failed check.
    detail: str = ""

    @property
    def may_repair(self) -> bool:
        """Whether the role may restore something on the host that later roles depend on."""
        return self.cause in {Cause.FILE_CHANGED, Cause.CHECK_FAILS, Cause.UNCONDITIONAL}


#: For each role, the hosts on which it must run, each with the reason.
DueRoles = Mapping[StageRole, Mapping[str, Reason]]


def busy_hosts(due: DueRoles) -> set[str]:
    """Return the hosts on which any role is due."""
    return set[str]().union(*due.values())


def select(
    due: DueRoles, keep: Callable[[str, Reason], bool]
) -> dict[StageRole, dict[str, Reason]]:
    """Return every role, with only those of its hosts and reasons that ``keep`` accepts."""
    selected = {}
    for role, reasons in due.items():
        selected[role] = {host: reason for host, reason in reasons.items() if keep(host, reason)}
    return selected


def is_fully_due(reasons: Mapping[str, Reason], hosts: Collection[str]) -> bool:
    """Return whether a whole role, not just some task files, must run on exactly these hosts."""
    return reasons.keys() == {*hosts} and not any(reason.steps for reason in reasons.values())
