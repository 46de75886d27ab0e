"""Failover drills: take the active node down under write load, and measure outage and losses."""

from __future__ import annotations

import itertools
import re
import secrets
import statistics
import time
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from enum import StrEnum
from typing import Any, Final

from b2ct.clusters.pair import status
from b2ct.clusters.pair_nodes import PairNodes
from b2ct.clusters.recorder import FOLDER, Recorder
from b2ct.clusters.switch import LIMIT_S, hand_over, refuse_unless_ready, wait_active
from b2ct.errors import B2ctError
from b2ct.model import HaEngine
from iso_builder.progress import Progress

#: Number of records that are written before the disruption, and after the services are back.
_BEFORE: Final = 20
_AFTER: Final = 20
#: Seconds until the first records must be written, with the time for the ssh login.
_START_S: Final = 120.0
_PAUSE_S: Final = 1.0
#: For so long only the client watches for the services; after that the nodes are queried, too.
_QUIET_S: Final = 120.0
#: Seconds until the pair must be healthy again: the node has booted, and its copy is in sync.
RETURN_S: Final = 900.0
#: The largest number of lost records that a report lists.
_FEW: Final = 10
#: Phases of a failover, with the line of the journal that marks each.
_HEARTBEAT: Final = (
    ("detected", re.compile(r"node \S+: is dead|standby .*(?:acquire|took)|ACQUIRING", re.I)),
    ("fenced", re.compile(r"b2ct-fence\S*: \S+ is off|counts as off")),
    ("promoting", re.compile(r"drbddisk \S+ start")),
    ("mounting", re.compile(r"resource\.d/b2ct-agent Filesystem .* start")),
    ("address", re.compile(r"resource\.d/b2ct-agent IPaddr2 .* start")),
    ("starting", re.compile(r"resource\.d/b2ct-unit .* start")),
    ("complete", re.compile(r"takeover complete|HA resource acquisition completed")),
)
_PACEMAKER: Final = (
    ("detected", re.compile(r"is now lost|is unclean|Lost node|left the corosync|new membership")),
    ("fenced", re.compile(r"was terminated|Operation .*(?:reboot|off).* OK|targeting .*: OK")),
    ("promoting", re.compile(r"promote operation for|Initiating promote")),
    ("mounting", re.compile(r"Filesystem\(.*Running start|start operation for b2ct-fs")),
    ("address", re.compile(r"IPaddr2\(.*(?:Adding|ip -f)|start operation for b2ct-address")),
    ("starting", re.compile(r"execution of start operation for b2ct-unit")),
    ("complete", re.compile(r"Result of start operation for b2ct-unit-\S+ on \S+: ok")),
)

#: Takes the active node down. Its arguments: the pair, the active node and the other one.
Disruption = Callable[[PairNodes, str, str], None]


class DrillKind(StrEnum):
    """What happens to the active node."""

    SWITCH = "switch"  #: nothing bad: a planned switch
    POWER = "power"  #: its power is cut, through its own fence agents
    CRASH = "crash"  #: its kernel stops at once


