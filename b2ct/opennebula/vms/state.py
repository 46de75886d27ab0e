"""Read the hosts and VMs of a running OpenNebula, with the details that VM placement needs."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass, replace
from enum import StrEnum
from typing import Final
from xml.etree.ElementTree import Element

from b2ct.opennebula.oned import Oned
from b2ct.shared.node import vms as node_vms
from b2ct.shared.node.capacity import add_measurements, resources_of
from b2ct.shared.node.storage_drivers import (
    disks_left_behind,
    live_migration_risk,
    moves_without_host,
)
from b2ct.shared.node.user_text import amount_of, number_of, printable, text_of
from b2ct.text.console import say

DRAINED: Final = node_vms.DRAINED
#: Host states (include/Host.h). The states not listed come before the first monitoring.
_HOST_STATES: Final = {1: "on", 2: "on", 3: "error", 5: "error", 4: "disabled", 7: "disabled"}
_OFFLINE: Final = 8
#: How many VMs are read per call.
_PAGE_SIZE: Final = 200


class VmState(StrEnum):
    """The simplified state of a VM. A ``GONE`` VM is not assigned to any host."""

    RUNNING = "running"
    OFF = "off"
    SUSPENDED = "suspended"
    UNKNOWN = "unknown"
    FAILED = "failed"
    BUSY = "busy"
    GONE = "gone"


_STATES: Final = {node_vms.SUSPENDED: VmState.SUSPENDED, node_vms.POWEROFF: VmState.OFF}
_LCM_STATES: Final[dict[int, VmState]] = {
    node_vms.RUNNING: VmState.RUNNING,
    node_vms.UNKNOWN: VmState.UNKNOWN,
    **dict.fromkeys(node_vms.FAILURES, VmState.FAILED),
}
#: ``STATE`` of stopped and undeployed VMs, whose disks are on the front-end.
STORED: Final = (node_vms.STOPPED, node_vms.UNDEPLOYED)


@dataclass(frozen=True)
class Host:
    """An OpenNebula host. ``state`` is on, error, disabled, offline or new.

    While the host is drained, ``former_status`` and ``former_vm_ids`` are its status and its VMs
    before the drain.
    """

    number: int
    name: str
    state: str
    vm_ids: frozenset[int]
    former_status: str
    former_vm_ids: frozenset[int]
    element: Element

    @property
    def cluster(self) -> int:
        """The ID of the host's cluster."""
        return _int_at(self.element, "CLUSTER_ID")

    @property
    def drained(self) -> bool:
        """Whether b2ct has drained the host, and nobody has enabled it since."""
        return bool(self.former_status) and self.state in {"disabled", "offline"}

    @property
    def awaits_monitoring(self) -> bool:
        """Whether a drained host must be monitored again before it can take VMs.

        oned forgets the capacity of a host that is set offline. A host that was offline before the
        drain stays so, and is not waited for.
        """
        return self.drained and self.former_status != "offline" and not self.share("TOTAL_CPU")

    def share(self, path: str) -> int:
        """Return a capacity or usage figure from the host's ``HOST_SHARE``."""
        return _int_at(self.element, f"HOST_SHARE/{path}")


@dataclass(frozen=True)
class PlacedVm:
    """A VM, with the details that are needed to choose a host for it and to migrate it.

    As for hosts, ``cpu`` is in 1/100 CPU, ``memory`` in KiB and ``disk`` in MiB. ``disk`` is the
    size of the VM's files in the system datastore. During a migration, ``host`` is the target.
    ``devices`` are its PCI devices. ``error`` may come from a failure long ago. If the VM's XML is
    ``too_large`` to read, at most its name, owner, state and host are known.

    ``requirements`` are oned's automatic and the owner's scheduling requirements. ``pinned`` means
    pinned CPUs, and ``has_folders`` a folder shared with the host. ``relaunch`` means that the VM
    is restarted if its host dies.
    """

    number: int
    name: str
    owner: str
    state: VmState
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
    #: The level of a lock that a user has set; 0 if there is no lock, or only that of a restore.
    own_lock: int = 0
    #: The feature of the VM that a live migration would damage; empty if there is none.
    live_risk: str = ""
    #: The IDs of the disks that no other host can open.
    local_disks: tuple[str, ...] = ()
    #: Whether the VM, if powered off or suspended, can be migrated while its host is down.
    moves_without_host: bool = False

    def __str__(self) -> str:
        if self.too_large and not self.name:
            return f"VM {self.number} (too large to read)"
        return f"VM {self.number} ({self.name}, of {self.owner})"


