"""The idle policy: decides the next step for each VM, and builds the report."""

import contextlib
import sqlite3
import time
from pathlib import Path
from typing import Any, NamedTuple

from ...mail import is_plain_address
from ...user_text import number_of, printable
from ...vms import STOPPED, SUSPENDED, UNDEPLOYED
from .cloud import UNDEPLOY_FAILURES, CloudView
from .notes import FORMAT
from .vm import OFF_STATES, IdleVm

HOUR = 3600
DAY = 86400
#: If more than this of an hour is unmeasured, the idle time starts again.
MAX_GAP_S = 1200
#: How many VMs may be transferred to the front-end at the same time.
MAX_TRANSFERS = 3
#: How long past its wake period a VM still occupies a wake slot; its owner can keep it from
#: shutting down.
OVERDUE_S = 12 * HOUR
#: Undeploy, stop, suspend, poweroff, and a guest's own shutdown (include/VMActions.h).
SHUTDOWN_ACTIONS = (5, 6, 9, 10, 19, 20, 44)


class Verdict(NamedTuple):
    """The idle policy's decision about a VM.

    ``status`` and ``detail`` go into the report, and ``problem`` flags that entry for the admin.
    ``task`` is the step to do in this run, such as ``tell`` (mail the owner) or ``undeploy``.
    """

    status: str = ""
    detail: str = ""
    task: str = ""
    problem: bool = False


def format_time(timestamp: float) -> str:
    """Format a Unix time in local time, for messages."""
    return time.strftime("%Y-%m-%d %H:%M %Z", time.localtime(timestamp))


