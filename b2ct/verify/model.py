"""The results of a verification, from which every format of the report is made."""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import dataclass
from datetime import datetime
from enum import StrEnum

from b2ct.leftovers.model import Leftover, Unknown
from b2ct.node.causes import Cause
from b2ct.opennebula.trial.report import Step

#: The area of the check that a host can be reached at all.
CONNECTION = "connection"
#: For people, what a failure means.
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
    """A TCP connection that was tried from behind NAT. ``listed``: it is meant to be open."""

    target: str
    address: str
    port: int
    listed: bool
    reached: bool

    def __str__(self) -> str:
        return f"{self.target} ({self.address}, port {self.port})"


@dataclass(frozen=True)
class Opening:
    """Ports of a service that virtual machines can reach; all of them with the protocol ``all``."""

    service: str
    hosts: tuple[str, ...]
    protocol: str
    ports: tuple[str, ...]

    @property
    def ports_text(self) -> str:
        """The protocol and the ports, for people."""
        return f"{self.protocol} {', '.join(self.ports)}" if self.ports else "all ports"


@dataclass(frozen=True)
class Reach:
    """What the machines of a virtual network can reach by site.yml, and what was tried of it.

    ``kind`` is nat, service, routed, bridged or unknown.
    """

    network: str
    kind: str
    summary: str
    open: tuple[Opening, ...]
    tried: tuple[Trial, ...] = ()

    @property
    def evidence(self) -> str:
        """What the trials have shown, in one sentence."""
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
    """One check on one host.

    ``title`` is the line that an admin reads; ``name`` is the function's. ``begun`` counts
    seconds from the start of the verification. ``detail`` says what failed, why it was
    skipped, or of what a passed check warns; ``journal`` is the end of the journal of the units
    concerned. ``steps`` are the parts of a long check, with their times; ``trials`` are the
    connections that it has tried. ``cause`` says what its failure means, and ``is_root_cause``
    that it makes other checks fail. A failure that site.yml accepts counts as passed, and has the
    reason in ``accepted_because``.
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

    @property
    def ident(self) -> str:
        """The name by which ``--ignore-check`` names it."""
        return f"{self.area}.{self.name}"

    @property
    def cause_text(self) -> str:
        """What its failure means, unless the site is broken."""
        return "" if self.cause is Cause.SITE else CAUSE_TEXT[self.cause]

    @property
    def summary(self) -> str:
        """Title and detail in one line."""
        return f"{self.title}: {' '.join(self.detail.split())}"

    def is_among(self, names: Collection[str]) -> bool:
        """Whether a constant of its file names it, with or without its parameters."""
        return self.name in names or self.name.partition("[")[0] in names

    @property
    def warns(self) -> bool:
        """Whether the check has passed with a warning."""
        return self.outcome is Outcome.PASSED and bool(self.detail)


@dataclass(frozen=True)
class HostResult:
    """All checks of one host, in the order in which they ran.

    ``old_checks`` repeat some of them under earlier names, for programs; they decide nothing.
    """

    host: str
    groups: tuple[str, ...]
    address: str
    checks: tuple[Check, ...]
    old_checks: tuple[Check, ...] = ()

    def count(self, outcome: Outcome) -> int:
        """Return how many checks ended so."""
        return sum(check.outcome is outcome for check in self.checks)

    @property
    def good(self) -> bool:
        """Whether at least one check passed, and none failed."""
        return not self.count(Outcome.FAILED) and bool(self.count(Outcome.PASSED))

    def worst(self, area: str) -> Outcome | None:
        """Return the outcome of an area; None where nothing of it was checked."""
        found = {check.outcome for check in self.checks if check.area == area}
        order = (Outcome.FAILED, Outcome.PASSED, Outcome.SKIPPED)
        return next((outcome for outcome in order if outcome in found), None)


@dataclass(frozen=True)
class Report:
    """One verification of a site."""

    site: str
    begun: datetime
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
        """The areas that were checked, the connection first."""
        found = {check.area for check in self.checks}
        return tuple(sorted(found, key=lambda area: (area != CONNECTION, area)))

    @property
    def failed(self) -> tuple[Check, ...]:
        """Every check that failed, the root causes first."""
        failed = (check for check in self.checks if check.outcome is Outcome.FAILED)
        return tuple(sorted(failed, key=lambda check: not check.is_root_cause))

    @property
    def failures(self) -> tuple[tuple[Check, ...], ...]:
        """The failed checks, grouped: the same failure on several hosts is one group."""
        alike: dict[tuple[str, str, str], list[Check]] = {}
        for check in self.failed:
            alike.setdefault((check.area, check.title, check.detail), []).append(check)
        return tuple(map(tuple, alike.values()))

    @property
    def good(self) -> bool:
        """Whether the site is accepted: every host checked, nothing failed, no former access."""
        access = any(one.access for one in self.leftovers)
        return bool(self.hosts) and all(host.good for host in self.hosts) and not access

    def count(self, outcome: Outcome) -> int:
        """Return how many checks ended so."""
        return sum(host.count(outcome) for host in self.hosts)