@dataclass(frozen=True)
class CloudSnapshot:
    """The hosts and VMs by ID, with oned's XML for the datastores and VM groups."""

    hosts: Mapping[int, Host]
    vms: Mapping[int, PlacedVm]
    datastores: Mapping[int, Element]
    groups: tuple[Element, ...]

    def is_shared(self, vm: PlacedVm) -> bool:
        """Whether a VM's system datastore is shared. The VM can still have ``local_disks``."""
        return self.datastores[vm.datastore].findtext("TEMPLATE/SHARED", "").upper() == "YES"


#: A VM in these states is assigned to a host, but has no running guest there.
AT_REST: Final = (VmState.OFF, VmState.SUSPENDED)


def is_moving(vm: PlacedVm, hosts: Iterable[Host]) -> bool:
    """Return whether a VM is between two states, or between two hosts.

    For a moment after the migrate call, the VM is still running but already names its target host.
    """
    if vm.state in {VmState.GONE, VmState.FAILED}:
        return False
    host_ids = [host.number for host in hosts if vm.number in host.vm_ids]
    return vm.state is VmState.BUSY or host_ids != [vm.host]


def read_hosts(oned: Oned) -> dict[int, Host]:
    """Return the hosts by ID."""
    hosts = map(host_of, oned.info("one.hostpool.info").findall("HOST"))
    return {host.number: host for host in hosts}


def hosts_named(oned: Oned, names: Collection[str]) -> list[Host]:
    """Return those of the named hosts that OpenNebula has."""
    return [host for host in read_hosts(oned).values() if host.name in names]


def read_vms(oned: Oned, vm_ids: Collection[int]) -> Iterator[PlacedVm]:
    """Yield the VMs with these IDs, except for terminated ones.

    A VM whose full XML is too large to read comes last, marked ``too_large``. It is built from
    oned's short listing, or is a BUSY placeholder if that is too large as well.
    """
    sorted_ids = sorted(vm_ids)
    oversized_ids = set[int]()

    def read_range(method: str, first_id: int, last_id: int) -> Iterator[PlacedVm]:
        """Return the requested VMs in a range of IDs, and record those too large to read."""

        def query_pool(*ids: int) -> Element:
            return oned.info(method, node_vms.ALL, *ids, node_vms.NOT_DONE)

        elements = node_vms.read_in_ranges(
            "machine", query_pool, lambda vm_id, _: oversized_ids.add(vm_id), first_id, last_id
        )
        return (_build_placed_vm(vm) for vm in map(node_vms.Vm, elements) if vm.vm_id in vm_ids)

    for start in range(0, len(sorted_ids), _PAGE_SIZE):
        page = sorted_ids[start : start + _PAGE_SIZE]
        yield from read_range("one.vmpool.infoextended", page[0], page[-1])
    for vm_id in sorted(oversized_ids.intersection(vm_ids)):
        # A VM about which nothing is known must not count as off or gone.
        placeholder = replace(
            _build_placed_vm(node_vms.Vm(Element("VM"))), number=vm_id, state=VmState.BUSY
        )
        brief_vm = next(read_range("one.vmpool.info", vm_id, vm_id), placeholder)
        yield replace(brief_vm, too_large=True)


