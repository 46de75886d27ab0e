"""A host's free capacity as OpenNebula's scheduler sees it, and which workers to preempt."""

from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import TYPE_CHECKING, Dict, NamedTuple, Tuple, TypeVar
from xml.etree.ElementTree import Element

from .requirements import compile_requirement
from .user_text import number_of, text_of
from .vm_groups import Affinities
from .vms import Vm, size_of

if TYPE_CHECKING:
    from typing import Protocol  # novermin

    class HasVmResources(Protocol):
        """Any object with the fields of :class:`VmResources`."""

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


Worker = TypeVar("Worker", bound="HasVmResources")
_PCI_MODEL_KEYS = ("VENDOR", "DEVICE", "CLASS")


class VmResources(NamedTuple):
    """A VM's ID (``number``) and the resources that it needs.

    The units are those of a host: CPU in 1/100, memory in KiB, disk in MiB.
    """

    number: int
    cpu: int
    memory: int
    #: The size of the VM's files in the system datastore.
    disk: int
    #: AUTOMATIC_REQUIREMENTS, which oned derives, and the owner's SCHED_REQUIREMENTS.
    requirements: Tuple[str, str]
    #: The attributes of each PCI device that the VM requests.
    devices: Tuple[Dict[str, str], ...]


def resources_of(vm: Vm) -> VmResources:
    """Return the resources that a VM needs on a host.

    For a VM from oned's short pool listing, only CPU and memory are known.
    """
    return VmResources(
        vm.vm_id,
        int(vm.cpu * 100),
        vm.memory << 10,
        sum(size_of(disk, "SIZE") for disk in vm.files if _uses_system_datastore(disk)),
        (
            text_of(vm.element, "TEMPLATE/AUTOMATIC_REQUIREMENTS").strip(),
            vm.attribute("SCHED_REQUIREMENTS"),
        ),
        tuple(map(_children_as_dict, vm.element.findall("TEMPLATE/PCI"))),
    )


def _uses_system_datastore(disk: Element) -> bool:
    """Return whether the scheduler charges a disk to the system datastore.

    The rule is that of OpenNebula's VirtualMachineXML.cc.
    """
    target_key = "LN_TARGET" if text_of(disk, "CLONE").upper() == "NO" else "CLONE_TARGET"
    return text_of(disk, target_key, "SYSTEM").upper() == "SYSTEM"


def add_measurements(hosts: "Iterable[Element]", query: "Callable[..., Element]") -> None:
    """Add the latest monitoring data and the cluster's template to each host's XML.

    Requirements can refer to both, but the host pool contains neither.
    """
    clusters = {number_of(cluster, "ID"): cluster for cluster in query("one.clusterpool.info")}
    monitoring = query("one.hostpool.monitoring", 0)
    for host in hosts:
        cluster_template = Element("CLUSTER_TEMPLATE")
        cluster_template.extend(clusters[number_of(host, "CLUSTER_ID", 0)].findall("TEMPLATE/*"))
        host.extend(
            [*monitoring.findall(f"MONITORING[ID='{number_of(host, 'ID')}']"), cluster_template]
        )


