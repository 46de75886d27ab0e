"""The hosts of a running OpenNebula and the machines on them, as far as placing them needs it."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass, replace
from enum import StrEnum
from typing import Final
from xml.etree.ElementTree import Element

from b2ct.node import vms as vm
from b2ct.node.capacity import add_measurements, needs_of
from b2ct.node.storage_drivers import disks_left_behind, live_migration_risk, moves_without_host
from b2ct.node.user_text import amount_of, number_of, printable, text_of
from b2ct.opennebula.oned import Oned
from b2ct.text.console import say

DRAINED: Final = vm.DRAINED
#: States of a host (include/Host.h). The others are those before the first monitoring.
_HOST_STATES: Final = {1: "on", 2: "on", 3: "error", 5: "error", 4: "disabled", 7: "disabled"}
_OFFLINE: Final = 8
#: How many machines are read with one call.
_PAGE: Final = 200


class State(StrEnum):
    """What a machine does. One that is ``GONE`` has no place on a host."""

    RUNNING = "running"
    OFF = "off"
    SUSPENDED = "suspended"
    UNKNOWN = "unknown"
    FAILED = "failed"
    BUSY = "busy"
    GONE = "gone"


_STATES: Final = {vm.SUSPENDED: State.SUSPENDED, vm.POWEROFF: State.OFF}
_LCM_STATES: Final[dict[int, State]] = {
    vm.RUNNING: State.RUNNING,
    vm.UNKNOWN: State.UNKNOWN,
    **dict.fromkeys(vm.FAILURES, State.FAILED),
}
#: ``STATE`` of stopped and undeployed machines, whose disks are on the front-end.
STORED: Final = (vm.STOPPED, vm.UNDEPLOYED)


@dataclass(frozen=True)
class Host:
    """A host. ``state`` is on, error, disabled, offline or new.

    While it is drained, ``before`` is its status before that, and ``had`` are its machines.
    """

    number: int
    name: str
    state: str
    machines: frozenset[int]
    before: str
    had: frozenset[int]
    element: Element

    @property
    def cluster(self) -> int:
        """The ID of its cluster."""
        return _number(self.element, "CLUSTER_ID")

    @property
    def drained(self) -> bool:
        """Whether b2ct has taken it out of service, and nobody has enabled it since."""
        return bool(self.before) and self.state in {"disabled", "offline"}

    @property
    def awaits_monitoring(self) -> bool:
        """Whether it returns from a drain without room: oned forgets that of an offline host."""
        return self.drained and self.before != "offline" and not self.share("TOTAL_CPU")

    def share(self, path: str) -> int:
        """Return a number of its capacity or its load."""
        return _number(self.element, f"HOST_SHARE/{path}")


@dataclass(frozen=True)
class Machine:
    """A virtual machine; sizes are in hundredths of a processor, KiB and MiB, as those of hosts.

    While it moves, ``host`` is the target. ``disk`` is the size of its files in the system
    datastore. ``devices`` are its PCI devices. ``error`` may be that of a failure long ago.
    Of one that is ``too_large`` to be read, at most names, state and host are known.
    """

    number: int
    name: str
    owner: str
    state: State
    host: int
    cpu: int
    memory: int
    disk: int
    datastore: int
    requirements: tuple[str, str]
    devices: tuple[dict[str, str], ...]
    pinned: bool
    has_folders: bool
    locked: bool
    priority: float
    is_worker: bool
    relaunch: bool
    error: str
    has_tpm: bool = False
    too_large: bool = False
    #: The level of a lock that a person has set; 0 also for the lock of a restore.
    own_lock: int = 0
    #: What it has that a live migration would damage.
    live_risk: str = ""
    #: The IDs of the disks that no other host can open.
    local_disks: tuple[str, ...] = ()
    #: Whether it can be migrated at rest while its host is down.
    moves_without_host: bool = False

    def __str__(self) -> str:
        if self.too_large and not self.name:
            return f"VM {self.number} (too large to read)"
        return f"VM {self.number} ({self.name}, of {self.owner})"


@dataclass(frozen=True)
class Cloud:
    """Hosts and machines by ID, and oned's descriptions of datastores and groups of machines."""

    hosts: Mapping[int, Host]
    machines: Mapping[int, Machine]
    datastores: Mapping[int, Element]
    groups: tuple[Element, ...]

    def is_shared(self, machine: Machine) -> bool:
        """Whether a VM's system datastore is shared. The VM can still have ``local_disks``."""
        return self.datastores[machine.datastore].findtext("TEMPLATE/SHARED", "").upper() == "YES"


#: A machine in these states has its place on a host, and no guest there.
AT_REST: Final = (State.OFF, State.SUSPENDED)


def is_moving(machine: Machine, hosts: Iterable[Host]) -> bool:
    """Whether a machine is between two states, or two hosts.

    For a moment after the call that migrates it, it is still running, and names its target.
    """
    if machine.state in {State.GONE, State.FAILED}:
        return False
    places = [host.number for host in hosts if machine.number in host.machines]
    return machine.state is State.BUSY or places != [machine.host]


