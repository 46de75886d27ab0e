"""One count: wall time from the history, and CPU time from the samples."""

import calendar
import json
import re
import sqlite3
import time
from collections.abc import Iterator
from functools import lru_cache
from typing import NamedTuple
from xml.etree.ElementTree import Element

from ...client import Client, OneError
from ...user_text import number_of, text_of
from ...vms import RUNNING, UNKNOWN
from .answers import Answers
from .store import noted

HOUR = 3600
DAY = 86400
#: The LCM_STATE of a machine that is not active, and one for a machine that is left out.
INACTIVE = 0
UNREAD = -1
#: Samples come every 30 s (MONITOR_VM of monitord.conf); a longer silence than GAP_S is a gap.
INTERVAL_S = 30
GAP_S = 300
#: Within this time, oned notices that a host is dead.
NOTICED_S = 900
#: How much is read again, for what oned wrote late.
OVERLAP_S = 120
ACTIVITY_DAYS = 101
#: History and monitoring data have no paging; these numbers keep an answer small.
ELEMENTS = 300000
SAMPLES = 30000
PROBE = re.compile(r"1 ([!-~]{1,80})" + r" ([0-9]{1,12}\.[0-9]{1,9})" * 2)
SIZE = ("VCPU", "MEMORY")
TRAFFIC = ("NETRX", "NETTX")


class Sample(NamedTuple):
    """The counters of a QEMU process. ``time`` is the front-end's; unknown bytes are negative."""

    vm: int
    process: str
    time: int
    age: float
    cpu_s: float
    net_bytes: int