def count_vms(oned: Oned) -> Counter[str]:
    """Count the VMs in each state.

    A VM without a host counts as "stored" if it is stopped or undeployed, otherwise as "waiting". A
    VM that is too large to read counts as unknown.
    """
    counts: Counter[str] = Counter()

    def count_unreadable(_vm_id: int, reason: str) -> None:
        say(f"note: {reason}")
        counts[VmState.UNKNOWN.value] += 1

    for vm in map(node_vms.Vm, oned.pool("one.vmpool.info", count_unreadable)):
        state = _vm_state(vm)
        if state is not VmState.GONE:
            counts[state.value] += 1
        elif vm.state in STORED:
            counts["stored"] += 1
        else:
            counts["waiting"] += 1
    return counts


def read_cloud(oned: Oned) -> CloudSnapshot:
    """Read all hosts, and the VMs that they have now or had before they were drained."""
    hosts = read_hosts(oned)
    vm_ids = {vm_id for host in hosts.values() for vm_id in host.vm_ids | host.former_vm_ids}
    vms = {vm.number: vm for vm in read_vms(oned, vm_ids)}
    # The second item is the owner's SCHED_REQUIREMENTS, which may refer to monitoring data.
    if any(vm.requirements[1] for vm in vms.values()):
        add_measurements((host.element for host in hosts.values()), oned.info)
    datastores = {
        _int_at(datastore, "ID"): datastore for datastore in oned.info("one.datastorepool.info")
    }
    return CloudSnapshot(hosts, vms, datastores, tuple(oned.pool("one.vmgrouppool.info")))


def _int_at(element: Element, path: str) -> int:
    """Return the integer at an XML path, or 0 if there is none."""
    return number_of(element, path, 0)


def host_of(element: Element) -> Host:
    """Build a Host from oned's HOST element.

    The ``DRAINED`` attribute of a drained host holds its former status, followed by its former VM
    IDs.
    """
    former_status, *former_ids = element.findtext(f"TEMPLATE/{DRAINED}", "").split() or [""]
    state = _int_at(element, "STATE")
    return Host(
        number=_int_at(element, "ID"),
        name=element.findtext("NAME", ""),
        state="offline" if state == _OFFLINE else _HOST_STATES.get(state, "new"),
        vm_ids=frozenset(number_of(id_element, ".") for id_element in element.findall("VMS/ID")),
        former_status=former_status,
        former_vm_ids=frozenset(int(vm_id) for vm_id in former_ids if vm_id.isdecimal()),
        element=element,
    )


def _vm_state(vm: node_vms.Vm) -> VmState:
    """Reduce a VM's ``STATE`` and ``LCM_STATE`` to a VmState."""
    if vm.state == node_vms.ACTIVE:
        return _LCM_STATES.get(vm.lcm, VmState.BUSY)
    return _STATES.get(vm.state, VmState.GONE)


def _build_placed_vm(vm: node_vms.Vm) -> PlacedVm:
    """Extract the details that placement needs from oned's description of a VM."""
    element = vm.element
    last_history = vm.last
    pin_policy = text_of(element, "TEMPLATE/TOPOLOGY/PIN_POLICY").strip().upper()
    return PlacedVm(
        **resources_of(vm)._asdict(),
        name=vm.name,
        owner=vm.owner_name,
        state=_vm_state(vm),
        host=_int_at(last_history, "HID"),
        datastore=_int_at(last_history, "DS_ID"),
        pinned=pin_policy in {"CORE", "THREAD", "SHARED"},
        has_folders=any(
            disk.findtext("TYPE") == "FILESYSTEM" for disk in element.findall("TEMPLATE/DISK")
        ),
        locked=vm.locked,
        priority=amount_of(element, "USER_TEMPLATE/USER_PRIORITY", signed=True),
        is_worker=vm.flag(node_vms.EPHEMERAL),
        relaunch=vm.flag(node_vms.RELAUNCH),
        error=printable(" ".join(vm.attribute("ERROR").split())),
        # Only a restore, which writes to the database directly, sets a lock with no request ID.
        own_lock=0 if element.findtext("LOCK/REQ_ID") == "-1" else _int_at(element, "LOCK/LOCKED"),
        live_risk=live_migration_risk(vm),
        local_disks=tuple(disks_left_behind(vm)),
        moves_without_host=moves_without_host(vm),
        has_tpm=element.find("TEMPLATE/TPM") is not None,
    )
