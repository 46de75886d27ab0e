"""Take hosts out of service, move their machines, and bring them back.

All that a later run must know is in OpenNebula: a drained host has an attribute with its former
status and its machines. So after an interruption, any admin can go on from any workstation.
"""

from __future__ import annotations

import time
from collections import defaultdict
from collections.abc import Callable, Collection, Iterable
from dataclasses import dataclass, field
from typing import Final

from b2ct.errors import B2ctError
from b2ct.opennebula.accounts import keeps_memory_off_disks
from b2ct.opennebula.oned import Oned, RefusedError
from b2ct.opennebula.vms.guests import Witnesses
from b2ct.opennebula.vms.placement import Consents, Goal, How, Move, Plan, plan
from b2ct.opennebula.vms.state import (
    DRAINED,
    Cloud,
    Host,
    Machine,
    State,
    is_moving,
    read_cloud,
    read_hosts,
    read_machines,
)
from b2ct.text.console import human_time, say

PAUSE_S: float = 2.0
#: Arguments of one.host.status, one.*.update and one.vm.recover.
_STATUS: Final = {"enabled": 0, "disabled": 1, "offline": 2}
_MERGE: Final = 1
_RETRY: Final = 2
#: After so many failed moves a machine stays, each with another target.
_ATTEMPTS: Final = 2


def away_from(names: Collection[str], cloud: Cloud) -> Goal:
    """Return the goal that empties some hosts.

    A machine that is off leaves its host's list before its disks are copied. So the goal also has
    those that the hosts had, while they move or if that has failed.
    """
    leaving = [host for host in cloud.hosts.values() if host.name in names]
    targets = {one.number for one in cloud.hosts.values() if one.state == "on"}
    targets -= {host.number for host in leaving}
    on = {number for host in leaving for number in host.machines}
    had = {number for host in leaving if host.drained for number in host.had}
    return {
        number: targets
        for number, one in cloud.machines.items()
        if (number in on and one.state is not State.GONE)
        or (number in had and one.state in {State.BUSY, State.FAILED})
    }


def back_to(names: Collection[str], cloud: Cloud) -> Goal:
    """Return the goal that gives drained hosts their machines again."""
    goal = {}
    for host in cloud.hosts.values():
        if host.name not in names:
            continue
        for vm_id in host.had & cloud.machines.keys():
            vm = cloud.machines[vm_id]
            if vm.state is State.GONE:
                continue
            if vm.host != host.number or is_moving(vm, cloud.hosts.values()):
                goal[vm_id] = {host.number}
    return goal


def take_out(oned: Oned, names: Collection[str]) -> None:
    """Let the scheduler place nothing on these hosts any more."""
    for host in read_hosts(oned).values():
        if host.name in names:
            if not host.drained:
                before = host.state if host.state in _STATUS else "enabled"
                _note(oned, host, before, host.machines)
            if host.state not in _STATUS:
                oned.call("one.host.status", host.number, _STATUS["disabled"])


def monitor(oned: Oned, names: Collection[str]) -> None:
    """Let OpenNebula monitor drained hosts again that were set offline meanwhile."""
    for host in read_hosts(oned).values():
        if host.name in names and host.awaits_monitoring and host.state == "offline":
            oned.call("one.host.status", host.number, _STATUS["disabled"])


def put_back(oned: Oned, names: Collection[str]) -> None:
    """Restore the status that drained hosts had before."""
    for host in read_hosts(oned).values():
        if host.name in names and host.before:
            if host.drained and host.before == "enabled":
                oned.call("one.host.status", host.number, _STATUS["enabled"])
            _note(oned, host, "", ())


def _note(oned: Oned, host: Host, before: str, machines: Iterable[int]) -> None:
    words = " ".join([before, *map(str, sorted(machines))])
    oned.call("one.host.update", host.number, f'{DRAINED}="{words}"', _MERGE)


