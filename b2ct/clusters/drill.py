"""Failover drills: take the active node down under write load, and measure outage and losses."""

from __future__ import annotations

import itertools
import re
import secrets
import statistics
import time
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Final

from b2ct.clusters.pair import query_pair_status
from b2ct.clusters.pair_nodes import PairNodes
from b2ct.clusters.recorder import FOLDER, Recorder
from b2ct.clusters.switch import SWITCH_TIMEOUT_S, hand_over, refuse_unless_ready, wait_active
from b2ct.errors import B2ctError
from b2ct.model import HaEngine
from b2ct.remote.liveness import FENCE_PROGRAM
from iso_builder.progress import Progress

#: Number of records that are written before the disruption, and after the services are back.
_RECORDS_BEFORE: Final = 20
_RECORDS_AFTER: Final = 20
#: Seconds until the first records must be written, including the SSH login.
_START_TIMEOUT_S: Final = 120.0
_POLL_INTERVAL_S: Final = 1.0
#: For this long, only the client watches for the services; after that the nodes are queried too.
_CLIENT_ONLY_WAIT_S: Final = 120.0
#: Seconds until the pair must be healthy again: the node has booted, and its copy is in sync.
RECOVERY_TIMEOUT_S: Final = 900.0
#: The largest number of lost records that a report lists.
_MAX_LOST_LISTED: Final = 10
#: The phases of a failover, each with a pattern for the journal line that marks it.
_HEARTBEAT_PHASES: Final = (
    ("detected", re.compile(r"node \S+: is dead|standby .*(?:acquire|took)|ACQUIRING", re.I)),
    ("fenced", re.compile(r"b2ct-fence\S*: \S+ is off|counts as off")),
    ("promoting", re.compile(r"drbddisk \S+ start")),
    ("mounting", re.compile(r"resource\.d/b2ct-agent Filesystem .* start")),
    ("address", re.compile(r"resource\.d/b2ct-agent IPaddr2 .* start")),
    ("starting", re.compile(r"resource\.d/b2ct-unit .* start")),
    ("complete", re.compile(r"takeover complete|HA resource acquisition completed")),
)
_PACEMAKER_PHASES: Final = (
    ("detected", re.compile(r"is now lost|is unclean|Lost node|left the corosync|new membership")),
    ("fenced", re.compile(r"was terminated|Operation .*(?:reboot|off).* OK|targeting .*: OK")),
    ("promoting", re.compile(r"promote operation for|Initiating promote")),
    ("mounting", re.compile(r"Filesystem\(.*Running start|start operation for b2ct-fs")),
    ("address", re.compile(r"IPaddr2\(.*(?:Adding|ip -f)|start operation for b2ct-address")),
    ("starting", re.compile(r"execution of start operation for b2ct-unit")),
    ("complete", re.compile(r"Result of start operation for b2ct-unit-\S+ on \S+: ok")),
)

#: A function that takes the active node down; it gets the pair, the active node and the standby.
Disruption = Callable[[PairNodes, str, str], None]


@dataclass(frozen=True)
class DrillReport:
    """The result of a failover drill, during which a client writes numbered test records.

    ``acknowledged`` counts the confirmed records, ``lost`` lists those of them that the new active
    node lacks, and ``doubtful`` those that got no answer. ``outage`` and ``phases`` are seconds
    since the last record before the outage. ``returned`` is the seconds from the disruption until
    the pair was healthy again.
    """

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
        """Return the report as JSON data."""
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
        """Return the phases with their times, and the lost records, as text."""
        lines = [f"{self.kind}: {self.source} -> {self.target}"]
        lines += [f"  {name:<16}{seconds:7.1f} s" for name, seconds in self.phases.items()]
        loss_text = "none was lost"
        if self.lost:
            lost_ids = ", ".join(map(str, self.lost[:_MAX_LOST_LISTED]))
            if len(self.lost) > _MAX_LOST_LISTED:
                lost_ids += ", …"
            loss_text = f"{len(self.lost)} WERE LOST: {lost_ids}"
        lines.append(f"  {self.acknowledged} records were acknowledged, {loss_text}")
        if self.doubtful:
            lines.append(f"  {len(self.doubtful)} were sent and got no answer")
        if self.returned is not None:
            lines.append(f"  the HA pair was healthy again after {self.returned:.0f} s")
        return "\n".join(lines) + "\n"


