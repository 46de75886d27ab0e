"""The verdict on each machine, and the report."""

import contextlib
import sqlite3
import time
from pathlib import Path
from typing import Any, NamedTuple

from ...mail import is_plain
from ...user_text import number_of, printable
from ...vms import STOPPED, SUSPENDED, UNDEPLOYED
from .cloud import STUCK, Cloud
from .notes import FORMAT
from .vm import OFF, Machine

HOUR = 3600
DAY = 86400
#: If more of an hour than this is not measured, the idle time begins anew.
GAP_S = 1200
#: How many machines may be on their way to the front-end.
COPIES = 3
#: How long after its time a woken machine keeps its turn; its owner can keep it from going back.
OVERDUE_S = 12 * HOUR
#: Undeploy, stop, suspend, poweroff, and a guest's own shutdown (include/VMActions.h).
ENDINGS = (5, 6, 9, 10, 19, 20, 44)


class Verdict(NamedTuple):
    """What the report says of a machine, and the task of this run."""

    status: str = ""
    detail: str = ""
    task: str = ""
    problem: bool = False


def when(moment: float) -> str:
    """Return a time for people."""
    return time.strftime("%Y-%m-%d %H:%M %Z", time.localtime(moment))


class Judge:
    """Decides what is to be done with each machine, and changes nothing."""

    def __init__(self, settings: "dict[str, Any]", cloud: Cloud, now: int) -> None:
        self.settings = settings
        self.cloud = cloud
        self.now = now
        self.problems: set[str] = set()  # novermin

    def _hours(self, machine: Machine) -> "dict[int, list[float]]":
        store = Path(self.settings["store"])
        # On a new site nothing is measured yet. A store that is locked is waited for only once.
        if self.problems or not store.exists():
            return {}
        query = "SELECT hour, measured_s, cpu_s, net_bytes FROM activity WHERE vm = ?"
        try:
            with contextlib.closing(
                sqlite3.connect(f"{store.as_uri()}?mode=ro", timeout=60, uri=True)
            ) as db:
                rows = db.execute(query, (machine.number,)).fetchall()
        except sqlite3.Error as error:
            self.problems.add(f"the measurements in {store} cannot be read: {error}")
            return {}
        return {hour: values for hour, *values in rows if None not in values}

    def quiet(self, machine: Machine) -> "tuple[float, int, bool]":
        """Return the measured seconds of its idle time, its start, and whether it is calm now."""
        hours = self._hours(machine)
        this = self.now // HOUR
        hour = this
        seconds = 0.0
        calm = this in hours
        while True:
            measured, cpu, network = hours.get(hour, (0, 0, 0))
            # The seconds in which an idle machine may use that much.
            allowed = max(
                cpu * 100 / self.settings["cpu_percent"],
                network * HOUR / self.settings["network_per_hour"],
            )
            # A short burst early in this hour may yet average out.
            if allowed > (HOUR if hour == this else measured):
                hour += 1
                break
            calm &= allowed <= measured
            seconds += measured
            if min(HOUR, self.now - hour * HOUR) - measured > GAP_S:
                break
            hour -= 1
        if machine.note.step == "on":
            seconds = min(seconds, self.now - machine.note.time)
        return seconds, hour * HOUR, calm

    def address(self, machine: Machine) -> str:
        """Return the mail address of a machine's owner; nothing unless it is one plain address."""
        address = self.cloud.of_owner(machine, "TEMPLATE/EMAIL")
        domain = self.settings["mail"].get("domain")
        if domain and not address and machine.owner != 0:
            address = f"{self.cloud.of_owner(machine, 'NAME')}@{domain}"
        return address if is_plain(address) else ""

    def off_since(self, machine: Machine) -> int:
        """Return when it was switched off. Oned renews its time with each backup and migration."""
        if machine.note.step == "off":
            return machine.note.time
        ended = number_of(machine.last, "RETIME")
        return ended if ended > 0 else self.now

    def verdict(self, machine: Machine) -> Verdict:
        """Return the verdict on a machine; an empty one if it is left out."""
        with self.cloud.apart(machine):
            return self._verdict(machine)
        return Verdict()

    def _verdict(self, machine: Machine) -> Verdict:
        if machine.is_woken:
            verdict = self._woken(machine)
        elif machine.note.step == "undeploying":
            verdict = self._undeploying(machine)
        elif machine.state == "running":
            verdict = self._running(machine)
        else:
            verdict = self._off(machine) if machine.state in OFF else Verdict()
        obstacle = verdict.task and self.cloud.obstacle(machine)
        return Verdict(verdict.status, obstacle) if obstacle else verdict

    def _running(self, machine: Machine) -> Verdict:
        note = machine.note
        if note.step == "off":
            return Verdict(task="note on")
        seconds, since, calm = self.quiet(machine)
        if seconds < self.settings["days"] * DAY:
            return Verdict()
        idle = f"idle for {seconds / DAY:.1f} days"
        exemption = machine.exemption
        hold = self.cloud.hold(machine)
        if exemption or hold or self.settings["action"] == "report":
            # When that ends, the owner gets a new mail and a new grace period.
            task = "forget" if note.step == "told" else ""
            detail = "; ".join(filter(None, (idle, exemption or hold)))
            return Verdict("exempt" if exemption else "idle", detail, task)
        current = note.time >= since + self.settings["days"] * DAY
        warned = bool(note.due) == (self.settings["action"] == "undeploy")
        if note.step == "told" and note.owner == machine.owner and current and warned:
            return self._told(machine, idle, calm)
        if not self.address(machine):
            return Verdict("idle", f"{idle}; its owner has no valid EMAIL", problem=True)
        too_soon = note.step == "on" and self.now < note.due
        return Verdict("idle", idle, "tell" if calm and not too_soon else "")

    def _told(self, machine: Machine, idle: str, calm: bool) -> Verdict:
        due = machine.note.due
        if not due:
            return Verdict("told", idle)
        if self.now < due or not calm or len(self.cloud.copies()) >= COPIES:
            return Verdict("told", f"{idle}; to be undeployed after {when(due)}")
        lack = self.cloud.lack_of_disk(machine, self.settings["keep_free_percent"])
        if lack:
            return Verdict("told", f"{idle}; {lack}", problem=True)
        return Verdict("told", f"{idle}; the grace period is over", "undeploy")

    def _undeploying(self, machine: Machine) -> Verdict:
        if machine.state == "undeployed":
            task = "confirm" if self.settings["mail"] and self.address(machine) else "note off"
            return Verdict("undeployed", f"since {when(machine.note.time)}", task)
        if machine.lcm in STUCK:
            remedy = f"that has failed; see: onevm show {machine.number}"
            return Verdict("undeploying", remedy, problem=True)
        # It did not shut down, or its owner has started it again.
        if machine.state and self.now > machine.note.time + 60:
            return Verdict(task="note on")
        return Verdict("undeploying", f"since {when(machine.note.time)}")

    def _off(self, machine: Machine) -> Verdict:
        wake = self.settings["wake"]
        since = self.off_since(machine)
        noted = machine.note.step == "off"
        if not wake or machine.exemption or self.now - since < wake["after_days"] * DAY:
            if noted:
                return Verdict(machine.state, f"since {when(since)}")
            return Verdict(task="note off" if wake or machine.note.step else "")
        clock = time.localtime(self.now)
        start, length = wake["window"]
        reason = self.cloud.hold(machine)
        if (clock.tm_hour * 60 + clock.tm_min - start) % 1440 + wake["minutes"] > length:
            reason = reason or "it waits for the window"
        overdue = self.now - wake["minutes"] * 60 - OVERDUE_S
        awake = sum(
            one.has_claim and one.note.time > overdue for one in self.cloud.machines.values()
        )
        if awake >= wake["at_once"]:
            reason = reason or "it waits for its turn"
        if machine.state == "undeployed":
            reason = reason or self.cloud.lack_of_host(
                machine, self.settings.get("opportunistic_workers", [])
            )
            reason = reason or self.cloud.lack_of_disk(machine, self.settings["keep_free_percent"])
        detail = f"since {when(since)}; {reason or 'to be woken'}"
        return Verdict(machine.state, detail, "" if reason else "wake")

    def _woken(self, machine: Machine) -> Verdict:
        note = machine.note
        if machine.state in OFF and self.now > note.time + 60:
            return self._put_back(machine)
        if machine.state != "running":
            # Suspended or stopped: its owner has taken over.
            if machine.code in (STOPPED, SUSPENDED):
                return Verdict(task="note on")
            detail = f"woken at {when(note.time)}, not running; see: onevm show {machine.number}"
            return Verdict("awake", detail, problem=self.now > note.time + DAY)
        records = self.cloud.read(machine.number).records
        records = [one for one in records if number_of(one, "SEQ") > note.record] or records
        first = min(records, key=lambda one: number_of(one, "SEQ"))
        restarted = any(number_of(one, "ACTION") in ENDINGS for one in records)
        # The run was killed before it could start the machine, and somebody else did that later.
        foreign = note.step == "waking" and number_of(first, "STIME") > note.time + 120
        if restarted or foreign or machine.exemption:
            return Verdict(task="note on")
        end = number_of(first, "RSTIME") + self.settings["wake"].get("minutes", 0) * 60
        if self.now < end and self.cloud.of_owner(machine, "ENABLED") == "1":
            return Verdict("awake", f"until {when(end)}")
        return self._put_back(machine)

    def _put_back(self, machine: Machine) -> Verdict:
        running = machine.state == "running"
        lack = ""
        if machine.note.state == UNDEPLOYED and machine.state != "undeployed":
            lack = self.cloud.lack_of_disk(machine, self.settings["keep_free_percent"])
            if not lack:
                return Verdict("awake", "its time is over", "undeploy again")
        if running or lack:
            task = "poweroff" if running else ""
            return Verdict("awake", lack or "its time is over", task, problem=bool(lack))
        return Verdict(machine.state, "it is back", "note back")

    def report(self) -> "dict[str, Any]":
        """Return the machines of which there is something to say."""
        machines = [one for _, one in sorted(self.cloud.machines.items())]
        rows = [
            {
                "id": one.number,
                "name": one.name,
                "owner": one.owner_name,
                "status": verdict.status,
                "detail": verdict.detail,
                "problem": verdict.problem,
            }
            for one, verdict in zip(machines, map(self.verdict, machines))
            if verdict.status
        ]
        running = [one for one in machines if one.state == "running"]
        recent = (self.now - GAP_S) // HOUR
        return {
            "format": FORMAT,
            "action": self.settings["action"],
            "running": len(running),
            "unmeasured": [it.number for it in running if max(self._hours(it), default=0) < recent],
            "machines": rows,
            "problems": sorted(map(printable, {*self.problems, *self.cloud.left_out.values()})),
        }
