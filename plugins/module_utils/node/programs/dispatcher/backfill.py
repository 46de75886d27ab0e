"""Opportunistic workers: they get the room that is free, and give way to every other machine.

The scheduler places all machines. This only removes workers, and tells how many may be pending.
"""

from collections.abc import Iterator, Sequence
from xml.etree.ElementTree import Element

from ...capacity import Needs, Room, add_measurements, needs_of
from ...pools import read_pool
from ...requirements import requirement
from ...user_text import number_of, text_of
from ...vm_groups import Affinities
from ...vms import (
    ACTIVE,
    DRAINED,
    ENDING,
    FAILURES,
    PENDING,
    POWEROFF,
    RUNNING,
    UNKNOWN,
    Machine,
)
from .cloud import Cloud

#: If a machine has had room for so many seconds and still waits, another host is tried: at most so
#: many hosts in so many seconds.
PATIENCE_S = 300
MOST_HOSTS = 3
MEMORY_S = 3600
#: The scheduler places a machine that has room within so many seconds.
PLACING_S = 60
#: ``STATE`` of the hosts that the scheduler uses.
_ON = (1, 2)
_READY_SYSTEM_DATASTORE = "DATASTORE[TYPE='1'][STATE='0']"


class _Attempts:
    """The hosts for a machine. The scheduler knows more reasons against one, such as NUMA."""

    def __init__(self) -> None:
        self._chosen: int | None = None  # novermin
        #: Since when the machine has had room on a host.
        self.had_room: dict[int, float] = {}  # novermin
        #: When it has cost a host workers.
        self.cost: dict[int, float] = {}  # novermin

    def is_being_placed(self, now: float) -> bool:
        """Whether it has just got room, and the scheduler may still choose another host."""
        return self._chosen in self.had_room and now - self.had_room[self._chosen] < PLACING_S

    def choose(self, losses: "dict[int, tuple[int, ...]]", now: float) -> "int | None":
        """Return the best host that has not been in vain; the former one, if it costs no more."""
        self.had_room = {host: at for host, at in self.had_room.items() if now - at < MEMORY_S}
        vain = {host for host, at in self.had_room.items() if now - at >= PATIENCE_S}
        self.cost = {host: at for host, at in self.cost.items() if now - at < MEMORY_S}
        spent = len(self.cost) >= MOST_HOSTS
        dear = {host for host in losses if spent and losses[host][0] and host != self._chosen}
        left = sorted(losses.keys() - vain - dear, key=lambda host: (losses[host], host))
        cheapest = [host for host in left if losses[host][0] == losses[left[0]][0]]
        if len(vain) >= MOST_HOSTS:
            self._chosen = None
        elif self._chosen not in cheapest:
            self._chosen = next(iter(cheapest), None)
        return self._chosen