@dataclass
class Mover:
    """Moves machines, ``jobs`` at a time. It plans anew each time, because users go on working.

    ``limit_s`` is how long it waits while no machine gets anywhere. A machine that cannot move
    is no problem if it ``may_stay``.
    """

    oned: Oned
    goal: Callable[[Cloud], Goal]
    consents: Consents
    jobs: int
    limit_s: float
    witnesses: Witnesses
    may_stay: Callable[[Machine], bool] = lambda _: False
    #: Why machines stay that may run where OpenNebula does not expect them, and their state then.
    _doubts: dict[int, tuple[State, str]] = field(default_factory=dict)
    _moving: dict[int, Move] = field(default_factory=dict)
    #: By machine and target, why a move has failed.
    _failed: dict[int, dict[int, str]] = field(default_factory=lambda: defaultdict(dict))
    _retried: set[int] = field(default_factory=set)

    def run(self) -> list[str]:
        """Move all that can be moved, and return a line for each machine that stays.

        :raises B2ctError: the time limit is over, oned does not answer, or a machine runs on a
            host where it should not.
        """
        calm = False
        cloud = read_cloud(self.oned)
        self._is_in_doubt(cloud, self.goal(cloud))
        while True:
            cloud = read_cloud(self.oned)
            self._judge(cloud)
            planned = plan(cloud, self._goal(cloud), self.consents)
            due = planned.moves[: self.jobs - len(self._moving)]
            cold_ids = [move.machine.number for move in due if move.how is not How.LIVE]
            if self._is_in_doubt(cloud, cold_ids):
                continue
            for move in due:
                self._begin(move)
            if awaited := {*self._moving, *(one.number for one in planned.busy)}:
                self._await(awaited, is_moving)
            elif not planned.moves:
                # Hosts and machines are not read at the same moment.
                if calm:
                    return self._stuck(cloud, planned)
                time.sleep(PAUSE_S)
            calm = not (awaited or planned.moves)

    def _goal(self, cloud: Cloud) -> Goal:
        remaining: dict[int, Collection[int]] = {}
        for vm_id, target_ids in self.goal(cloud).items():
            if vm_id in self._moving or self._doubt(cloud.machines[vm_id]):
                continue
            failed_targets = self._failed[vm_id].keys()
            if len(failed_targets) < _ATTEMPTS:
                remaining[vm_id] = set(target_ids) - failed_targets
            else:
                remaining[vm_id] = ()
        return remaining

    def _is_in_doubt(self, cloud: Cloud, numbers: Collection[int]) -> bool:
        """Ask the hypervisors about some machines, and return whether one must stay."""
        failed = [number for number in numbers if self._failed[number]]
        doubts = self.witnesses.doubts(cloud, numbers, failed)
        self._doubts |= {one: (cloud.machines[one].state, why) for one, why in doubts.items()}
        return bool(doubts)

    def _doubt(self, machine: Machine) -> str:
        # Its owner may have started it while the hypervisors were asked.
        state, why = self._doubts.get(machine.number, (State.GONE, ""))
        has_started_since = state is not State.RUNNING and machine.state is State.RUNNING
        return "" if has_started_since else why

    def _stuck(self, cloud: Cloud, planned: Plan) -> list[str]:
        doubts = {it: why for it in self.goal(cloud) if (why := self._doubt(cloud.machines[it]))}
        stuck = {
            it: "; ".join(self._failed[it].values()) or why for it, why in planned.stuck.items()
        }
        lines = [
            f"{cloud.machines[number]}: {why}"
            for number, why in (doubts | stuck).items()
            if number in self.witnesses.found or not self.may_stay(cloud.machines[number])
        ]
        if self.witnesses.found & doubts.keys():
            raise B2ctError("; ".join(lines))
        return lines

    def _begin(self, move: Move) -> None:
        number = move.machine.number
        source = read_hosts(self.oned)[move.source.number]
        # The scheduler may have placed it just before the host was disabled.
        if source.drained and number not in source.had:
            _note(self.oned, source, source.before, {number, *source.had})
        say(f"  {move}")
        if move.target is None:
            self._remove([move.machine])
            return
        self._remove(move.displaces)
        live = move.how is How.LIVE
        needs_poweroff = move.machine.devices or move.machine.has_folders
        off = 1 if needs_poweroff else 0  # 1 powers the VM off, 0 saves its memory
        if move.how is How.PAUSED and keeps_memory_off_disks(self.oned, move.machine.owner):
            self._fail(
                move,
                "it may have secrets in its memory, which would be written to a disk;"
                " let its owner switch it off",
            )
            return
        try:
            self.oned.call("one.vm.migrate", number, move.target.number, live, True, -1, off)
        except RefusedError as error:
            self._fail(move, error.message)
        else:
            self._moving[number] = move

    def _remove(self, workers: Collection[Machine]) -> None:
        for worker in workers:
            self._await([worker.number], is_moving)
            # Read it again: it may have been terminated meanwhile.
            for current in read_machines(self.oned, [worker.number]):
                self.oned.call("one.vm.action", "terminate-hard", current.number)
        for worker in workers:
            self._await([worker.number], lambda vm, _: vm.state is not State.FAILED)

    def _fail(self, move: Move, why: str) -> None:
        assert move.target is not None
        why = f"its move to {move.target.name} has failed: {why}"
        self._failed[move.machine.number][move.target.number] = why
        say(f"  {move.machine}: {why}")

    def _judge(self, cloud: Cloud) -> None:
        """Look at the moves that have ended.

        After a failed live one, oned has the machine on its former host. But the driver also fails
        after the guest has arrived (vmm_mad/remotes/kvm/migrate).
        """
        for number, move in list(self._moving.items()):
            one = cloud.machines.get(number)
            if one and is_moving(one, cloud.hosts.values()):
                continue
            is_retried = one and one.state is State.FAILED and number not in self._retried
            if one and is_retried and not self._is_in_doubt(cloud, [number]):
                self._retried.add(number)
                say(f"  {one} has failed ({one.error}); it is tried again")
                self.oned.call("one.vm.recover", number, _RETRY)
                continue
            del self._moving[number]
            if one and one.live_risk and move.how is How.LIVE:
                continue  # the storage guard has refused it; the next plan has a cold migration
            if one and one.state is not State.GONE and one.host == move.source.number:
                new = one.error if one.error != move.machine.error else ""
                self._fail(move, new or f"see /var/log/one/{number}.log on the front-end")
                self._is_in_doubt(cloud, [number])

    def _await(
        self, numbers: Collection[int], is_busy: Callable[[Machine, Iterable[Host]], bool]
    ) -> None:
        """Wait until one of these machines is terminated, or no longer busy."""
        end = time.monotonic() + self.limit_s
        while True:
            hosts = read_hosts(self.oned).values()
            machines = (one for number in numbers for one in read_machines(self.oned, [number]))
            busy = [one for one in machines if is_busy(one, hosts)]
            if len(busy) < len(numbers):
                return
            if time.monotonic() > end:
                raise B2ctError(
                    f"{busy[0]} is still busy after {human_time(self.limit_s)}",
                    f"look at: onevm show {busy[0].number}",
                )
            time.sleep(PAUSE_S)
