"""A cloud with a scripted history, for testing the programs of the ``usage`` role.

It answers as oned would have at the time ``now``. The true usage is computed independently.
"""

from __future__ import annotations

import random
from collections import Counter, defaultdict
from dataclasses import dataclass, field
from datetime import UTC, datetime
from itertools import pairwise
from pathlib import Path
from xml.etree.ElementTree import fromstring

FILES = Path(__file__).parents[4] / "roles/usage/files"
HOUR = 3600
DAY = 86400
MONTH_STARTS = [
    int(datetime(2025 + month // 12, month % 12 + 1, 1, tzinfo=UTC).timestamp())
    for month in range(13)
]
START = MONTH_STARTS[0]
END = MONTH_STARTS[-1]
OWNERS = [("belle", "dirac"), ("belle", "ada"), ("alice", "grace"), ("theory", "emmy")]


@dataclass
class QemuRun:
    """The lifetime of one QEMU process; ``load`` is the fraction of its cores that is busy.

    ``noticed`` is set only if the host died at ``stop``: it is the time at which an admin acted, so
    that oned ended the run.
    """

    start: int
    stop: int
    load: float = 0.5
    noticed: int = 0

    @property
    def closed(self) -> int:
        """The time at which oned records the end of the run."""
        return self.noticed or self.stop


@dataclass
class ScriptedVm:
    """A VM with its QEMU runs, its owner as (group, user), and its number of cores."""

    id: int
    runs: list[QemuRun]
    owner: tuple[str, str] = OWNERS[0]
    cores: int = 2

    @property
    def created(self) -> int:
        return self.runs[0].start - 20

    @property
    def ended(self) -> int:
        return self.runs[-1].closed + 5


@dataclass
class ScriptedOned:
    """A test double of the oned client that replays the VMs' history up to ``now``."""

    vms: list[ScriptedVm]
    now: int = START
    interval: int = 30
    #: Periods for which there are no monitoring samples.
    monitoring_gaps: list[range] = field(default_factory=list)
    #: Extra XML for the VM in each accounting record.
    padding: str = ""

    def info(self, method, owner_filter, *arguments):
        """Return the parsed response to a ``one.vmpool.*`` method, ignoring the owner filter."""
        return fromstring(self.text(method, *arguments))

    def text(self, method, *arguments) -> str:
        """Return the XML response to a ``one.vmpool.*`` method."""
        handler = getattr(self, method.replace("one.vmpool.", "_"))
        return f"<POOL>{''.join(handler(*arguments))}</POOL>"

    def _time_if_past(self, time: int) -> int:
        """Return a timestamp, or 0 (oned's "not yet") if it is later than ``now``."""
        return time if time <= self.now else 0

    def _vm_xml(self, vm: ScriptedVm, extra_xml: str) -> str:
        """Return a VM's XML at the simulated time ``now``.

        Its LCM_STATE is RUNNING (3) during a QEMU run, and 0 otherwise. It turns UNKNOWN (16) 187 s
        after its host died. The user and group IDs are made up from their names.
        """
        running = [run for run in vm.runs if run.start <= self.now < run.closed]
        state = 0 if not running else 16 if self.now > running[0].stop + 187 else 3
        group, user = vm.owner
        return (
            f"<VM><ID>{vm.id}</ID><UID>{sum(user.encode())}</UID><GID>{sum(group.encode())}</GID>"
            f"<UNAME>{user}</UNAME><GNAME>{group}</GNAME><LCM_STATE>{state}</LCM_STATE>"
            f"<STIME>{vm.created}</STIME><ETIME>{self._time_if_past(vm.ended)}</ETIME><TEMPLATE>"
            f"<MEMORY>{vm.cores * 2048}</MEMORY><VCPU>{vm.cores}</VCPU></TEMPLATE>{extra_xml}</VM>"
        )

    def _info(self, start_id, end_id, state):
        """Yield the XML of each VM that ``one.vmpool.info`` lists at ``now``, newest first.

        ``state`` is -2 for all VMs, -1 for those that are not DONE, or 6 for DONE. An ``end_id``
        below -1 paginates: skip ``start_id`` VMs and yield ``-end_id`` of them.
        """
        pool = [
            vm
            for vm in reversed(self.vms)
            if vm.created <= self.now
            and state in (-2, 6 if vm.ended <= self.now else -1)
            and (end_id < 0 or start_id <= vm.id <= end_id)
        ]
        history = "<HISTORY><HOSTNAME>hyper1</HOSTNAME><VM_MAD>kvm</VM_MAD></HISTORY>"
        for vm in pool[start_id:][:-end_id] if end_id < -1 else pool:
            yield self._vm_xml(vm, f"<HISTORY_RECORDS>{history}</HISTORY_RECORDS>")

    def _accounting(self, start, end):
        """Yield the history records that overlap a period, like ``one.vmpool.accounting``."""
        for vm in self.vms:
            if vm.created >= end or vm.ended <= start:
                continue
            # A record starts before the VM runs, and stays open while the VM is suspended.
            record_ends = [*(run.start for run in vm.runs[1:]), vm.ended]
            for run, etime in zip(vm.runs, record_ends, strict=True):
                if run.start - 10 < end and etime > start:
                    times = {"STIME": run.start - 10, "ETIME": etime}
                    times |= {"RSTIME": run.start, "RETIME": run.closed}
                    tags = "".join(
                        f"<{tag}>{self._time_if_past(time)}</{tag}>" for tag, time in times.items()
                    )
                    vm_xml = self._vm_xml(vm, self.padding)
                    yield f"<HISTORY><OID>{vm.id}</OID>{tags}{vm_xml}</HISTORY>"

    def _monitoring(self, seconds):
        """Yield the monitoring samples of the last ``seconds``, like ``one.vmpool.monitoring``.

        At most 12 hours are kept, and 0 gives only each VM's latest sample. B2CT_CPU holds an ID of
        the QEMU process, its age and its CPU time.
        """
        step = self.interval
        first_sample = (self.now - min(seconds or DAY, 12 * HOUR)) // step * step + step
        for vm in (vm for vm in self.vms if vm.created < self.now):
            times = range(first_sample, min(self.now, vm.ended) + 1, step)
            for time in times if seconds else times[-1:]:
                # While the VM is off, its last values are repeated.
                polls = [(run, min(time, run.stop // step * step)) for run in vm.runs]
                polls = [
                    (run, polled_at - run.start)
                    for run, polled_at in polls
                    if polled_at > run.start
                ]
                if polls and not any(time in period for period in self.monitoring_gaps):
                    run, age = polls[-1]
                    yield (
                        f"<MONITORING><ID>{vm.id}</ID><TIMESTAMP>{time}</TIMESTAMP><B2CT_CPU>1"
                        f" p{run.start} {age:.2f} {age * run.load * vm.cores:.2f}</B2CT_CPU>"
                        f"<NETRX>{age * 7}</NETRX><NETTX>{age * 3}</NETTX></MONITORING>"
                    )

    def true_usage(self) -> dict[tuple[str, str, str], Counter]:
        """Return the exact usage by (month, group, user), to compare with what is measured.

        The sums are in seconds (``wall``), core seconds (``core``, ``cpu``) and MiB seconds
        (``memory``). ``slack`` is the CPU time that sampling can miss: one monitoring interval for
        each run that stops.
        """
        sums = defaultdict(Counter)
        for vm in self.vms:
            for run in vm.runs:
                for month, (begin, end) in enumerate(pairwise(MONTH_STARTS), 1):
                    if (wall_seconds := min(run.stop, end) - max(run.start, begin)) > 0:
                        busy_cores = run.load * vm.cores
                        sums[f"2025-{month:02}", *vm.owner].update(
                            wall=wall_seconds,
                            core=wall_seconds * vm.cores,
                            memory=wall_seconds * vm.cores * 2048,
                            cpu=wall_seconds * busy_cores,
                            slack=self.interval * busy_cores * (run.stop <= end),
                        )
        return sums


def random_year_of_vms(count: int, servers: int) -> list[ScriptedVm]:
    """Return a reproducible random year of ``count`` VMs; some migrate or are suspended.

    The first ``servers`` VMs live for months; the others are short-lived workers.
    """
    rng = random.Random(38)
    vms = []
    for vm_id, start in enumerate(sorted(rng.sample(range(START, END - DAY), count))):
        is_server = vm_id < servers
        runs = []
        run_start = start
        for _ in range(20 if is_server else rng.choice((1, 1, 1, 2, 3))):
            stop = min(run_start + rng.randrange(60, (35 if is_server else 2) * DAY), END - 60)
            if run_start < stop:
                runs.append(QemuRun(run_start, stop, rng.random()))
            run_start = stop + rng.choice((0, rng.randrange(DAY)))
        vms.append(ScriptedVm(vm_id, runs, rng.choice(OWNERS), rng.choice((1, 2, 8))))
    return vms