class Backfill:
    """Plans for the workers of some users."""

    def __init__(self, cloud: Cloud, users: "list[str]") -> None:
        self._cloud = cloud
        self._users = users
        self._ids: dict[str, int] = {}  # novermin
        self._attempts: dict[int, _Attempts] = {}  # novermin
        #: Since when each worker is to give way.
        self._asked: dict[int, float] = {}  # novermin

    def adjust(
        self, pending: "list[Machine]", queues: "dict[str, list[Machine]]", now: float
    ) -> "dict[str, list[Machine]]":
        """Remove the workers that must give way; return those of the queues that have room."""
        if not self._users:
            return {}
        allowed: dict[str, list[Machine]] = {user: [] for user in self._users}  # novermin
        others = self._others(pending)
        self._attempts = {it.number: self._attempts.get(it.number, _Attempts()) for it in others}
        if not others and not any(queues[user] for user in self._users):
            return allowed
        # Before the hosts: the room of a worker that ends meanwhile must not count as taken.
        workers = self._workers(now) if others else {}
        site = _Site(self._cloud)
        leaving = unsure = False
        seen: set[int] = set()  # novermin
        for one in others:
            if one.number in seen:
                continue  # a unit has only the attempts of its first machine
            unit = site.unit(one, others)
            seen.update(it.number for it in unit)
            # Where the scheduler puts an earlier machine may leave room for this one.
            leaving |= self._make_room(site, unit, workers, now, unsure)
            unsure |= self._attempts[one.number].is_being_placed(now)
        if leaving or site.is_draining:
            return allowed  # they would take the room that is being made
        # The workers of a user come from one template. The users take turns.
        firsts = self._cloud.whole(one for user in self._users for one in queues[user][:1])
        turns = [(one.owner_name, site.free_places(one)) for one in firsts]
        while turns:
            user, places = turns.pop(0)
            number = len(allowed.get(user, ()))
            if number < len(queues.get(user, ())) and next(places, None):
                allowed[user].append(queues[user][number])
                turns.append((user, places))
        return allowed

    def _others(self, pending: "list[Machine]") -> "list[Machine]":
        """Return the machines that workers give way to; first those that leave a failed host."""
        hosts = self._cloud.oned.info("one.hostpool.info")
        failed = [one for one in hosts if number_of(one, "STATE") not in _ON]
        moving = self._cloud.machines(state=ACTIVE) if any(map(_machines_of, failed)) else []
        found = [*self._cloud.whole(it for it in moving if text_of(it.element, "RESCHED") == "1")]
        if any(one.owner_name not in self._users for one in pending):
            found += self._cloud.machines(state=PENDING, extended=True)
        return [one for one in found if one.owner_name not in self._users and not one.locked]

    def _workers(self, now: float) -> "dict[int, Machine]":
        """Return the workers that can give way: those that do no work, then the youngest."""
        if self._ids.keys() != set(self._users):
            pool = read_pool(self._cloud.oned.info, "one.userpool.info", lambda *_: None)
            ids = {text_of(one, "NAME"): number_of(one, "ID") for one in pool}
            self._ids = {user: ids[user] for user in self._users if user in ids}
        found = [
            one
            for owner in self._ids.values()
            for one in self._cloud.machines(owner=owner)
            if one.state in (ACTIVE, POWEROFF) and one.lcm != UNKNOWN
        ]
        numbers = {one.number for one in found}
        self._asked = {number: at for number, at in self._asked.items() if number in numbers}
        # The workers' own user can lock them, too. One that hangs does not make room.
        locked = self._cloud.whole(one for one in found if one.locked)
        own = {one.number for one in locked if number_of(one.element, "LOCK/OWNER") == one.owner}
        found = [
            one
            for one in found
            if (one.number in own or not one.locked)
            and (one.lcm == RUNNING or now - self._asked.get(one.number, now) < PATIENCE_S)
        ]
        found.sort(key=lambda one: (_ends(one), one.number), reverse=True)
        return {one.number: one for one in found}

    def _make_room(
        self,
        site: "_Site",
        unit: "Sequence[Machine]",
        workers: "dict[int, Machine]",
        now: float,
        wait: bool,
    ) -> bool:
        """Plan a place for a unit, and remove workers there. Return whether any are to leave."""
        machine = unit[0]
        attempts = self._attempts[unit[0].number]
        if machine.state == PENDING and any(machine.number in it.machines for it in site.rooms):
            return False  # it was placed a moment ago
        try:
            places = {room.number: (room, gone) for room, gone in site.places(unit, workers)}
        except ValueError:
            self._cloud.complain(f"no worker gives way to {machine}: unreadable requirements")
            return False
        host = attempts.choose({it: _loss(places[it][1], workers) for it in places}, now)
        if host is None:
            return False
        room, gone = places[host]
        if not gone:
            attempts.had_room.setdefault(host, now)
        elif wait:
            return True
        else:
            attempts.cost.setdefault(host, now)
        room.take([*map(needs_of, unit)], gone, 0)
        for worker in (workers.pop(one.number) for one in gone):
            is_new = worker.number not in self._asked
            self._asked.setdefault(worker.number, now)
            # It is refused while the worker boots, and may fail; the next round tries again. After
            # a shutdown of the guest, Slurm would count its jobs as failed.
            if (is_new or worker.lcm not in ENDING) and self._cloud.act("terminate-hard", worker):
                self._asked[worker.number] = now
                print(f"{worker} gives way to {machine} on {text_of(room.element, 'NAME')}")
        return bool(gone)