@dataclass(frozen=True)
class DrillReport:
    """The result of a drill. Times are seconds since the last record before the outage."""

    kind: str
    source: str
    target: str
    acknowledged: int
    lost: tuple[int, ...]
    doubtful: tuple[int, ...]
    outage: float
    phases: dict[str, float] = field(default_factory=dict)
    returned: float | None = None

    @property
    def good(self) -> bool:
        """Whether no acknowledged record was lost."""
        return not self.lost

    def as_json(self) -> dict[str, Any]:
        """Return it as JSON's types."""
        return {
            "kind": self.kind,
            "from": self.source,
            "to": self.target,
            "acknowledged": self.acknowledged,
            "lost": list(self.lost),
            "in_doubt": list(self.doubtful),
            "outage_s": round(self.outage, 1),
            "phases_s": {name: round(seconds, 1) for name, seconds in self.phases.items()},
            "returned_s": None if self.returned is None else round(self.returned, 1),
            "good": self.good,
        }

    def as_text(self) -> str:
        """Return the steps, the outage, and what was lost, in words."""
        lines = [f"{self.kind}: {self.source} -> {self.target}"]
        lines += [f"  {name:<16}{seconds:7.1f} s" for name, seconds in self.phases.items()]
        lost = "none was lost"
        if self.lost:
            named = ", ".join(map(str, self.lost[:_FEW]))
            if len(self.lost) > _FEW:
                named += ", …"
            lost = f"{len(self.lost)} WERE LOST: {named}"
        lines.append(f"  {self.acknowledged} records were acknowledged, {lost}")
        if self.doubtful:
            lines.append(f"  {len(self.doubtful)} were sent and got no answer")
        if self.returned is not None:
            lines.append(f"  the HA pair was healthy again after {self.returned:.0f} s")
        return "\n".join(lines) + "\n"


def distribution(reports: Iterable[DrillReport]) -> str:
    """Return a line with the shortest, median and longest outage of several drills."""
    every = list(reports)
    times = sorted(report.outage for report in every)
    lost = sum(len(report.lost) for report in every)
    return (
        f"{len(times)} drills: outage from {times[0]:.1f} s to {times[-1]:.1f} s, median"
        f" {statistics.median(times):.1f} s; {lost} acknowledged records lost\n"
    )


def disruption_of(kind: DrillKind) -> Disruption:
    """Return the function that takes the active node down in a kind of drill."""
    return {DrillKind.SWITCH: hand_over, DrillKind.POWER: _power, DrillKind.CRASH: _crash}[kind]


def _power(nodes: PairNodes, active: str, standby: str) -> None:
    done = nodes.run(standby, f"b2ct-fence {active} off", timeout_s=120)
    if done.code != 0:
        raise B2ctError(
            f"{standby} cannot switch {active} off: {done.reason}",
            "fencing must work before anything else: see"
            " docs/guides/repair-the-ha-pair.md, Fencing does not work",
        )


def _crash(nodes: PairNodes, active: str, _standby: str) -> None:
    # The node crashes before it can answer: ignore the result.
    nodes.run(active, "echo 1 > /proc/sys/kernel/sysrq; echo c > /proc/sysrq-trigger", timeout_s=3)


def drill(
    nodes: PairNodes,
    kind: str,
    disrupt: Disruption,
    progress: Progress,
    *,
    limit_s: float = LIMIT_S,
) -> DrillReport:
    """Run one drill, and wait until the pair is healthy again.

    :param disrupt: takes the active node down; see :func:`disruption_of`.
    :raises B2ctError: the pair is not ready, or the services did not come back.
    """
    active, standby = refuse_unless_ready(status(nodes), None)
    offset = _clock_offset(nodes, standby.name)
    name = f"drill-{secrets.token_hex(4)}"
    with Recorder(nodes, standby.name, name) as recorder:
        if not recorder.wait(_BEFORE, _START_S):
            raise B2ctError(
                f"no record could be written through {nodes.pair.address.ip}: {recorder.error}",
                "the HA pair was not touched",
            )
        before = len(recorder.acknowledged)
        connections = recorder.connections
        begun = time.monotonic()
        disrupt(nodes, active.name, standby.name)
        _wait_for_client(recorder, connections, standby.name, progress)
        wait_active(nodes, standby.name, begun, progress, limit_s)
        if not recorder.wait(_AFTER, limit_s):
            raise B2ctError(
                f"{standby.name} is active, and no record can be written: {recorder.error}",
                f"look at: journalctl -b on {standby.name}",
            )
    acknowledged = list(recorder.acknowledged)
    last, first = _gap(acknowledged, before)
    kept = _read_back(nodes, standby.name, name)
    phases = _phases(nodes, standby.name, last, offset)
    # The last connection before the first record is the one that carried it.
    answers = [when for when in recorder.answered if last < when <= first]
    if answers:
        phases["address answers"] = answers[-1] - last
    returned = _wait_for_return(nodes, begun, progress)
    return DrillReport(
        kind=kind,
        source=active.name,
        target=standby.name,
        acknowledged=len(acknowledged),
        lost=tuple(number for number, _ in acknowledged if number not in kept),
        doubtful=tuple(recorder.doubtful),
        outage=first - last,
        phases={**phases, "first answer": first - last},
        returned=returned,
    )


