"""Collect usage: wall time from oned's history records, CPU time from monitoring samples."""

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
from .answers import UsageReader
from .store import read_meta

HOUR_S = 3600
DAY_S = 86400
#: The LCM_STATE of a VM that is not active, and a placeholder for a VM that could not be read.
INACTIVE = 0
UNREAD = -1
#: Samples come every 30 s (MONITOR_VM in monitord.conf). No sample for GAP_S counts as a gap.
SAMPLE_INTERVAL_S = 30
GAP_S = 300
#: Within this time, oned notices that a host is dead.
DEAD_HOST_DETECTION_S = 900
#: Each query reaches back this far into the previous one, to catch data that oned wrote late.
OVERLAP_S = 120
ACTIVITY_DAYS = 101
#: History and monitoring data are not paginated; these limits keep a response small.
MAX_HISTORY_ELEMENTS = 300000
MAX_SAMPLES = 30000
PROBE = re.compile(r"1 ([!-~]{1,80})" + r" ([0-9]{1,12}\.[0-9]{1,9})" * 2)
SIZE_KEYS = ("VCPU", "MEMORY")
TRAFFIC_KEYS = ("NETRX", "NETTX")


class Sample(NamedTuple):
    """One monitoring sample of the counters of a VM's QEMU process.

    ``time`` is by the front-end's clock, and ``age`` is the process's age in seconds. ``net_bytes``
    is negative if the traffic is unknown.
    """

    vm: int
    process: str
    time: int
    age: float
    cpu_s: float
    net_bytes: int