class IdlePolicy:
    """Decides what to do with each VM, without changing anything."""

    def __init__(self, settings: "dict[str, Any]", cloud: CloudView, now: int) -> None:
        self.settings = settings
        self.cloud = cloud
        self.now = now
        self.problems: set[str] = set()  # novermin

    def _hourly_activity(self, vm: IdleVm) -> "dict[int, list[float]]":
        """Return a VM's [measured seconds, CPU seconds, network bytes] by hour since 1970."""
        store = Path(self.settings["store"])
        # A new site has no measurements yet. After one error, do not wait for a locked database
        # again.
        if self.problems or not store.exists():
            return {}
        query = "SELECT hour, measured_s, cpu_s, net_bytes FROM activity WHERE vm = ?"
        try:
            with contextlib.closing(
                sqlite3.connect(f"{store.as_uri()}?mode=ro", timeout=60, uri=True)
            ) as db:
                rows = db.execute(query, (vm.vm_id,)).fetchall()
        except sqlite3.Error as error:
            self.problems.add(f"the measurements in {store} cannot be read: {error}")
            return {}
        return {hour: values for hour, *values in rows if None not in values}

    def idle_period(self, vm: IdleVm) -> "tuple[float, int, bool]":
        """Return (idle seconds, start of the idle period, whether the VM is quiet right now).

        The period goes back hour by hour, until the VM was busy or the measurements have a gap.
        """
        hours = self._hourly_activity(vm)
        current_hour = self.now // HOUR
        hour = current_hour
        idle_s = 0.0
        is_quiet = current_hour in hours
        while True:
            measured_s, cpu, network = hours.get(hour, (0, 0, 0))
            # How many seconds an idle VM would need to use this much CPU or network.
            equivalent_s = max(
                cpu * 100 / self.settings["cpu_percent"],
                network * HOUR / self.settings["network_per_hour"],
            )
            # A short burst early in this hour may yet average out.
            if equivalent_s > (HOUR if hour == current_hour else measured_s):
                hour += 1
                break
            is_quiet &= equivalent_s <= measured_s
            idle_s += measured_s
            if min(HOUR, self.now - hour * HOUR) - measured_s > MAX_GAP_S:
                break
            hour -= 1
        if vm.note.step == "on":
            idle_s = min(idle_s, self.now - vm.note.time)
        return idle_s, hour * HOUR, is_quiet

    def owner_address(self, vm: IdleVm) -> str:
        """Return the mail address of a VM's owner; ``""`` unless it is one plain address.

        A user without EMAIL, other than oneadmin (ID 0), gets NAME@domain if the settings have a
        mail domain.
        """
        address = self.cloud.owner_attribute(vm, "TEMPLATE/EMAIL")
        domain = self.settings["mail"].get("domain")
        if domain and not address and vm.owner != 0:
            address = f"{self.cloud.owner_attribute(vm, 'NAME')}@{domain}"
        return address if is_plain_address(address) else ""

    def off_since(self, vm: IdleVm) -> int:
        """Return when a VM was switched off.

        The time in b2ct's own note about the VM is preferred, because oned resets its time with
        each backup and migration.
        """
        if vm.note.step == "off":
            return vm.note.time
        ended_at = number_of(vm.last, "RETIME")
        return ended_at if ended_at > 0 else self.now

    def verdict(self, vm: IdleVm) -> Verdict:
        """Return the verdict for a VM; an empty verdict if oned fails to describe it."""
        with self.cloud.isolating_errors(vm):
            return self._verdict_by_state(vm)
        return Verdict()

    def _verdict_by_state(self, vm: IdleVm) -> Verdict:
        """Return the verdict for a VM's state; drop its task if no action is possible now."""
        if vm.is_woken:
            verdict = self._verdict_woken(vm)
        elif vm.note.step == "undeploying":
            verdict = self._verdict_undeploying(vm)
        elif vm.state == "running":
            verdict = self._verdict_running(vm)
        else:
            verdict = self._verdict_off(vm) if vm.state in OFF_STATES else Verdict()
        obstacle = verdict.task and self.cloud.obstacle(vm)
        return Verdict(verdict.status, obstacle) if obstacle else verdict

    def _verdict_running(self, vm: IdleVm) -> Verdict:
        """Return the verdict for a running VM: if it is idle for long, its owner is notified.

        The note's step ``told`` counts only if that mail went to the present owner, in this idle
        period, and for the configured action. Of the tasks, ``tell`` mails the owner, ``forget``
        discards an earlier mail, and ``note on`` records that the VM is running again.
        """
        note = vm.note
        if note.step == "off":
            return Verdict(task="note on")
        idle_s, since, is_quiet = self.idle_period(vm)
        if idle_s < self.settings["days"] * DAY:
            return Verdict()
        idle_text = f"idle for {idle_s / DAY:.1f} days"
        exemption = vm.exemption
        hold_reason = self.cloud.why_untouchable(vm)
        if exemption or hold_reason or self.settings["action"] == "report":
            # When the exemption or hold ends, the owner gets a new mail and a new grace period.
            task = "forget" if note.step == "told" else ""
            detail = "; ".join(filter(None, (idle_text, exemption or hold_reason)))
            return Verdict("exempt" if exemption else "idle", detail, task)
        is_note_current = note.time >= since + self.settings["days"] * DAY
        matches_action = bool(note.due) == (self.settings["action"] == "undeploy")
        if note.step == "told" and note.owner == vm.owner and is_note_current and matches_action:
            return self._verdict_notified(vm, idle_text, is_quiet)
        if not self.owner_address(vm):
            return Verdict("idle", f"{idle_text}; its owner has no valid EMAIL", problem=True)
        too_soon = note.step == "on" and self.now < note.due
        return Verdict("idle", idle_text, "tell" if is_quiet and not too_soon else "")

    def _verdict_notified(self, vm: IdleVm, idle_text: str, is_quiet: bool) -> Verdict:
        """Return the verdict for an idle VM whose owner was notified: undeploy it when due.

        The note's ``due`` is the deadline in that mail, or 0 if the mail announced no undeploy.
        """
        due = vm.note.due
        if not due:
            return Verdict("told", idle_text)
        if self.now < due or not is_quiet or len(self.cloud.transferring_ids()) >= MAX_TRANSFERS:
            return Verdict("told", f"{idle_text}; to be undeployed after {format_time(due)}")
        shortage = self.cloud.why_no_disk_space(vm, self.settings["keep_free_percent"])
        if shortage:
            return Verdict("told", f"{idle_text}; {shortage}", problem=True)
        return Verdict("told", f"{idle_text}; the grace period is over", "undeploy")

    def _verdict_undeploying(self, vm: IdleVm) -> Verdict:
        """Return the verdict for a VM that an earlier run has started to undeploy.

        Once it is undeployed, the task is to mail the owner (``confirm``), or just to record that
        (``note off``). ``vm.state`` is empty while the VM is between two states.
        """
        if vm.state == "undeployed":
            task = "confirm" if self.settings["mail"] and self.owner_address(vm) else "note off"
            return Verdict("undeployed", f"since {format_time(vm.note.time)}", task)
        if vm.lcm in UNDEPLOY_FAILURES:
            remedy = f"that has failed; see: onevm show {vm.vm_id}"
            return Verdict("undeploying", remedy, problem=True)
        # The VM did not shut down, or its owner has started it again.
        if vm.state and self.now > vm.note.time + 60:
            return Verdict(task="note on")
        return Verdict("undeploying", f"since {format_time(vm.note.time)}")

    def _verdict_off(self, vm: IdleVm) -> Verdict:
        """Return the verdict for a VM that is off: wake it for a while if it was off for long.

        The wake period must fit into the daily window (start and length in minutes), and at most
        ``at_once`` VMs may be awake. The task ``note off`` only records since when the VM is off.
        """
        wake = self.settings["wake"]
        since = self.off_since(vm)
        is_noted_off = vm.note.step == "off"
        if not wake or vm.exemption or self.now - since < wake["after_days"] * DAY:
            if is_noted_off:
                return Verdict(vm.state, f"since {format_time(since)}")
            return Verdict(task="note off" if wake or vm.note.step else "")
        local_time = time.localtime(self.now)
        window_start, window_minutes = wake["window"]
        reason = self.cloud.why_untouchable(vm)
        if (local_time.tm_hour * 60 + local_time.tm_min - window_start) % 1440 + wake[
            "minutes"
        ] > window_minutes:
            reason = reason or "it waits for the window"
        overdue = self.now - wake["minutes"] * 60 - OVERDUE_S
        awake_count = sum(
            other.holds_wake_slot and other.note.time > overdue for other in self.cloud.vms.values()
        )
        if awake_count >= wake["at_once"]:
            reason = reason or "it waits for its turn"
        if vm.state == "undeployed":
            reason = reason or self.cloud.why_no_host(
                vm, self.settings.get("opportunistic_workers", [])
            )
            reason = reason or self.cloud.why_no_disk_space(vm, self.settings["keep_free_percent"])
        detail = f"since {format_time(since)}; {reason or 'to be woken'}"
        return Verdict(vm.state, detail, "" if reason else "wake")

    def _verdict_woken(self, vm: IdleVm) -> Verdict:
        """Return the verdict for a VM that b2ct has woken: wait, shut it down, or let it be.

        If someone else has restarted, stopped or exempted it since, b2ct gives it up: the task
        ``note on`` records it as an ordinary VM again.
        """
        note = vm.note
        if vm.state in OFF_STATES and self.now > note.time + 60:
            return self._verdict_wake_over(vm)
        if vm.state != "running":
            # Suspended or stopped: its owner has taken over.
            if vm.state_code in (STOPPED, SUSPENDED):
                return Verdict(task="note on")
            detail = f"woken at {format_time(note.time)}, not running; see: onevm show {vm.vm_id}"
            return Verdict("awake", detail, problem=self.now > note.time + DAY)
        records = self.cloud.reload_vm(vm.vm_id).records
        records = [
            record for record in records if number_of(record, "SEQ") > note.record
        ] or records
        first_record = min(records, key=lambda record: number_of(record, "SEQ"))
        restarted = any(number_of(record, "ACTION") in SHUTDOWN_ACTIONS for record in records)
        # The run was killed before it could start the VM, and somebody else started it later.
        started_by_other = (
            note.step == "waking" and number_of(first_record, "STIME") > note.time + 120
        )
        if restarted or started_by_other or vm.exemption:
            return Verdict(task="note on")
        awake_until = (
            number_of(first_record, "RSTIME") + self.settings["wake"].get("minutes", 0) * 60
        )
        if self.now < awake_until and self.cloud.owner_attribute(vm, "ENABLED") == "1":
            return Verdict("awake", f"until {format_time(awake_until)}")
        return self._verdict_wake_over(vm)

    def _verdict_wake_over(self, vm: IdleVm) -> Verdict:
        """Return the verdict that takes a woken VM back to its former state, off or undeployed.

        Without disk space for an undeploy, it is only powered off. The task ``note back`` records
        that it has arrived.
        """
        is_running = vm.state == "running"
        shortage = ""
        if vm.note.state == UNDEPLOYED and vm.state != "undeployed":
            shortage = self.cloud.why_no_disk_space(vm, self.settings["keep_free_percent"])
            if not shortage:
                return Verdict("awake", "its time is over", "undeploy again")
        if is_running or shortage:
            task = "poweroff" if is_running else ""
            return Verdict("awake", shortage or "its time is over", task, problem=bool(shortage))
        return Verdict(vm.state, "it is back", "note back")

    def report(self) -> "dict[str, Any]":
        """Return the JSON report: each VM that has a status, unmeasured VMs, and problems."""
        vms = [vm for _, vm in sorted(self.cloud.vms.items())]
        rows = [
            {
                "id": vm.vm_id,
                "name": vm.name,
                "owner": vm.owner_name,
                "status": verdict.status,
                "detail": verdict.detail,
                "problem": verdict.problem,
            }
            for vm, verdict in zip(vms, map(self.verdict, vms))
            if verdict.status
        ]
        running = [vm for vm in vms if vm.state == "running"]
        recent_hour = (self.now - MAX_GAP_S) // HOUR
        return {
            "format": FORMAT,
            "action": self.settings["action"],
            "running": len(running),
            "unmeasured": [
                vm.vm_id
                for vm in running
                if max(self._hourly_activity(vm), default=0) < recent_hour
            ],
            "machines": rows,
            "problems": sorted(map(printable, {*self.problems, *self.cloud.left_out.values()})),
        }