class HostCapacity:
    """The free capacity of a host, after the placements that are planned so far.

    :param vm_ids: the IDs of the VMs on the host.
    """

    def __init__(self, host: Element, vm_ids: "Iterable[int]") -> None:
        self.element = host
        self.host_id = number_of(host, "ID")
        self.vm_ids = set(vm_ids)
        self.cpu = self._host_share("MAX_CPU") - self._host_share("CPU_USAGE")
        self.memory = self._host_share("MAX_MEM") - self._host_share("MEM_USAGE")
        self._reserved_disk_mib = 0
        self._devices = [
            _children_as_dict(device) for device in host.findall("HOST_SHARE/PCI_DEVICES/PCI")
        ]

    def _host_share(self, path: str) -> int:
        """Return a number from the host's ``HOST_SHARE``, or 0 if it is missing."""
        return number_of(self.element, f"HOST_SHARE/{path}", 0)

    def free_disk(self, datastore_id: int) -> float:
        """Return the free MiB in a local datastore, less what planned placements reserve.

        Without a figure for that datastore, the host's overall free disk space counts.
        """
        free_mib = self.element.findtext(f"HOST_SHARE/DATASTORES/DS[ID='{datastore_id}']/FREE_MB")
        if not free_mib and not self._host_share("DATASTORES/MAX_DISK"):
            return float("inf")  # the host has not reported its disk space
        return (
            int(free_mib) if free_mib else self._host_share("DATASTORES/FREE_DISK")
        ) - self._reserved_disk_mib

    def rejections(self, vm: "HasVmResources", affinities: Affinities) -> "Iterator[str]":
        """Yield the reasons why a VM may not run on this host, regardless of capacity.

        Each reason is a phrase to which the caller appends host names.

        :raises ValueError: the VM's requirements cannot be parsed.
        """
        meets_automatic, meets_owners = (compile_requirement(text) for text in vm.requirements)
        if not meets_automatic(self.element, self.vm_ids):
            yield "its datastores, networks or processor do not fit"
        if not meets_owners(self.element, self.vm_ids):
            yield "its SCHED_REQUIREMENTS exclude"
        anti_affine_ids = affinities.apart.get(vm.number, set())
        if not affinities.allows(vm.number, self.host_id) or not anti_affine_ids.isdisjoint(
            self.vm_ids
        ):
            yield "its VM group excludes"

    def devices_after(
        self, vms: "Sequence[HasVmResources]", preempted: "Sequence[HasVmResources]" = ()
    ) -> "list[dict[str, str]] | None":
        """Return the PCI devices that remain after placing ``vms``; None if one is missing.

        The devices of the ``preempted`` VMs count as free (``VMID`` -1). As in HostSharePCI.cc, a
        request gets the first free device of its vendor, device and class, or else of its address.
        """
        preempted_ids = {str(vm.number) for vm in preempted}
        remaining = [
            dict(pci, VMID="-1") if pci.get("VMID") in preempted_ids else pci
            for pci in self._devices
        ]
        for requested in (requested for vm in vms for requested in vm.devices):
            keys = [key for key in _PCI_MODEL_KEYS if requested.get(key)] or ["SHORT_ADDRESS"]
            requested_values = [_normalize_hex(requested.get(key, "")) for key in keys]
            free = (pci for pci in remaining if pci.get("VMID") == "-1")
            matching = [
                pci
                for pci in free
                if [_normalize_hex(pci.get(key, "")) for key in keys] == requested_values
            ]
            if not matching:
                return None
            remaining.remove(matching[0])
        return remaining

    def shortage(
        self, vms: "Sequence[HasVmResources]", preempted: "Sequence[HasVmResources]" = ()
    ) -> str:
        """Return what the host lacks for ``vms`` once ``preempted`` are gone; "" if they fit.

        The result is a phrase to which the caller appends host names.
        """
        if sum(vm.memory for vm in vms) > self.memory + sum(vm.memory for vm in preempted):
            return "too little memory on"
        if sum(vm.cpu for vm in vms) > self.cpu + sum(vm.cpu for vm in preempted):
            return "too few processors on"
        if self.devices_after(vms, preempted) is None:
            return "no free PCI device of its kind on"
        return ""

    def workers_to_preempt(
        self, vms: "Sequence[HasVmResources]", workers: "Iterable[Worker]"
    ) -> "list[Worker]":
        """Return the workers to preempt so that ``vms`` fit, taken in the given order.

        No worker is preempted needlessly. If the VMs cannot fit at all, return all workers.
        """
        victims: list[Worker] = []  # novermin
        for worker in workers:
            if not self.shortage(vms, victims):
                break
            victims.append(worker)
        # A large worker may have made it unnecessary to preempt smaller ones before it.
        for worker in victims[::-1]:
            others = [victim for victim in victims if victim is not worker]
            victims = victims if self.shortage(vms, others) else others
        return victims

    def reserve(
        self, vms: "Sequence[HasVmResources]", preempted: "Sequence[HasVmResources]", disk_mib: int
    ) -> None:
        """Reserve capacity for ``vms``, and release that of the ``preempted`` workers."""
        self._devices = self.devices_after(vms, preempted) or []
        self._reserved_disk_mib += disk_mib
        self.cpu += sum(vm.cpu for vm in preempted) - sum(vm.cpu for vm in vms)
        self.memory += sum(vm.memory for vm in preempted) - sum(vm.memory for vm in vms)
        self.vm_ids -= {vm.number for vm in preempted}
        self.vm_ids |= {vm.number for vm in vms}


def _children_as_dict(element: Element) -> "dict[str, str]":
    return {child.tag: child.text or "" for child in element}


def _normalize_hex(hexadecimal: str) -> str:
    """Return a hexadecimal ID in lower case, without ``0x`` and leading zeros."""
    return hexadecimal.lower().rpartition("0x")[2].lstrip("0")