@lru_cache(maxsize=None)
def month_of(day: int) -> "tuple[str, int]":
    """Return the UTC month of a day as (``YYYY-MM``, timestamp at which the month ends).

    ``day`` counts the days since 1970.
    """
    year, month = time.gmtime(day * DAY_S)[:2]
    return f"{year}-{month:02}", calendar.timegm((year + month // 12, month % 12 + 1, 1, 0, 0, 0))


class UsageCollector:
    """One collection run, which brings the usage database up to the time ``now``."""

    def __init__(self, store: sqlite3.Connection, oned: Client, now: int) -> None:
        """Read the VMs' current states, and what earlier runs have stored.

        ``lost_at`` holds the last sign of life of each VM that went into state UNKNOWN, by VM ID
        and start of its history record.
        """
        self.store = store
        self.sql = store.execute
        self.now = now
        self.reader = UsageReader(oned)
        self.previous_run_at = read_meta(store, "counted")
        if now < self.previous_run_at:
            raise OneError(
                f"the last count is {self.previous_run_at - now} s ahead", "check the clock"
            )
        self.states = {vm.vm_id: vm.lcm for vm in self.reader.list_vms()}
        self.states.update(dict.fromkeys(self.reader.left_out, UNREAD))
        self.lost_at = {
            (vm_id, record_start): lost_at
            for vm_id, record_start, lost_at in self.sql("SELECT * FROM lost")
        }
        #: The time of each VM's latest new sample, by VM ID.
        self.last_sample_at = dict(self.sql("SELECT vm, max(time) FROM sample GROUP BY vm"))

    def run(self, since: int = 0) -> None:
        """Store new history records and samples. With ``since``, reread history from then on.

        The table ``meta`` records when this run took place (``counted``), when the first one did
        (``begun``), and up to when the history has been ``read``.
        """
        new_samples = list(self._fresh_samples())
        self._read_history(
            since or read_meta(self.store, "read") or self.reader.earliest_creation(self.now)
        )
        with self.store:
            for previous, sample, vm_last_sample_at in new_samples:
                self._add_sample(previous, sample, vm_last_sample_at)
            self._prune()
            skipped_json = json.dumps(sorted(self.reader.skip_messages))
            self.sql("REPLACE INTO meta VALUES('left out', ?)", (skipped_json,))
            self.sql("REPLACE INTO meta VALUES('counted', ?)", (self.now,))
            self.sql("INSERT OR IGNORE INTO meta VALUES('begun', ?)", (self.now,))

    def _read_history(self, start: int) -> None:
        """Store the history from ``start`` to now, in periods that keep responses small.

        Each period is scaled so that its response has about ``MAX_HISTORY_ELEMENTS`` XML elements.
        It lasts between an hour and ten days, and at most doubles.
        """
        period_s = DAY_S
        while start < self.now:
            end = min(start + period_s, self.now)
            new_elements = 0
            for records in self.reader.history(start - OVERLAP_S, end):
                with self.store:
                    for record in records:
                        self._add_record(record, end)
                # Size the next period by new records only: long-running ones are in every response.
                new_elements += sum(
                    len(list(record.iter()))
                    for record in records
                    if number_of(record, "STIME") >= start
                )
                records.clear()
            with self.store:
                self.sql("REPLACE INTO meta VALUES('read', ?)", (end,))
            period_s = max(
                min(
                    period_s * MAX_HISTORY_ELEMENTS // (new_elements + 1), period_s * 2, 10 * DAY_S
                ),
                HOUR_S,
            )
            start = end

    def _add_record(self, record: Element, end: int) -> None:
        """Store a history record's running time up to ``end`` in the table ``span``.

        A span is an interval in which a VM ran within one record and one month, with one owner and
        size. The last span is extended if all of these are unchanged, and is cut back if the VM
        turns out to have stopped earlier.

        Records arrive in order. A record is identified by its RSTIME, because ``onedb
        purge-history`` changes SEQ.
        """
        vm_id = number_of(record, "OID")
        start = number_of(record, "RSTIME")
        vm_xml = record.find("VM")
        template = None if vm_xml is None else vm_xml.find("TEMPLATE")
        if vm_xml is None or template is None:
            return
        self._register_vm(vm_id, number_of(vm_xml, "STIME"))
        last_span = self.sql(
            "SELECT start, stop, record, month, uid, user, gid, organisation, cores, memory_mib"
            " FROM span WHERE vm = ? ORDER BY start DESC LIMIT 1",
            (vm_id,),
        ).fetchone()
        last_start, last_stop, last_record, *last_month_owner_and_size = last_span or (0, 0, 0)
        stop = (
            self._run_end_time(record, vm_id, start)
            if 0 < start < end and start >= last_record
            else 0
        )
        if not stop:
            return
        truncate_at = stop if start == last_record else start
        if truncate_at < last_stop:
            self.sql("DELETE FROM span WHERE vm = ? AND start >= ?", (vm_id, truncate_at))
            self.sql("UPDATE span SET stop = min(stop, ?) WHERE vm = ?", (truncate_at, vm_id))
        # After a chown, oned bills the whole record to the new owner; here only the remaining time
        # is.
        owner_and_size = (
            *(number_of(vm_xml, "UID"), text_of(vm_xml, "UNAME")),
            *(number_of(vm_xml, "GID"), text_of(vm_xml, "GNAME")),
            *(min(max(number_of(template, key), 1), 1 << 31) for key in SIZE_KEYS),
        )
        span_start = last_stop if start == last_record else start
        stop = min(stop, end)
        while span_start < stop:
            month, month_end = month_of(span_start // DAY_S)
            span_stop = min(stop, month_end)
            if start == last_record and last_month_owner_and_size == [month, *owner_and_size]:
                self.sql(
                    "UPDATE span SET stop = ? WHERE vm = ? AND start = ?",
                    (span_stop, vm_id, last_start),
                )
            else:
                self.sql(
                    "INSERT INTO span VALUES(?,?,?,?,?,?,?,?,?,?,?,0,0)",
                    (vm_id, span_start, span_stop, start, month, *owner_and_size),
                )
            span_start = span_stop

    def _register_vm(self, vm_id: int, created: int) -> None:
        """Add a VM to the database. An older VM with the same ID is moved to a negative ID."""
        stored = self.sql("SELECT created, gone FROM machine WHERE vm = ?", (vm_id,)).fetchone()
        if stored and stored[0] == created:
            if stored[1] and vm_id in self.states:  # the VM is back: oned's database was restored
                self.sql("UPDATE machine SET gone = NULL WHERE vm = ?", (vm_id,))
            return
        if stored:  # oned reuses IDs after a database restore
            (unused_id,) = self.sql("SELECT min(min(vm), 0) - 1 FROM machine").fetchone()
            for table in ("machine", "span", "sample", "activity"):
                self.sql(f"UPDATE {table} SET vm = ? WHERE vm = ?", (unused_id, vm_id))  # noqa: S608
        self.sql("INSERT INTO machine VALUES(?, ?, ?, NULL)", (vm_id, vm_id, created))

    def _run_end_time(self, record: Element, vm_id: int, start: int) -> int:
        """Return the time until which a history record's VM ran, or 0 if that is unknown.

        On a dead host the record stays open until somebody intervenes, so the VM counts as running
        only until its last sample. If the VM comes back, only the network had failed, and the whole
        time counts.
        """
        key = (vm_id, start)
        state = self.states.get(vm_id, INACTIVE)
        stop = number_of(record, "RETIME") or number_of(record, "ETIME")
        if not stop and state != INACTIVE:
            stop = self.now
            if state == UNKNOWN:
                sampled_at = self.last_sample_at.get(vm_id, 0)
                last_run_at = self.previous_run_at or self.now
                alive_at = (
                    sampled_at if sampled_at > last_run_at - DEAD_HOST_DETECTION_S else last_run_at
                )
                self.lost_at[key] = max(self.lost_at.get(key, alive_at), sampled_at, start)
                self.sql("REPLACE INTO lost VALUES(?, ?, ?)", (*key, self.lost_at[key]))
            elif state == RUNNING and self.lost_at.pop(key, 0):
                self.sql("DELETE FROM lost WHERE vm = ? AND record = ?", key)
        return int(min(stop, self.lost_at.get(key, stop)))

    def _fresh_samples(self) -> "Iterator[tuple[Sample | None, Sample, int]]":
        """Yield a tuple for each monitoring sample that is not in the database yet.

        The tuple holds the previous sample of the same QEMU process or None, the new sample, and
        the time of the VM's previous sample from any process.

        oned repeats old values under new timestamps, so a sample is new only if its process has
        aged. After a long pause, only about the last ``MAX_SAMPLES`` are requested.
        """
        latest = {row[:2]: Sample(*row) for row in self.sql("SELECT * FROM sample")}
        window_s = self.now - self.previous_run_at + OVERLAP_S
        if window_s > GAP_S:
            vm_count = sum(1 for _ in self.reader.samples(0, self.now))  # includes ended VMs
            window_s = min(window_s, max(MAX_SAMPLES * SAMPLE_INTERVAL_S // (vm_count + 1), GAP_S))
        for element in self.reader.samples(window_s, self.now):
            vm_id = number_of(element, "ID")
            timestamp = number_of(element, "TIMESTAMP")
            match = PROBE.fullmatch(text_of(element, "B2CT_CPU"))
            if not match or timestamp > self.now:
                continue
            process, age, cpu_s = match.groups()
            # Clamp the counters: each fits into an SQLite integer, but their sum might not.
            net_bytes = sum(min(max(number_of(element, key), -1), 1 << 61) for key in TRAFFIC_KEYS)
            sample = Sample(vm_id, process, timestamp, float(age), float(cpu_s), net_bytes)
            previous = latest.get((vm_id, process))
            if previous is None or sample.age > previous.age:
                yield previous, sample, self.last_sample_at.get(vm_id, 0)
                latest[vm_id, process] = sample
                self.last_sample_at[vm_id] = timestamp

    def _add_sample(
        self, previous: "Sample | None", sample: Sample, vm_last_sample_at: int
    ) -> None:
        """Add a VM's CPU time since the previous sample to its rows in the table ``span``.

        A span is an interval in which the VM ran. Each gets a share in proportion to its overlap
        with the sampled time. The hourly activity is updated only if the VM ran for all of that
        time, with no gap in the samples and valid traffic counters.
        """
        vm_id = sample.vm
        end = sample.time
        begin = previous.time if previous else end - sample.age
        cpu_s = max(sample.cpu_s - (previous.cpu_s if previous else 0), 0)
        overlap_by_span = {}
        for start, stop in self.sql(
            "SELECT start, stop FROM span JOIN machine USING(vm) WHERE vm = ? AND start <= ?"
            " AND (gone IS NULL OR gone > ?) ORDER BY start DESC",
            (vm_id, end, end - GAP_S),
        ):
            overlap_by_span[start] = max(min(stop, end) - max(start, begin), 0)
            if start <= begin:
                break
        if not overlap_by_span:
            return
        running_s = sum(overlap_by_span.values())
        for start, seconds in overlap_by_span.items():
            self.sql(
                "UPDATE span SET cpu_s = cpu_s + ?, measured_s = measured_s + ?"
                " WHERE vm = ? AND start = ?",
                (
                    cpu_s * (seconds / running_s if running_s else 1 / len(overlap_by_span)),
                    seconds,
                    vm_id,
                    start,
                ),
            )
        self.sql("REPLACE INTO sample VALUES(?, ?, ?, ?, ?, ?)", sample)
        if (
            previous
            and 0 < running_s == end - begin <= GAP_S
            and 0 <= previous.net_bytes <= sample.net_bytes
        ):
            # During a live migration, two processes report the same seconds.
            begin = max(vm_last_sample_at, previous.time)
            self._add_activity(vm_id, begin, end, cpu_s, sample.net_bytes - previous.net_bytes)

    def _add_activity(self, vm_id: int, begin: int, end: int, cpu_s: float, net_bytes: int) -> None:
        """Distribute an interval's CPU time and traffic over the VM's hourly activity rows."""
        for hour in range(begin // HOUR_S, (end - 1) // HOUR_S + 1) if begin < end else ():
            seconds = min(end, (hour + 1) * HOUR_S) - max(begin, hour * HOUR_S)
            share = seconds / (end - begin)
            self.sql("INSERT OR IGNORE INTO activity VALUES(?, ?, 0, 0, 0)", (vm_id, hour))
            self.sql(
                "UPDATE activity SET measured_s = measured_s + ?, cpu_s = cpu_s + ?,"
                " net_bytes = net_bytes + ? WHERE vm = ? AND hour = ?",
                (seconds, cpu_s * share, round(net_bytes * share), vm_id, hour),
            )

    def _prune(self) -> None:
        """Mark VMs that oned no longer lists as gone, and delete old samples and activity.

        Activity is kept for ``ACTIVITY_DAYS``. The samples and activity of a VM are deleted a day
        after it is gone.
        """
        for (vm_id,) in self.sql("SELECT vm FROM machine WHERE gone IS NULL").fetchall():
            oldest_hour = self.now // HOUR_S - ACTIVITY_DAYS * 24
            self.sql("DELETE FROM activity WHERE vm = ? AND hour < ?", (vm_id, oldest_hour))
            if vm_id not in self.states:
                self.sql("UPDATE machine SET gone = ? WHERE vm = ?", (self.now, vm_id))
        ended_vms_query = (
            "SELECT DISTINCT vm FROM sample CROSS JOIN machine USING(vm) WHERE gone < ?"
        )
        for row in self.sql(ended_vms_query, (self.now - DAY_S,)).fetchall():
            self.sql("DELETE FROM sample WHERE vm = ?", row)
            self.sql("DELETE FROM activity WHERE vm = ?", row)