def summarize_outages(reports: Sequence[DrillReport]) -> str:
    """Return a line with the shortest, median and longest outage of several drills."""
    outages = sorted(report.outage for report in reports)
    lost_count = sum(len(report.lost) for report in reports)
    return (
        f"{len(outages)} drills: outage from {outages[0]:.1f} s to {outages[-1]:.1f} s, median"
        f" {statistics.median(outages):.1f} s; {lost_count} acknowledged records lost\n"
    )


def _cut_power(nodes: PairNodes, active: str, standby: str) -> None:
    """Power the active node off, by running its fence agents on the standby."""
    result = nodes.run(standby, f"{FENCE_PROGRAM} {active} off", timeout_s=120)
    if result.code != 0:
        raise B2ctError(
            f"{standby} cannot switch {active} off: {result.reason}",
            "fencing must work before anything else: see"
            " docs/guides/repair-the-ha-pair.md, Fencing does not work",
        )


def _crash_kernel(nodes: PairNodes, active: str, _standby: str) -> None:
    """Crash the active node's kernel with SysRq."""
    # The node crashes before it can answer: ignore the result.
    nodes.run(active, "echo 1 > /proc/sys/kernel/sysrq; echo c > /proc/sysrq-trigger", timeout_s=3)


#: For each kind of drill, what happens to the active node. A switch is planned, and no failure.
DISRUPTIONS: Final[Mapping[str, Disruption]] = {
    "switch": hand_over,
    "power": _cut_power,
    "crash": _crash_kernel,
}


def run_drill(
    nodes: PairNodes,
    kind: str,
    disrupt: Disruption,
    progress: Progress,
    *,
    limit_s: float = SWITCH_TIMEOUT_S,
) -> DrillReport:
    """Run one failover drill, and wait until the HA pair is healthy again.

    A client writes numbered records through the VIP while the active node is taken down. The
    longest gap between them is the outage, and the new active node must have all that were
    acknowledged.

    :param disrupt: takes the active node down; see :data:`DISRUPTIONS`.

    :raises B2ctError: the pair is not ready, or the services did not come back.
    """
    active, standby = refuse_unless_ready(query_pair_status(nodes), None)
    clock_offset = _clock_offset(nodes, standby.name)
    file_name = f"drill-{secrets.token_hex(4)}"
    with Recorder(nodes, standby.name, file_name) as recorder:
        if not recorder.wait(_RECORDS_BEFORE, _START_TIMEOUT_S):
            raise B2ctError(
                f"no record could be written through {nodes.pair.address.ip}: {recorder.error}",
                "the HA pair was not touched",
            )
        count_before = len(recorder.acknowledged)
        connections_before = recorder.connections
        started_at = time.monotonic()
        disrupt(nodes, active.name, standby.name)
        _wait_for_client(recorder, connections_before, standby.name, progress)
        wait_active(nodes, standby.name, started_at, progress, limit_s)
        if not recorder.wait(_RECORDS_AFTER, limit_s):
            raise B2ctError(
                f"{standby.name} is active, and no record can be written: {recorder.error}",
                f"look at: journalctl -b on {standby.name}",
            )
    acknowledged = list(recorder.acknowledged)
    outage_start, outage_end = _longest_gap(acknowledged, count_before)
    stored_records = _read_back_records(nodes, standby.name, file_name)
    phases = _read_phases(nodes, standby.name, outage_start, clock_offset)
    # The last connection before the first record after the outage is the one that carried it.
    connect_times = [
        timestamp for timestamp in recorder.connect_times if outage_start < timestamp <= outage_end
    ]
    if connect_times:
        phases["address answers"] = connect_times[-1] - outage_start
    recovery_s = _wait_until_healthy(nodes, started_at, progress)
    return DrillReport(
        kind=kind,
        source=active.name,
        target=standby.name,
        acknowledged=len(acknowledged),
        lost=tuple(record_id for record_id, _ in acknowledged if record_id not in stored_records),
        doubtful=tuple(recorder.doubtful),
        outage=outage_end - outage_start,
        phases={**phases, "first answer": outage_end - outage_start},
        returned=recovery_s,
    )