def read_hosts(oned: Oned) -> dict[int, Host]:
    """Return the hosts by ID."""
    hosts = map(host_of, oned.info("one.hostpool.info").findall("HOST"))
    return {host.number: host for host in hosts}


def read_machines(oned: Oned, numbers: Collection[int]) -> Iterator[Machine]:
    """Return the machines with these IDs, except for terminated ones."""
    ordered = sorted(numbers)
    large = set[int]()

    def read(method: str, first: int, last: int) -> Iterator[Machine]:
        def ask(*ids: int) -> Element:
            return oned.info(method, vm.ALL, *ids, vm.NOT_DONE)

        found = vm.in_parts("machine", ask, lambda number, _: large.add(number), first, last)
        return (_machine(one) for one in map(vm.Machine, found) if one.number in numbers)

    for start in range(0, len(ordered), _PAGE):
        page = ordered[start : start + _PAGE]
        yield from read("one.vmpool.infoextended", page[0], page[-1])
    for number in sorted(large.intersection(numbers)):
        # As long as nothing is known, it must not count as off or gone.
        unknown = replace(_machine(vm.Machine(Element("VM"))), number=number, state=State.BUSY)
        brief_vm = next(read("one.vmpool.info", number, number), unknown)
        yield replace(brief_vm, too_large=True)


def count_machines(oned: Oned) -> Counter[str]:
    """Return how many machines are in each state; those without a host are waiting or stored."""
    counts: Counter[str] = Counter()

    def leave_out(_number: int, why: str) -> None:
        say(f"note: {why}")
        counts[State.UNKNOWN.value] += 1

    for one in map(vm.Machine, oned.pool("one.vmpool.info", leave_out)):
        state = _state(one)
        if state is not State.GONE:
            counts[state.value] += 1
        elif one.state in STORED:
            counts["stored"] += 1
        else:
            counts["waiting"] += 1
    return counts


def read_cloud(oned: Oned) -> Cloud:
    """Return all hosts, with the machines that they have, or had before they were drained."""
    hosts = read_hosts(oned)
    numbers = {number for host in hosts.values() for number in host.machines | host.had}
    machines = {one.number: one for one in read_machines(oned, numbers)}
    # The second item is the owner's SCHED_REQUIREMENTS, which may refer to monitoring data.
    if any(one.requirements[1] for one in machines.values()):
        add_measurements((host.element for host in hosts.values()), oned.info)
    datastores = {_number(one, "ID"): one for one in oned.info("one.datastorepool.info")}
    return Cloud(hosts, machines, datastores, tuple(oned.pool("one.vmgrouppool.info")))


def _number(element: Element, path: str) -> int:
    return number_of(element, path, 0)


def host_of(element: Element) -> Host:
    """Return a host from oned's description of it."""
    before, *had = element.findtext(f"TEMPLATE/{DRAINED}", "").split() or [""]
    state = _number(element, "STATE")
    return Host(
        number=_number(element, "ID"),
        name=element.findtext("NAME", ""),
        state="offline" if state == _OFFLINE else _HOST_STATES.get(state, "new"),
        machines=frozenset(number_of(one, ".") for one in element.findall("VMS/ID")),
        before=before,
        had=frozenset(int(word) for word in had if word.isdecimal()),
        element=element,
    )


def _state(machine: vm.Machine) -> State:
    if machine.state == vm.ACTIVE:
        return _LCM_STATES.get(machine.lcm, State.BUSY)
    return _STATES.get(machine.state, State.GONE)


def _machine(machine: vm.Machine) -> Machine:
    element = machine.element
    last = machine.last
    policy = text_of(element, "TEMPLATE/TOPOLOGY/PIN_POLICY").strip().upper()
    return Machine(
        **needs_of(machine)._asdict(),
        name=machine.name,
        owner=machine.owner_name,
        state=_state(machine),
        host=_number(last, "HID"),
        datastore=_number(last, "DS_ID"),
        pinned=policy in {"CORE", "THREAD", "SHARED"},
        has_folders=any(
            one.findtext("TYPE") == "FILESYSTEM" for one in element.findall("TEMPLATE/DISK")
        ),
        locked=machine.locked,
        priority=amount_of(element, "USER_TEMPLATE/USER_PRIORITY", signed=True),
        is_worker=machine.flag(vm.EPHEMERAL),
        relaunch=machine.flag(vm.RELAUNCH),
        error=printable(" ".join(machine.attribute("ERROR").split())),
        # Only a restore, which writes to the database, sets a lock without a request.
        own_lock=0 if element.findtext("LOCK/REQ_ID") == "-1" else _number(element, "LOCK/LOCKED"),
        live_risk=live_migration_risk(machine),
        local_disks=tuple(disks_left_behind(machine)),
        moves_without_host=moves_without_host(machine),
        has_tpm=element.find("TEMPLATE/TPM") is not None,
    )
