"""A cloud whose past is written down in advance, for the programs of the role ``usage``.

It answers as oned would have at the time ``now``. The true usage is added up apart from that.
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
MONTHS = [int(datetime(2025 + n // 12, n % 12 + 1, 1, tzinfo=UTC).timestamp()) for n in range(13)]
START = MONTHS[0]
END = MONTHS[-1]
OWNERS = [("belle", "dirac"), ("belle", "ada"), ("alice", "grace"), ("theory", "emmy")]


@dataclass
class Run:
    """A QEMU process. If its host died at ``stop``, somebody acted at ``noticed``."""

    start: int
    stop: int
    load: float = 0.5
    noticed: int = 0

    @property
    def closed(self) -> int:
        return self.noticed or self.stop


@dataclass
class Machine:
    id: int
    runs: list[Run]
    owner: tuple[str, str] = OWNERS[0]
    cores: int = 2

    @property
    def created(self) -> int:
        return self.runs[0].start - 20

    @property
    def ended(self) -> int:
        return self.runs[-1].closed + 5


@dataclass
class Past:
    """Stands for the client of oned."""

    machines: list[Machine]
    now: int = START
    interval: int = 30
    #: Periods from which no sample arrives.
    silence: list[range] = field(default_factory=list)
    #: More XML in each record's machine.
    padding: str = ""

    def info(self, method, whose, *arguments):
        return fromstring(self.text(method, *arguments))

    def text(self, method, *arguments) -> str:
        answer = getattr(self, method.replace("one.vmpool.", "_"))
        return f"<POOL>{''.join(answer(*arguments))}</POOL>"

    def _passed(self, time: int) -> int:
        return time if time <= self.now else 0

    def _vm(self, one: Machine, more: str) -> str:
        running = [run for run in one.runs if run.start <= self.now < run.closed]
        state = 0 if not running else 16 if self.now > running[0].stop + 187 else 3
        group, user = one.owner
        return (
            f"<VM><ID>{one.id}</ID><UID>{sum(user.encode())}</UID><GID>{sum(group.encode())}</GID>"
            f"<UNAME>{user}</UNAME><GNAME>{group}</GNAME><LCM_STATE>{state}</LCM_STATE>"
            f"<STIME>{one.created}</STIME><ETIME>{self._passed(one.ended)}</ETIME><TEMPLATE>"
            f"<MEMORY>{one.cores * 2048}</MEMORY><VCPU>{one.cores}</VCPU></TEMPLATE>{more}</VM>"
        )

    def _info(self, first, last, state):
        pool = [
            one
            for one in reversed(self.machines)
            if one.created <= self.now
            and state in (-2, 6 if one.ended <= self.now else -1)
            and (last < 0 or first <= one.id <= last)
        ]
        place = "<HISTORY><HOSTNAME>hyper1</HOSTNAME><VM_MAD>kvm</VM_MAD></HISTORY>"
        for one in pool[first:][:-last] if last < -1 else pool:
            yield self._vm(one, f"<HISTORY_RECORDS>{place}</HISTORY_RECORDS>")

    def _accounting(self, start, end):
        for one in self.machines:
            if one.created >= end or one.ended <= start:
                continue
            # A record begins before the machine runs, and lasts while it is suspended.
            ends = [*(run.start for run in one.runs[1:]), one.ended]
            for run, etime in zip(one.runs, ends, strict=True):
                if run.start - 10 < end and etime > start:
                    times = {"STIME": run.start - 10, "ETIME": etime}
                    times |= {"RSTIME": run.start, "RETIME": run.closed}
                    tags = "".join(f"<{k}>{self._passed(v)}</{k}>" for k, v in times.items())
                    machine = self._vm(one, self.padding)
                    yield f"<HISTORY><OID>{one.id}</OID>{tags}{machine}</HISTORY>"

    def _monitoring(self, seconds):
        step = self.interval
        first = (self.now - min(seconds or DAY, 12 * HOUR)) // step * step + step
        for one in (one for one in self.machines if one.created < self.now):
            times = range(first, min(self.now, one.ended) + 1, step)
            for time in times if seconds else times[-1:]:
                # While the machine is off, its last values are repeated.
                polls = [(run, min(time, run.stop // step * step)) for run in one.runs]
                polls = [(run, at - run.start) for run, at in polls if at > run.start]
                if polls and not any(time in period for period in self.silence):
                    run, age = polls[-1]
                    yield (
                        f"<MONITORING><ID>{one.id}</ID><TIMESTAMP>{time}</TIMESTAMP><B2CT_CPU>1"
                        f" p{run.start} {age:.2f} {age * run.load * one.cores:.2f}</B2CT_CPU>"
                        f"<NETRX>{age * 7}</NETRX><NETTX>{age * 3}</NETTX></MONITORING>"
                    )

    def truth(self) -> dict[tuple[str, str, str], Counter]:
        """Return the true sums, and as ``slack`` the CPU time of one interval for each restart."""
        sums = defaultdict(Counter)
        for one in self.machines:
            for run in one.runs:
                for month, (begin, end) in enumerate(pairwise(MONTHS), 1):
                    if (wall := min(run.stop, end) - max(run.start, begin)) > 0:
                        busy = run.load * one.cores
                        sums[f"2025-{month:02}", *one.owner].update(
                            wall=wall,
                            core=wall * one.cores,
                            memory=wall * one.cores * 2048,
                            cpu=wall * busy,
                            slack=self.interval * busy * (run.stop <= end),
                        )
        return sums


def year(count: int, servers: int) -> list[Machine]:
    """Return workers, and servers that live for months; some are migrated or suspended."""
    dice = random.Random(38)
    machines = []
    for number, start in enumerate(sorted(dice.sample(range(START, END - DAY), count))):
        server = number < servers
        runs = []
        at = start
        for _ in range(20 if server else dice.choice((1, 1, 1, 2, 3))):
            stop = min(at + dice.randrange(60, (35 if server else 2) * DAY), END - 60)
            if at < stop:
                runs.append(Run(at, stop, dice.random()))
            at = stop + dice.choice((0, dice.randrange(DAY)))
        machines.append(Machine(number, runs, dice.choice(OWNERS), dice.choice((1, 2, 8))))
    return machines