@lru_cache(maxsize=None)
def month_of(day: int) -> "tuple[str, int]":
    """Return the name and the end of the month of a day since 1970, in UTC."""
    year, month = time.gmtime(day * DAY)[:2]
    return f"{year}-{month:02}", calendar.timegm((year + month // 12, month % 12 + 1, 1, 0, 0, 0))


class Count:
    """One run, which brings the store up to a time that has just passed."""

    def __init__(self, store: sqlite3.Connection, oned: Client, now: int) -> None:
        self.store = store
        self.sql = store.execute
        self.now = now
        self.answers = Answers(oned)
        self.previous = noted(store, "counted")
        if now < self.previous:
            raise OneError(f"the last count is {self.previous - now} s ahead", "check the clock")
        self.states = {one.vm_id: one.lcm for one in self.answers.listed()}
        self.states.update(dict.fromkeys(self.answers.left_out, UNREAD))
        self.lost = {(vm, record): at for vm, record, at in self.sql("SELECT * FROM lost")}
        #: The time of each machine's last fresh sample.
        self.seen = dict(self.sql("SELECT vm, max(time) FROM sample GROUP BY vm"))

    def run(self, since: int = 0) -> None:
        """Count what is new, and with ``since`` also the history from that time on."""
        fresh = list(self._fresh_samples())
        self._read_history(since or noted(self.store, "read") or self.answers.beginning(self.now))
        with self.store:
            for before, sample, floor in fresh:
                self._add_sample(before, sample, floor)
            self._tidy()
            losses = json.dumps(sorted(self.answers.losses))
            self.sql("REPLACE INTO meta VALUES('left out', ?)", (losses,))
            self.sql("REPLACE INTO meta VALUES('counted', ?)", (self.now,))
            self.sql("INSERT OR IGNORE INTO meta VALUES('begun', ?)", (self.now,))

    def _read_history(self, start: int) -> None:
        length = DAY
        while start < self.now:
            end = min(start + length, self.now)
            new = 0
            for records in self.answers.history(start - OVERLAP_S, end):
                with self.store:
                    for record in records:
                        self._add_record(record, end)
                # Long records are in each answer, however short the period is.
                new += sum(
                    len(list(it.iter())) for it in records if number_of(it, "STIME") >= start
                )
                records.clear()
            with self.store:
                self.sql("REPLACE INTO meta VALUES('read', ?)", (end,))
            length = max(min(length * ELEMENTS // (new + 1), length * 2, 10 * DAY), HOUR)
            start = end

    def _add_record(self, record: Element, end: int) -> None:
        """Let a machine's spans cover a record up to ``end``. Records come in their order.

        A record is known by its RSTIME, as onedb purge-history changes SEQ.
        """
        vm = number_of(record, "OID")
        start = number_of(record, "RSTIME")
        machine = record.find("VM")
        template = None if machine is None else machine.find("TEMPLATE")
        if machine is None or template is None:
            return
        self._add_machine(vm, number_of(machine, "STIME"))
        last = self.sql(
            "SELECT * FROM span WHERE vm = ? ORDER BY start DESC LIMIT 1", (vm,)
        ).fetchone()
        last_start, last_stop, last_record = last[1:4] if last else (0, 0, 0)
        stop = self._stop(record, vm, start) if 0 < start < end and start >= last_record else 0
        if not stop:
            return
        cut = stop if start == last_record else start
        if cut < last_stop:
            self.sql("DELETE FROM span WHERE vm = ? AND start >= ?", (vm, cut))
            self.sql("UPDATE span SET stop = min(stop, ?) WHERE vm = ?", (cut, vm))
        # After a chown, oned gives the whole record to the new owner; here it gets only the rest.
        facts = (
            *(number_of(machine, "UID"), text_of(machine, "UNAME")),
            *(number_of(machine, "GID"), text_of(machine, "GNAME")),
            *(min(max(number_of(template, key), 1), 1 << 31) for key in SIZE),
        )
        at = last_stop if start == last_record else start
        stop = min(stop, end)
        while at < stop:
            month, month_end = month_of(at // DAY)
            until = min(stop, month_end)
            kind = (start, month, *facts)
            if last and last[3:-2] == kind:
                self.sql(
                    "UPDATE span SET stop = ? WHERE vm = ? AND start = ?", (until, vm, last_start)
                )
            else:
                self.sql(
                    "INSERT INTO span VALUES(?,?,?,?,?,?,?,?,?,?,?,0,0)", (vm, at, until, *kind)
                )
            at = until

    def _add_machine(self, vm: int, created: int) -> None:
        known = self.sql("SELECT created, gone FROM machine WHERE vm = ?", (vm,)).fetchone()
        if known and known[0] == created:
            if known[1] and vm in self.states:  # an older database was restored
                self.sql("UPDATE machine SET gone = NULL WHERE vm = ?", (vm,))
            return
        if known:  # after which oned uses IDs again
            (free,) = self.sql("SELECT min(min(vm), 0) - 1 FROM machine").fetchone()
            for table in ("machine", "span", "sample", "activity"):
                self.sql(f"UPDATE {table} SET vm = ? WHERE vm = ?", (free, vm))  # noqa: S608
        self.sql("INSERT INTO machine VALUES(?, ?, ?, NULL)", (vm, vm, created))

    def _stop(self, record: Element, vm: int, start: int) -> int:
        """Return until when a record's machine ran, or 0 if that is unknown.

        On a dead host the record goes on until somebody acts; the machine ran until its last
        sample. If it comes back, only the network had failed.
        """
        key = (vm, start)
        state = self.states.get(vm, INACTIVE)
        stop = number_of(record, "RETIME") or number_of(record, "ETIME")
        if not stop and state != INACTIVE:
            stop = self.now
            if state == UNKNOWN:
                seen = self.seen.get(vm, 0)
                looked = self.previous or self.now
                alive = seen if seen > looked - NOTICED_S else looked
                self.lost[key] = max(self.lost.get(key, alive), seen, start)
                self.sql("REPLACE INTO lost VALUES(?, ?, ?)", (*key, self.lost[key]))
            elif state == RUNNING and self.lost.pop(key, 0):
                self.sql("DELETE FROM lost WHERE vm = ? AND record = ?", key)
        return int(min(stop, self.lost.get(key, stop)))

    def _fresh_samples(self) -> "Iterator[tuple[Sample | None, Sample, int]]":
        """Yield each new sample between its process's previous one and its machine's last time."""
        latest = {row[:2]: Sample(*row) for row in self.sql("SELECT * FROM sample")}
        seconds = self.now - self.previous + OVERLAP_S
        if seconds > GAP_S:
            machines = sum(1 for _ in self.answers.samples(0, self.now))  # ended ones, too
            seconds = min(seconds, max(SAMPLES * INTERVAL_S // (machines + 1), GAP_S))
        for one in self.answers.samples(seconds, self.now):
            vm = number_of(one, "ID")
            at = number_of(one, "TIMESTAMP")
            found = PROBE.fullmatch(text_of(one, "B2CT_CPU"))
            if not found or at > self.now:
                continue
            process, age, cpu_s = found.groups()
            # Each fits into an integer of SQLite, but their sum might not.
            net_bytes = sum(min(max(number_of(one, key), -1), 1 << 61) for key in TRAFFIC)
            sample = Sample(vm, process, at, float(age), float(cpu_s), net_bytes)
            before = latest.get((vm, process))
            if before is None or sample.age > before.age:
                yield before, sample, self.seen.get(vm, 0)
                latest[vm, process] = sample
                self.seen[vm] = at

    def _add_sample(self, before: "Sample | None", sample: Sample, floor: int) -> None:
        """Spread the increase of CPU time over the spans in which it arose."""
        vm = sample.vm
        end = sample.time
        begin = before.time if before else end - sample.age
        cpu_s = max(sample.cpu_s - (before.cpu_s if before else 0), 0)
        shares = {}
        for start, stop in self.sql(
            "SELECT start, stop FROM span JOIN machine USING(vm) WHERE vm = ? AND start <= ?"
            " AND (gone IS NULL OR gone > ?) ORDER BY start DESC",
            (vm, end, end - GAP_S),
        ):
            shares[start] = max(min(stop, end) - max(start, begin), 0)
            if start <= begin:
                break
        if not shares:
            return
        ran = sum(shares.values())
        for start, seconds in shares.items():
            self.sql(
                "UPDATE span SET cpu_s = cpu_s + ?, measured_s = measured_s + ?"
                " WHERE vm = ? AND start = ?",
                (cpu_s * (seconds / ran if ran else 1 / len(shares)), seconds, vm, start),
            )
        self.sql("REPLACE INTO sample VALUES(?, ?, ?, ?, ?, ?)", sample)
        if before and 0 < ran == end - begin <= GAP_S and 0 <= before.net_bytes <= sample.net_bytes:
            # During a live migration, two processes report the same seconds.
            begin = max(floor, before.time)
            self._add_activity(vm, begin, end, cpu_s, sample.net_bytes - before.net_bytes)

    def _add_activity(self, vm: int, begin: int, end: int, cpu_s: float, net_bytes: int) -> None:
        for hour in range(begin // HOUR, (end - 1) // HOUR + 1) if begin < end else ():
            seconds = min(end, (hour + 1) * HOUR) - max(begin, hour * HOUR)
            share = seconds / (end - begin)
            self.sql("INSERT OR IGNORE INTO activity VALUES(?, ?, 0, 0, 0)", (vm, hour))
            self.sql(
                "UPDATE activity SET measured_s = measured_s + ?, cpu_s = cpu_s + ?,"
                " net_bytes = net_bytes + ? WHERE vm = ? AND hour = ?",
                (seconds, cpu_s * share, round(net_bytes * share), vm, hour),
            )

    def _tidy(self) -> None:
        for (vm,) in self.sql("SELECT vm FROM machine WHERE gone IS NULL").fetchall():
            oldest = self.now // HOUR - ACTIVITY_DAYS * 24
            self.sql("DELETE FROM activity WHERE vm = ? AND hour < ?", (vm, oldest))
            if vm not in self.states:
                self.sql("UPDATE machine SET gone = ? WHERE vm = ?", (self.now, vm))
        ended = "SELECT DISTINCT vm FROM sample CROSS JOIN machine USING(vm) WHERE gone < ?"
        for row in self.sql(ended, (self.now - DAY,)).fetchall():
            self.sql("DELETE FROM sample WHERE vm = ?", row)
            self.sql("DELETE FROM activity WHERE vm = ?", row)
