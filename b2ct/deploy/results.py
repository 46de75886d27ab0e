"""The results of stages, and of a whole run."""

from __future__ import annotations

from dataclasses import dataclass
from datetime import datetime
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from b2ct.changes.report import ChangedSetting
    from b2ct.leftovers.sources import SearchResult


@dataclass(frozen=True)
class Failure:
    """What went wrong on one host, or in the whole stage if ``host`` is empty."""

    stage: str
    host: str
    task: str
    message: str
    #: The host was unreachable, so later stages could not reach it either.
    unreachable: bool = False
    #: The failure affects only this host, so the other hosts can continue.
    is_host_only: bool = False

    @property
    def summary(self) -> str:
        """The host, or else the stage, and the message in one line."""
        return f"{self.host or self.stage}: {' '.join(self.message.split())}"


@dataclass(frozen=True)
class StageEnd:
    """The result of a stage. A ``skipped`` stage had nothing to do."""

    stage: str
    seconds: float
    failures: tuple[Failure, ...] = ()
    skipped: bool = False
    #: The nodes that are excluded from now on, and the work that the stage left undone.
    unfinished: tuple[Failure, ...] = ()
    #: For a skipped stage: when one of its roles last ran.
    done_before: datetime | None = None

    @property
    def good(self) -> bool:
        """Whether the stage had no failures, so that the next stage may run."""
        return not self.failures

    @property
    def undone(self) -> tuple[Failure, ...]:
        """The failed and the unfinished work."""
        return (*self.failures, *self.unfinished)


@dataclass(frozen=True)
class Outcome:
    """The result of a run of stages. ``stopped`` names the stage that ended it early, if any."""

    ends: tuple[StageEnd, ...]
    stopped: str = ""
    #: The checks that made roles run, and still fail afterwards.
    checks: tuple[Failure, ...] = ()
    #: The objects that site.yml no longer lists; None if the run did not search for them.
    leftovers: SearchResult | None = None
    #: The changed settings that are disruptive, or fixed while in use.
    settings: tuple[ChangedSetting, ...] = ()

    @property
    def unfinished(self) -> list[Failure]:
        """The excluded nodes and undone work of all stages, and the checks that still fail."""
        unfinished: list[Failure] = []
        for end in self.ends:
            unfinished += end.unfinished
        return [*unfinished, *self.checks]

    @property
    def unfinished_hosts(self) -> set[str]:
        """The hosts with anything unfinished."""
        return {failure.host for failure in self.unfinished}

    @property
    def unreachable_hosts(self) -> set[str]:
        """The hosts that were excluded from the run because they were unreachable."""
        return {failure.host for failure in self.unfinished if failure.unreachable}
