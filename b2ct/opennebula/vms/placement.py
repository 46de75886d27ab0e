"""Plan where machines go. Nothing is changed here.

OpenNebula's migration checks the room of a host, but neither requirements, nor groups, nor whether
the host is disabled. Its scheduler checks these, but does not move machines live.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from enum import StrEnum

from b2ct.check.report import short_list
from b2ct.node.capacity import Room
from b2ct.node.requirements import requirement
from b2ct.node.user_text import printable
from b2ct.node.vm_groups import Affinities
from b2ct.opennebula.vms.state import AT_REST, Cloud, Host, Machine, State, is_moving

#: By machine, the hosts to which it may go.
Goal = Mapping[int, Collection[int]]
DEAD_HOST_HELP = "see docs/guides/replace-and-remove-nodes.md, Recover the VMs of a dead host"


class How(StrEnum):
    """What a move means for the machine."""

    LIVE = "live"
    OFF = "off"
    PAUSED = "paused"
    RESTARTED = "restarted"
    REMOVED = "removed"


@dataclass(frozen=True)
class Consents:
    """What may be done. ``fenced`` are hosts that are known to be off.

    Once a plan has been shown, ``named`` are the only workers that may be removed. Those of the
    ``opportunistic`` users need no consent: their dispatcher refills free capacity at any time.
    """

    interrupt: bool = False
    remove_workers: bool = False
    fenced: Collection[int] = ()
    named: Collection[int] | None = None
    opportunistic: Collection[str] = ()

    def preempts(self, machine: Machine) -> bool:
        """Whether a machine is an opportunistic worker."""
        return machine.is_worker and machine.owner in self.opportunistic

    def removes(self, machine: Machine) -> bool:
        """Whether a machine may be removed."""
        is_named = self.named is None or machine.number in self.named
        return self.preempts(machine) or (self.remove_workers and machine.is_worker and is_named)


@dataclass(frozen=True)
class Move:
    """A machine, and where it goes. A worker that is removed has no target."""

    machine: Machine
    source: Host
    target: Host | None
    how: How
    #: Workers on the target that are removed first.
    displaces: tuple[Machine, ...] = ()

    @property
    def removed(self) -> tuple[Machine, ...]:
        """The workers that it removes."""
        return self.displaces if self.target else (self.machine,)

    def __str__(self) -> str:
        if self.target is None:
            return f"{self.machine}: a worker that fits nowhere is removed from {self.source.name}"
        how = "while it does not run" if self.how is How.OFF else self.how.value
        workers = ", ".join(str(one.number) for one in self.displaces)
        first = f"; these workers are removed there: {workers}" if workers else ""
        return f"{self.machine}: {self.source.name} -> {self.target.name}, {how}{first}"

    def as_json(self) -> dict[str, object]:
        """Return it for programs."""
        return {
            "machine": self.machine.number,
            "name": self.machine.name,
            "from": self.source.name,
            "to": self.target and self.target.name,
            "how": self.how.value,
            "removes": [one.number for one in self.displaces],
        }


@dataclass
class Plan:
    """The moves in their order, why other machines stay, and those to wait for."""

    moves: list[Move] = field(default_factory=list)
    stuck: dict[int, str] = field(default_factory=dict)
    busy: list[Machine] = field(default_factory=list)


def plan(cloud: Cloud, goal: Goal, consents: Consents) -> Plan:
    """Spread the machines over the hosts; if then some stay, fill one host after the other."""
    spread = _Planner(cloud, goal, consents, tight=False).plan()
    if not _losses(spread):
        return spread
    tight = _Planner(cloud, goal, consents, tight=True).plan()
    return min(spread, tight, key=lambda one: (len(one.stuck), _losses(one)))


def _losses(one: Plan) -> int:
    return len(one.stuck) + sum(len(move.removed) for move in one.moves)


class _Room(Room):
    """The room on a host, and its workers."""

    def __init__(self, host: Host, machines: Collection[Machine]) -> None:
        super().__init__(host.element, (one.number for one in machines))
        self.host = host
        sound = (one for one in machines if one.state not in {State.FAILED, State.UNKNOWN})
        workers = (one for one in sound if one.is_worker and not one.locked)
        # First those that may be ending anyway, then the youngest: they lose the least work.
        self.workers = sorted(workers, key=lambda one: (one.state is State.RUNNING, -one.number))


class _Planner:
    def __init__(self, cloud: Cloud, goal: Goal, consents: Consents, *, tight: bool) -> None:
        self.cloud = cloud
        self.goal = goal
        self.consents = consents
        self.tight = tight
        self.rules = Affinities(cloud.groups)
        self.result = Plan()
        on = defaultdict(list)
        for one in cloud.machines.values():
            if one.state is not State.GONE:
                on[one.host].append(one)
        self.rooms = {number: _Room(host, on[number]) for number, host in cloud.hosts.items()}

    def plan(self) -> Plan:
        units = defaultdict(list)
        for one in (self.cloud.machines[number] for number in sorted(self.goal)):
            if one.too_large:
                self.result.stuck[one.number] = "its description is too large; see onevm migrate"
            elif is_moving(one, self.cloud.hosts.values()):
                self.result.busy.append(one)
            elif one.datastore not in self.cloud.datastores:
                self.result.stuck[one.number] = f"its datastore {one.datastore} does not exist"
            elif why := self._obstacle(one):
                self._stays([one], why)
            else:
                # The VMs that an affinity rule keeps together are placed as one set.
                set_ids = self.rules.together.get(one.number) or frozenset({one.number})
                units[set_ids].append(one)
        for unit in sorted(units.values(), key=self._order):
            self._place(unit)
        return self.result

    def _order(self, unit: Sequence[Machine]) -> tuple[float, ...]:
        """Important machines come first, then those with few possible hosts, then large ones."""
        possible_hosts = [room for room in self._targets(unit) if not self._objection(unit, room)]
        priority = max(one.priority for one in unit)
        memory = sum(one.memory for one in unit)
        only_workers = all(one.is_worker for one in unit)
        return only_workers, -priority, len(possible_hosts), -memory

    def _targets(self, unit: Sequence[Machine]) -> list[_Room]:
        allowed = set.intersection(*(set(self.goal[one.number]) for one in unit))
        return [self.rooms[number] for number in sorted(allowed)]

    def _stays(self, unit: Sequence[Machine], why: str) -> None:
        for one in unit:
            spared = self._untouchable(one) or one.host in self.consents.fenced
            if self.consents.removes(one) and not spared:
                self.result.moves.append(Move(one, self.cloud.hosts[one.host], None, How.REMOVED))
            else:
                self.result.stuck[one.number] = why

    def _untouchable(self, one: Machine) -> str:
        if one.locked:
            return f"it is locked; unlock it with: onevm unlock {one.number}"
        if one.state is State.FAILED:
            return (
                f"it has failed ({one.error or 'no reason is given'}); fix the cause, and run:"
                f" onevm recover --retry {one.number}"
                " (terminate, recover --recreate and recover --delete erase its disks)"
            )
        if one.state is State.UNKNOWN and one.host not in self.consents.fenced:
            return "OpenNebula does not know whether it runs, and a move could start it twice"
        return ""

    def _obstacle(self, one: Machine) -> str:
        """Say why a machine cannot move, wherever there is room."""
        if why := self._untouchable(one):
            return why
        if one.host in self.consents.fenced:
            if why := self._needs_dead_host(one):
                return why
        elif _how(one) in {How.PAUSED, How.RESTARTED} and not self.consents.interrupt:
            cause = "a PCI device" if one.devices else one.live_risk
            cause = cause or "pinned processors or a shared folder"
            return f"it has {cause}, and would be {_how(one)}; allow that with --interrupt"
        try:
            for text in one.requirements:
                requirement(text)
        except ValueError:
            shown = printable(text, 200)
            return f"b2ct cannot read its requirements: {shown!r}; move it with onevm migrate"
        return ""

    def _needs_dead_host(self, vm: Machine) -> str:
        """Say why a VM cannot leave a host that is off."""
        if not self.cloud.is_shared(vm):
            return f"its disks are on its host, which is off; {DEAD_HOST_HELP}"
        if vm.local_disks:
            return f"its disk {vm.local_disks[0]} is on its host, which is off; {DEAD_HOST_HELP}"
        if vm.state is State.UNKNOWN or (vm.state in AT_REST and vm.moves_without_host):
            return ""
        return (
            f"OpenNebula takes it for {vm.state}, and its host is off; its disks are intact, so do"
            f" not delete it; {DEAD_HOST_HELP}"
        )

    def _objections(self, one: Machine, room: _Room) -> Iterator[str]:
        host = room.host
        store = self.cloud.datastores[one.datastore]
        source = self.cloud.hosts[one.host]
        if host.element.findtext("VM_MAD") != source.element.findtext("VM_MAD"):
            yield "another kind of hypervisor on"
        if str(host.cluster) not in (cluster.text for cluster in store.findall("CLUSTERS/ID")):
            yield "its system datastore is not in the cluster of"
        yield from room.objections(one, self.rules)

    def _objection(self, unit: Sequence[Machine], room: _Room) -> str:
        """Say why a host is not possible, even if its workers are removed."""
        together = self.rules.together.get(unit[0].number, frozenset())
        together -= {one.number for one in unit}
        others = (self.cloud.machines[one] for one in together & self.cloud.machines.keys())
        places = {one.host for one in others if one.state in {State.RUNNING, State.BUSY}}
        if places and room.host.number not in places:
            return "its VM group excludes"
        for vm in unit:
            if first_reason := next(self._objections(vm, room), ""):
                return first_reason
        if room.devices_after(unit) is None:
            return "no free PCI device of its kind on"
        if self._disk(unit) > room.free_disk(unit[0].datastore):
            return "too little disk on"
        return ""

    def _disk(self, unit: Sequence[Machine]) -> int:
        return sum(one.disk for one in unit if not self.cloud.is_shared(one))

    def _displaced(self, unit: Sequence[Machine], room: _Room) -> list[Machine]:
        """Return the workers that must go, or all that may."""
        if all(one.is_worker for one in unit):
            return []
        workers = filter(self.consents.removes, room.workers)
        return room.displaced(unit, sorted(workers, key=lambda it: not self.consents.preempts(it)))

    def _place(self, unit: Sequence[Machine]) -> None:
        possible = []
        reasons = defaultdict(list)
        for room in self._targets(unit):
            gone = self._displaced(unit, room)
            if why := self._objection(unit, room) or room.lack(unit, gone):
                reasons[why].append(room.host.name)
            else:
                abroad = room.host.cluster != self.cloud.hosts[unit[0].host].cluster
                memory = room.memory if self.tight else -room.memory
                regular_workers = [worker for worker in gone if not self.consents.preempts(worker)]
                cost = (len(regular_workers), len(gone), abroad, memory)
                possible.append((cost, room, gone))
        if not possible:
            why = "; ".join(f"{why} {short_list(names)}" for why, names in reasons.items())
            group = f"its VM group keeps {len(unit)} VMs together: " if len(unit) > 1 else ""
            self._stays(unit, group + (why or "no other host is enabled and monitored"))
            return
        # The first item of a candidate is its cost.
        _, room, gone = min(possible, key=lambda one: one[0])
        room.take(unit, gone, self._disk(unit))
        room.workers = [one for one in room.workers if one not in gone]
        for one in unit:
            source = self.cloud.hosts[one.host]
            displaces = tuple(gone) if one is unit[0] else ()
            self.result.moves.append(Move(one, source, room.host, _how(one), displaces))


def _how(one: Machine) -> How:
    if one.state in AT_REST:
        return How.OFF
    if one.devices or one.has_folders or one.state is State.UNKNOWN:
        return How.RESTARTED
    return How.PAUSED if one.pinned or one.live_risk else How.LIVE