def _gap(acknowledged: list[tuple[int, float]], before: int) -> tuple[float, float]:
    """Return the begin and the end of the longest gap between records since the disruption."""
    times = [when for _, when in acknowledged[max(before - 1, 0) :]]
    return max(itertools.pairwise(times), key=lambda pair: pair[1] - pair[0])


def _wait_for_client(recorder: Recorder, connections: int, target: str, progress: Progress) -> None:
    """Wait a while until the client is connected again.

    Meanwhile the node that takes over is not queried: that would cost it as much time as a step of
    the failover.
    """
    begun = time.monotonic()
    while (waited := time.monotonic() - begun) < _QUIET_S and recorder.connections == connections:
        progress(f"waiting for {target}", int(waited), 0)
        time.sleep(_PAUSE_S)


def _read_back(nodes: PairNodes, target: str, name: str) -> set[int]:
    first_mount = next(iter(nodes.mounts.values()))
    file = f"{first_mount}/{FOLDER}/{name}"
    answer = nodes.run(target, "cat %s", file, timeout_s=120)
    if answer.code != 0:
        raise B2ctError(f"{target} cannot read the records back: {answer.reason}")
    nodes.run(target, "rm -f %s", file)
    return {int(line) for line in answer.text.split() if line.isdigit()}


def _wait_for_return(nodes: PairNodes, begun: float, progress: Progress) -> float:
    last = ""
    while (waited := time.monotonic() - begun) < RETURN_S:
        progress("waiting until the HA pair is healthy", int(waited), 0)
        pair = status(nodes)
        if pair.good:
            return time.monotonic() - begun
        last = pair.problems[0]
        time.sleep(2 * _PAUSE_S)
    raise B2ctError(
        f"the services run, but the HA pair is not healthy after {RETURN_S:.0f} s: {last}",
        f"see its status with: b2ct ha status {nodes.site.site.name}",
    )


def _clock_offset(nodes: PairNodes, name: str) -> float:
    """Return by how many seconds a node's clock is ahead of ours."""
    begun = time.time()
    answer = nodes.run(name, "date +%s.%N")
    middle = (begun + time.time()) / 2
    try:
        return float(answer.text) - middle
    except ValueError:
        return 0.0


def _phases(nodes: PairNodes, name: str, since: float, offset: float) -> dict[str, float]:
    """Return the seconds after ``since`` (our clock) at which each phase was reached."""
    start = int(since + offset)
    answer = nodes.run(
        name, f"journalctl --no-pager --output=short-unix --since=@{start}", timeout_s=60
    )
    return phases_in(answer.text, nodes.pair.engine, since + offset)


def phases_in(journal: str, engine: HaEngine, since: float) -> dict[str, float]:
    """Return the time of each phase: that of its first line, and of the last for ``complete``."""
    patterns = _HEARTBEAT if engine is HaEngine.HEARTBEAT else _PACEMAKER
    times: dict[str, float] = {}
    for line in journal.splitlines():
        stamp, _, words = line.partition(" ")
        try:
            when = float(stamp) - since
        except ValueError:
            continue
        if when < 0:
            continue
        for name, pattern in patterns:
            if (name not in times or name == "complete") and pattern.search(words):
                times[name] = when
    return dict(sorted(times.items(), key=lambda item: item[1]))
