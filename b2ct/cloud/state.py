"""The hosts of a running OpenNebula and the machines on them, as far as placing them needs it."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass
from enum import StrEnum
from typing import Final
from xml.etree.ElementTree import Element

from b2ct.cloud.oned import Oned

#: The attribute of a drained host: its status before, and the IDs of the machines that it had.
DRAINED: Final = "B2CT_DRAINED"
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


#: ``STATE`` and, of active machines, ``LCM_STATE`` (include/VirtualMachine.h).
_ACTIVE: Final = 3
_STATES: Final[dict[int, State]] = {5: State.SUSPENDED, 8: State.OFF}
_LCM_STATES: Final[dict[int, State]] = {3: State.RUNNING, 16: State.UNKNOWN} | dict.fromkeys(
    (*range(36, 43), 44, *range(46, 51), 61), State.FAILED
)
#: ``STATE`` of stopped and undeployed machines, whose disks are on the front-end.
STORED: Final = (4, 9)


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
    devices: tuple[Mapping[str, str], ...]
    pinned: bool
    has_folders: bool
    locked: bool
    priority: float
    is_worker: bool
    relaunch: bool
    error: str
    has_tpm: bool = False

    def __str__(self) -> str:
        # Users choose the names.
        name = "".join(letter if letter.isprintable() else "?" for letter in self.name)
        return f"machine {self.number} ({name}, of {self.owner})"


@dataclass(frozen=True)
class Cloud:
    """Hosts and machines by ID, and oned's descriptions of datastores and groups of machines."""

    hosts: Mapping[int, Host]
    machines: Mapping[int, Machine]
    datastores: Mapping[int, Element]
    groups: tuple[Element, ...]

    def is_shared(self, machine: Machine) -> bool:
        """Whether other hosts see the disks of a machine."""
        return self.datastores[machine.datastore].findtext("TEMPLATE/SHARED", "").upper() == "YES"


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
    return {one.number: one for one in map(_host, oned.info("one.hostpool.info").findall("HOST"))}


def read_machines(oned: Oned, numbers: Collection[int]) -> Iterator[Machine]:
    """Return the machines with these IDs, except for terminated ones."""
    ordered = sorted(numbers)
    for start in range(0, len(ordered), _PAGE):
        page = ordered[start : start + _PAGE]
        for element in oned.info("one.vmpool.infoextended", -2, page[0], page[-1], -1):
            if _number(element, "ID") in numbers:
                yield _machine(element)


def count_machines(oned: Oned) -> Counter[str]:
    """Return how many machines are in each state; those without a host are waiting or stored."""
    counts: Counter[str] = Counter()
    for element in oned.info("one.vmpool.info", -2, -1, -1, -1):
        away = "stored" if _number(element, "STATE") in STORED else "waiting"
        counts[away if (state := _state(element)) is State.GONE else state.value] += 1
    return counts


def read_cloud(oned: Oned) -> Cloud:
    """Return all hosts, with the machines that they have, or had before they were drained."""
    hosts = read_hosts(oned)
    numbers = {number for host in hosts.values() for number in host.machines | host.had}
    machines = {one.number: one for one in read_machines(oned, numbers)}
    if any(one.requirements[1] for one in machines.values()):
        # They can name measurements, which the pool lacks, and attributes of the cluster.
        clusters = {_number(one, "ID"): one for one in oned.info("one.clusterpool.info")}
        last = oned.info("one.hostpool.monitoring", 0)
        for host in hosts.values():
            measured = last.findall(f"MONITORING[ID='{host.number}']")
            of_cluster = Element("CLUSTER_TEMPLATE")
            of_cluster.extend(clusters[host.cluster].findall("TEMPLATE/*"))
            host.element.extend([*measured, of_cluster])
    datastores = {_number(one, "ID"): one for one in oned.info("one.datastorepool.info")}
    return Cloud(hosts, machines, datastores, tuple(oned.info("one.vmgrouppool.info", -2, -1, -1)))


def _number(element: Element, path: str) -> int:
    return int(element.findtext(path) or 0)


def _host(element: Element) -> Host:
    before, *had = element.findtext(f"TEMPLATE/{DRAINED}", "").split() or [""]
    state = _number(element, "STATE")
    return Host(
        number=_number(element, "ID"),
        name=element.findtext("NAME", ""),
        state="offline" if state == _OFFLINE else _HOST_STATES.get(state, "new"),
        machines=frozenset(int(one.text or "") for one in element.findall("VMS/ID")),
        before=before,
        had=frozenset(int(word) for word in had if word.isdecimal()),
        element=element,
    )


def _state(machine: Element) -> State:
    if _number(machine, "STATE") == _ACTIVE:
        return _LCM_STATES.get(_number(machine, "LCM_STATE"), State.BUSY)
    return _STATES.get(_number(machine, "STATE"), State.GONE)


def _machine(element: Element) -> Machine:
    def text(path: str) -> str:
        return element.findtext(path, "").strip()

    last = (element.findall("HISTORY_RECORDS/HISTORY") or [Element("HISTORY")])[-1]
    disks = element.findall("TEMPLATE/DISK")
    files = (one for one in disks if one.findtext("DISK_TYPE", "FILE") == "FILE")
    try:
        priority = float(text("USER_TEMPLATE/USER_PRIORITY"))
    except ValueError:
        priority = 0.0
    return Machine(
        number=_number(element, "ID"),
        name=text("NAME"),
        owner=text("UNAME"),
        state=_state(element),
        host=_number(last, "HID"),
        cpu=int(float(text("TEMPLATE/CPU") or 0) * 100),
        memory=_number(element, "TEMPLATE/MEMORY") << 10,
        disk=sum(_number(one, "SIZE") for one in files),
        datastore=_number(last, "DS_ID"),
        requirements=(
            text("TEMPLATE/AUTOMATIC_REQUIREMENTS"),
            text("USER_TEMPLATE/SCHED_REQUIREMENTS"),
        ),
        devices=tuple(
            {part.tag: part.text or "" for part in one} for one in element.findall("TEMPLATE/PCI")
        ),
        pinned=text("TEMPLATE/TOPOLOGY/PIN_POLICY").upper() in {"CORE", "THREAD", "SHARED"},
        has_folders=any(one.findtext("TYPE") == "FILESYSTEM" for one in disks),
        locked=_number(element, "LOCK/LOCKED") > 0,
        priority=priority,
        is_worker=text("USER_TEMPLATE/B2CT_EPHEMERAL").upper() == "YES",
        relaunch=text("USER_TEMPLATE/B2CT_RELAUNCH").upper() == "YES",
        error=" ".join(text("USER_TEMPLATE/ERROR").split()),
        has_tpm=element.find("TEMPLATE/TPM") is not None,
    )
