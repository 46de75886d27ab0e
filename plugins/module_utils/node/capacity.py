"""The room on a host as OpenNebula's scheduler sees it, and which workers give way there."""

from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import TYPE_CHECKING, Dict, NamedTuple, Tuple, TypeVar
from xml.etree.ElementTree import Element

from .requirements import requirement
from .user_text import number_of, text_of
from .vm_groups import Affinities
from .vms import Vm, size_of

if TYPE_CHECKING:
    from typing import Protocol  # novermin

    class Guest(Protocol):
        """Has the fields of :class:`Needs`."""

        @property
        def number(self) -> int: ...
        @property
        def cpu(self) -> int: ...
        @property
        def memory(self) -> int: ...
        @property
        def disk(self) -> int: ...
        @property
        def requirements(self) -> "tuple[str, str]": ...
        @property
        def devices(self) -> "tuple[dict[str, str], ...]": ...


Worker = TypeVar("Worker", bound="Guest")
_MODEL = ("VENDOR", "DEVICE", "CLASS")


class Needs(NamedTuple):
    """What a machine needs, in hundredths of a processor, KiB and MiB, as hosts count."""

    number: int
    cpu: int
    memory: int
    #: The size of its files in the system datastore.
    disk: int
    #: Those that oned has derived, and its owner's.
    requirements: Tuple[str, str]
    #: Its PCI devices.
    devices: Tuple[Dict[str, str], ...]


def needs_of(machine: Vm) -> Needs:
    """Return what a machine needs. A short description has only its processors and memory."""
    return Needs(
        machine.vm_id,
        int(machine.cpu * 100),
        machine.memory << 10,
        sum(size_of(one, "SIZE") for one in machine.files if _is_copied(one)),
        (
            text_of(machine.element, "TEMPLATE/AUTOMATIC_REQUIREMENTS").strip(),
            machine.attribute("SCHED_REQUIREMENTS"),
        ),
        tuple(map(_parts, machine.element.findall("TEMPLATE/PCI"))),
    )


def _is_copied(disk: Element) -> bool:
    """Whether the scheduler counts a disk for the system datastore (VirtualMachineXML.cc)."""
    target = "LN_TARGET" if text_of(disk, "CLONE").upper() == "NO" else "CLONE_TARGET"
    return text_of(disk, target, "SYSTEM").upper() == "SYSTEM"


def add_measurements(hosts: "Iterable[Element]", ask: "Callable[..., Element]") -> None:
    """Add what requirements can name, and the pool lacks: measurements, and the cluster's."""
    clusters = {number_of(one, "ID"): one for one in ask("one.clusterpool.info")}
    last = ask("one.hostpool.monitoring", 0)
    for host in hosts:
        of_cluster = Element("CLUSTER_TEMPLATE")
        of_cluster.extend(clusters[number_of(host, "CLUSTER_ID", 0)].findall("TEMPLATE/*"))
        host.extend([*last.findall(f"MONITORING[ID='{number_of(host, 'ID')}']"), of_cluster])


class Room:
    """What is free on a host, with what is planned so far.

    :param machines: the IDs of its machines.
    """

    def __init__(self, host: Element, machines: "Iterable[int]") -> None:
        self.element = host
        self.number = number_of(host, "ID")
        self.machines = set(machines)
        self.cpu = self._share("MAX_CPU") - self._share("CPU_USAGE")
        self.memory = self._share("MAX_MEM") - self._share("MEM_USAGE")
        self._disk_taken = 0
        self._devices = [_parts(one) for one in host.findall("HOST_SHARE/PCI_DEVICES/PCI")]

    def _share(self, path: str) -> int:
        return number_of(self.element, f"HOST_SHARE/{path}", 0)

    def free_disk(self, datastore: int) -> float:
        """Return the MiB that are free in a local datastore."""
        own = self.element.findtext(f"HOST_SHARE/DATASTORES/DS[ID='{datastore}']/FREE_MB")
        if not own and not self._share("DATASTORES/MAX_DISK"):
            return float("inf")  # it is not measured
        return (int(own) if own else self._share("DATASTORES/FREE_DISK")) - self._disk_taken

    def objections(self, one: "Guest", rules: Affinities) -> "Iterator[str]":
        """Say why a machine may not be here, whatever room there is.

        :raises ValueError: its requirements cannot be read.
        """
        automatic, own = (requirement(text) for text in one.requirements)
        if not automatic(self.element, self.machines):
            yield "its datastores, networks or processor do not fit"
        if not own(self.element, self.machines):
            yield "its SCHED_REQUIREMENTS exclude"
        apart = rules.apart.get(one.number, set())
        if not rules.allows(one.number, self.number) or not apart.isdisjoint(self.machines):
            yield "its VM group excludes"

    def devices_after(
        self, unit: "Sequence[Guest]", without: "Sequence[Guest]" = ()
    ) -> "list[dict[str, str]] | None":
        """Return the PCI devices that some machines leave; None if they lack one.

        They are chosen as in HostSharePCI.cc.
        """
        gone = {str(one.number) for one in without}
        left = [dict(it, VMID="-1") if it.get("VMID") in gone else it for it in self._devices]
        for device in (device for one in unit for device in one.devices):
            keys = [key for key in _MODEL if device.get(key)] or ["SHORT_ADDRESS"]
            wanted = [_plain(device.get(key, "")) for key in keys]
            free = (one for one in left if one.get("VMID") == "-1")
            fits = [one for one in free if [_plain(one.get(key, "")) for key in keys] == wanted]
            if not fits:
                return None
            left.remove(fits[0])
        return left

    def lack(self, unit: "Sequence[Guest]", without: "Sequence[Guest]" = ()) -> str:
        """Say what is too small for some machines, if some workers are removed."""
        if sum(one.memory for one in unit) > self.memory + sum(one.memory for one in without):
            return "too little memory on"
        if sum(one.cpu for one in unit) > self.cpu + sum(one.cpu for one in without):
            return "too few processors on"
        if self.devices_after(unit, without) is None:
            return "no free PCI device of its kind on"
        return ""

    def displaced(self, unit: "Sequence[Guest]", workers: "Iterable[Worker]") -> "list[Worker]":
        """Return the first workers that make room, and none that is spare; else all of them."""
        gone: list[Worker] = []  # novermin
        for worker in workers:
            if not self.lack(unit, gone):
                break
            gone.append(worker)
        # A large one may have made smaller ones before it needless.
        for worker in gone[::-1]:
            others = [one for one in gone if one is not worker]
            gone = gone if self.lack(unit, others) else others
        return gone

    def take(self, unit: "Sequence[Guest]", without: "Sequence[Guest]", disk: int) -> None:
        """Plan some machines here, in place of some workers."""
        self._devices = self.devices_after(unit, without) or []
        self._disk_taken += disk
        self.cpu += sum(one.cpu for one in without) - sum(one.cpu for one in unit)
        self.memory += sum(one.memory for one in without) - sum(one.memory for one in unit)
        self.machines -= {one.number for one in without}
        self.machines |= {one.number for one in unit}


def _parts(element: Element) -> "dict[str, str]":
    return {part.tag: part.text or "" for part in element}


def _plain(hexadecimal: str) -> str:
    return hexadecimal.lower().rpartition("0x")[2].lstrip("0")