class _Site:
    """The room on the hosts that the scheduler uses."""

    def __init__(self, cloud: Cloud) -> None:
        ask = cloud.oned.info
        hosts = list(ask("one.hostpool.info"))
        on = [one for one in hosts if number_of(one, "STATE") in _ON]
        add_measurements(on, ask)
        self.rooms = [Room(one, _machines_of(one)) for one in on]
        self.is_draining = any(
            one not in on and text_of(one, f"TEMPLATE/{DRAINED}") and _machines_of(one)
            for one in hosts
        )
        groups = read_pool(ask, "one.vmgrouppool.info", lambda _, why: cloud.complain(why))
        self._rules = Affinities(groups)
        self._stores = ask("one.datastorepool.info").findall(_READY_SYSTEM_DATASTORE)

    def _mates(self, machine: Machine) -> "frozenset[int]":
        return self._rules.together.get(machine.number, frozenset()) - {machine.number}

    def unit(self, machine: Machine, waiting: "Sequence[Machine]") -> "list[Machine]":
        """Return a machine, and those of its VM group that are placed with it or not at all."""
        mates = self._mates(machine)
        if not mates or any(mates & room.machines for room in self.rooms):
            return [machine]
        return [machine, *(one for one in waiting if one.number in mates)]

    def places(
        self, unit: "Sequence[Machine]", workers: "dict[int, Machine]"
    ) -> "Iterator[tuple[Room, list[Needs]]]":
        """Yield each host that can take a :meth:`unit`, with the workers that must go there.

        :raises ValueError: its requirements cannot be read.
        """
        machine = unit[0]
        needs = [*map(needs_of, unit)]
        stores = self._stores
        automatic = text_of(machine.element, "TEMPLATE/AUTOMATIC_DS_REQUIREMENTS")
        for text in (automatic, machine.attribute("SCHED_DS_REQUIREMENTS")):
            stores = [one for one in stores if requirement(text)(one, ())]
        mates = self._mates(machine)
        for room in [one for one in self.rooms if mates & one.machines] or self.rooms:
            here = (needs_of(one) for number, one in workers.items() if number in room.machines)
            gone = room.displaced(needs, here)
            if room.lack(needs, gone) or any(any(room.objections(it, self._rules)) for it in needs):
                continue
            # A worker's disk is mostly holes, and what it frees is measured minutes later.
            size = sum(one.disk for one in needs)
            if any(_free_disk(one, room, machine) >= size for one in stores):
                yield room, gone

    def free_places(self, worker: Machine) -> "Iterator[bool]":
        """Plan one more worker of a kind in the free room, for as long as there is some."""
        try:
            rooms = [room for room, _ in self.places([worker], {})]
        except ValueError:
            rooms = self.rooms  # the scheduler may be able to read their requirements
        unit = [needs_of(worker)]
        for room in rooms:
            while not room.lack(unit):
                room.take(unit, [], 0)
                yield True


def _free_disk(store: Element, room: Room, machine: Machine) -> float:
    """Return the MiB that a machine can have in a system datastore; -1 in another cluster."""
    if text_of(room.element, "CLUSTER_ID") not in (it.text for it in store.findall("CLUSTERS/ID")):
        return -1
    if text_of(store, "TEMPLATE/SHARED").upper() != "YES":
        return room.free_disk(number_of(store, "ID"))
    # The disks of one that has run before are there already.
    return float("inf") if number_of(machine.last, "HID") >= 0 else number_of(store, "FREE_MB")


def _machines_of(host: Element) -> "set[int]":
    return {number_of(one, ".") for one in host.findall("VMS/ID")}


def _ends(worker: Machine) -> bool:
    return worker.lcm in ENDING | FAILURES or worker.state == POWEROFF


def _loss(gone: "list[Needs]", workers: "dict[int, Machine]") -> "tuple[int, ...]":
    """Return what is least where the fewest workers lose their work, and the youngest."""
    working = [one.number for one in gone if not _ends(workers[one.number])]
    return len(working), -min(working, default=0), len(gone)
