"""The results of a verification, from which every format of the report is made."""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import dataclass
from datetime import datetime
from enum import StrEnum

from b2ct.leftovers.model import Leftover, Unknown
from b2ct.opennebula.trial.report import Step
from b2ct.shared.node.causes import Cause

#: The area name of the check that a host is reachable at all.
CONNECTION = "connection"
#: The text that reports show for each cause of a failure.
CAUSE_TEXT = {
    Cause.SITE: "this site is broken",
    Cause.OUTSIDE: "an outside party has failed",
    Cause.LIMIT: "a configured limit is reached",
}


class Outcome(StrEnum):
    """How a check ended. Only ``passed`` is good; ``skipped`` says nothing about the host."""

    PASSED = "passed"
    FAILED = "failed"
    SKIPPED = "skipped"


@dataclass(frozen=True)
class Trial:
    """A TCP probe from the VMs' NAT network. ``listed`` means that site.yml allows it."""

    target: str
    address: str
    port: int
    listed: bool
    reached: bool

    def __str__(self) -> str:
        return f"{self.target} ({self.address}, port {self.port})"


@dataclass(frozen=True)
class Opening:
    """A service's ports that VMs can reach. The protocol ``all`` means every port."""

    service: str
    hosts: tuple[str, ...]
    protocol: str
    ports: tuple[str, ...]

    @property
    def ports_text(self) -> str:
        """The protocol and the ports as text, such as ``tcp 80, 443``."""
        if self.protocol == "all":
            return "all ports"
        return f"{self.protocol} {', '.join(self.ports)}".rstrip()


@dataclass(frozen=True)
class Reach:
    """What site.yml lets the VMs of a virtual network reach, and the connections tried.

    ``kind`` is nat, service, routed, bridged or unknown.
    """

    network: str
    kind: str
    summary: str
    open: tuple[Opening, ...]
    tried: tuple[Trial, ...] = ()

    @property
    def evidence(self) -> str:
        """A sentence on how many probed ports answered: closed ones, and those site.yml opens."""
        if not self.tried:
            return "Not tried: this follows from site.yml."
        closed = [probe for probe in self.tried if not probe.listed]
        listed = [probe for probe in self.tried if probe.listed]
        closed_reached = sum(probe.reached for probe in closed)
        listed_reached = sum(probe.reached for probe in listed)
        return (
            f"Tried from this network: {closed_reached} of {len(closed)} closed ports answered,"
            f" and {listed_reached} of {len(listed)} listed ones."
        )


@dataclass(frozen=True)
class Check:
    """The result of one check on one host.

    ``title`` is the line that an admin reads; ``name`` is the test function's name. ``begun``
    counts seconds from the start of the verification. ``detail`` is the failure message, the reason
    for skipping, or a passed check's warning. ``journal`` is the tail of the relevant units'
    journal. ``steps`` are the timed parts of a long check; ``trials`` are the connections that it
    tried. ``cause`` classifies its failure, and ``is_root_cause`` says that the failure makes other
    checks fail. A failure that site.yml accepts counts as passed, and has the reason in
    ``accepted_because``. ``nodes`` are the nodes that a failure is about, if the check knows them.
    """

    host: str
    area: str
    name: str
    title: str
    outcome: Outcome
    begun: float
    seconds: float
    detail: str = ""
    journal: str = ""
    steps: tuple[Step, ...] = ()
    trials: tuple[Trial, ...] = ()
    cause: Cause = Cause.SITE
    is_root_cause: bool = False
    accepted_because: str = ""
    nodes: frozenset[str] = frozenset()

    @property
    def ident(self) -> str:
        """The check's ID, ``AREA.NAME``, as ``--ignore-check`` takes it."""
        return f"{self.area}.{self.name}"

    @property
    def cause_text(self) -> str:
        """The failure's cause as text; empty for the default cause, a broken site."""
        return "" if self.cause is Cause.SITE else CAUSE_TEXT[self.cause]

    @property
    def summary(self) -> str:
        """Title and detail in one line."""
        return f"{self.title}: {' '.join(self.detail.split())}"

    def is_among(self, names: Collection[str]) -> bool:
        """Return whether ``names`` lists this check, with or without its parameters."""
        return self.name in names or self.name.partition("[")[0] in names

    @property
    def warns(self) -> bool:
        """Whether the check has passed with a warning."""
        return self.outcome is Outcome.PASSED and bool(self.detail)


@dataclass(frozen=True)
class HostResult:
    """All checks of one host, in the order in which they ran."""

    host: str
    groups: tuple[str, ...]
    address: str
    checks: tuple[Check, ...]

    def count(self, outcome: Outcome) -> int:
        """Return how many of the host's checks have this outcome."""
        return sum(check.outcome is outcome for check in self.checks)

    @property
    def good(self) -> bool:
        """Whether at least one check passed, and none failed."""
        return not self.count(Outcome.FAILED) and bool(self.count(Outcome.PASSED))

    def worst(self, area: str) -> Outcome | None:
        """Return the outcome of one check file: failed, else passed, else skipped, else None."""
        outcomes = {check.outcome for check in self.checks if check.area == area}
        order = (Outcome.FAILED, Outcome.PASSED, Outcome.SKIPPED)
        return next((outcome for outcome in order if outcome in outcomes), None)


@dataclass(frozen=True)
class Report:
    """The results of one verification of a site.

    ``leftovers`` are things that b2ct created and site.yml no longer lists, and ``not_searched``
    the nodes that could not be searched for them. ``reach`` says what the VMs of each virtual
    network can reach.
    """

    site: str
    started_at: datetime
    seconds: float
    version: str
    hosts: tuple[HostResult, ...]
    leftovers: tuple[Leftover, ...] = ()
    not_searched: tuple[Unknown, ...] = ()
    reach: tuple[Reach, ...] = ()

    @property
    def checks(self) -> tuple[Check, ...]:
        """Every check of every host."""
        return tuple(check for host in self.hosts for check in host.checks)

    @property
    def areas(self) -> tuple[str, ...]:
        """The names of the checked areas, sorted, with ``connection`` first."""
        names = {check.area for check in self.checks}
        return tuple(sorted(names, key=lambda area: (area != CONNECTION, area)))

    @property
    def failed(self) -> tuple[Check, ...]:
        """Every check that failed, the root causes first."""
        failed = (check for check in self.checks if check.outcome is Outcome.FAILED)
        return tuple(sorted(failed, key=lambda check: not check.is_root_cause))

    @property
    def failures(self) -> tuple[tuple[Check, ...], ...]:
        """The failed checks, grouped: the same failure on several hosts is one group."""
        groups: dict[tuple[str, str, str], list[Check]] = {}
        for check in self.failed:
            groups.setdefault((check.area, check.title, check.detail), []).append(check)
        return tuple(map(tuple, groups.values()))

    @property
    def good(self) -> bool:
        """Whether the site is accepted: every host passed, and no leftover gives access.

        A leftover is something that was removed from site.yml but still exists, such as a former
        admin's account.
        """
        has_leftover_access = any(leftover.access for leftover in self.leftovers)
        return (
            bool(self.hosts) and all(host.good for host in self.hosts) and not has_leftover_access
        )

    def count(self, outcome: Outcome) -> int:
        """Return how many checks of all hosts have this outcome."""
        return sum(host.count(outcome) for host in self.hosts)