def _longest_gap(acknowledged: list[tuple[int, float]], count_before: int) -> tuple[float, float]:
    """Return the start and end time of the longest gap between records since the disruption.

    ``acknowledged`` holds (record number, time). Its first ``count_before`` entries came before the
    disruption.
    """
    times = [timestamp for _, timestamp in acknowledged[max(count_before - 1, 0) :]]
    return max(itertools.pairwise(times), key=lambda interval: interval[1] - interval[0])


def _wait_for_client(
    recorder: Recorder, connections_before: int, target: str, progress: Progress
) -> None:
    """Wait, for a limited time, until the recorder's client has connected again.

    Meanwhile the node that takes over is not queried: a query would cost it as much time as a step
    of the failover.
    """
    started_at = time.monotonic()
    while (
        waited := time.monotonic() - started_at
    ) < _CLIENT_ONLY_WAIT_S and recorder.connections == connections_before:
        progress(f"waiting for {target}", int(waited), 0)
        time.sleep(_POLL_INTERVAL_S)


def _read_back_records(nodes: PairNodes, target: str, file_name: str) -> set[int]:
    """Return the record numbers in the drill's file on the new active node; delete the file."""
    first_mount = next(iter(nodes.mounts.values()))
    file = f"{first_mount}/{FOLDER}/{file_name}"
    result = nodes.run(target, "cat %s", file, timeout_s=120)
    if result.code != 0:
        raise B2ctError(f"{target} cannot read the records back: {result.reason}")
    nodes.run(target, "rm -f %s", file)
    return {int(line) for line in result.text.split() if line.isdigit()}


def _wait_until_healthy(nodes: PairNodes, started_at: float, progress: Progress) -> float:
    """Wait until the HA pair is healthy; return the seconds since ``started_at``."""
    last_problem = ""
    while (waited := time.monotonic() - started_at) < RECOVERY_TIMEOUT_S:
        progress("waiting until the HA pair is healthy", int(waited), 0)
        pair_status = query_pair_status(nodes)
        if pair_status.good:
            return time.monotonic() - started_at
        last_problem = pair_status.problems[0]
        time.sleep(2 * _POLL_INTERVAL_S)
    raise B2ctError(
        f"the services run, but the HA pair is not healthy after {RECOVERY_TIMEOUT_S:.0f} s:"
        f" {last_problem}",
        f"see its status with: b2ct ha status {nodes.site.site.name}",
    )


def _clock_offset(nodes: PairNodes, name: str) -> float:
    """Return how many seconds a node's clock is ahead of the workstation's; 0 if unknown."""
    started_at = time.time()
    result = nodes.run(name, "date +%s.%N")
    midpoint = (started_at + time.time()) / 2
    try:
        return float(result.text) - midpoint
    except ValueError:
        return 0.0


def _read_phases(
    nodes: PairNodes, name: str, since: float, clock_offset: float
) -> dict[str, float]:
    """Return each phase's time from a node's journal, in seconds after ``since`` (our clock)."""
    node_since = int(since + clock_offset)
    result = nodes.run(
        name, f"journalctl --no-pager --output=short-unix --since=@{node_since}", timeout_s=60
    )
    return parse_phases(result.text, nodes.pair.engine, since + clock_offset)


def parse_phases(journal: str, engine: HaEngine, since: float) -> dict[str, float]:
    """Return the seconds after ``since`` at which a journal shows each failover phase.

    A phase's first matching line counts, but for ``complete`` the last one.
    """
    patterns = _HEARTBEAT_PHASES if engine is HaEngine.HEARTBEAT else _PACEMAKER_PHASES
    times: dict[str, float] = {}
    for line in journal.splitlines():
        stamp, _, message = line.partition(" ")
        try:
            elapsed = float(stamp) - since
        except ValueError:
            continue
        if elapsed < 0:
            continue
        for name, pattern in patterns:
            if (name not in times or name == "complete") and pattern.search(message):
                times[name] = elapsed
    return dict(sorted(times.items(), key=lambda item: item[1]))
