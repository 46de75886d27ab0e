"""Plan the VMs for a site's lab: their NICs, networks and disks."""

from __future__ import annotations

import hashlib
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass
from typing import Final

from b2ct.errors import B2ctError
from b2ct.lab.settings import WWID, Lun, Settings
from b2ct.model import ReleaseId, ResolvedNode, Site, VolumePurpose
from b2ct.shared.suggest import did_you_mean

#: The release of the guests' image, the only one that b2ct builds.
RELEASE: Final = ReleaseId.DEBIAN_12
#: The MAC address of the NIC to the host; it is the same in every guest, and set in the image.
HOST_MAC: Final = "52:54:00:b2:c7:00"
#: The serial number of a node's local disk, and the space on it for LVM's metadata.
LOCAL_DISK_SERIAL: Final = "b2ctown"
_LVM_METADATA_BYTES: Final = 16 << 20


@dataclass(frozen=True)
class Nic:
    """A NIC of a guest. ``segment`` is the index of the lab's private network that it is on."""

    name: str
    mac: str
    segment: int


@dataclass(frozen=True)
class SharedDisk:
    """A disk that several guests see, over several paths."""

    name: str
    size: int
    wwid: str
    paths: int

    @property
    def wwn(self) -> str:
        """The WWN in QEMU's notation."""
        return f"0x{self.wwid[1:]}"


@dataclass(frozen=True)
class Guest:
    """One node as a VM. ``volumes`` are the sizes of its DRBD volumes, on its local disk."""

    node: ResolvedNode
    nics: tuple[Nic, ...]
    volumes: Mapping[str, int]
    disks: tuple[SharedDisk, ...]
    memory_mib: int
    cpus: int
    watchdog: bool = False

    @property
    def name(self) -> str:
        """The node's name."""
        return self.node.name

    @property
    def local_disk_bytes(self) -> int:
        """The size of the local disk for DRBD volumes; 0 if the guest needs none."""
        return sum(self.volumes.values()) + _LVM_METADATA_BYTES if self.volumes else 0


@dataclass(frozen=True)
class LabPlan:
    """All guests of a lab. ``segments`` lists the site networks on each private network."""

    name: str
    guests: tuple[Guest, ...]
    segments: tuple[tuple[str, ...], ...]
    #: Seconds between power-on and the boot.
    self_test_s: int = 0

    @property
    def disks(self) -> tuple[SharedDisk, ...]:
        """The shared disks of all guests, without duplicates."""
        return tuple(dict.fromkeys(disk for guest in self.guests for disk in guest.disks))


def plan_lab(
    site: Site, settings: Settings, releases: Collection[ReleaseId] = (RELEASE,)
) -> LabPlan:
    """Return the plan of the VMs for a site.

    ``releases`` are the releases that the VMs can run.

    :raises B2ctError: a node has another release, or lab.yml names an unknown node.
    """
    lun_nodes = [node for lun in settings.luns.values() for node in lun.nodes]
    for name in (*settings.nodes, *settings.watchdogs, *lun_nodes):
        if name not in site.nodes:
            raise B2ctError(
                f"lab.yml names {name!r}, which is not a node of the site",
                did_you_mean(name, site.nodes),
            )
    nodes = [
        node for node in site.resolved.values() if not settings.nodes or node.name in settings.nodes
    ]
    for node in nodes:
        if node.release.id not in releases:
            raise B2ctError(
                f"{node.name} runs {node.release.id.value}; a lab has VMs with"
                f" {' and '.join(releases)}",
                f"give the node 'release: {RELEASE.value}', or leave it out: lab.yml, nodes",
            )
    segments = _network_segments(nodes)
    return LabPlan(
        site.site.name,
        tuple(_plan_guest(site, node, segments, settings) for node in nodes),
        tuple(tuple(sorted(names)) for names in segments),
        settings.self_test,
    )


def _plan_guest(
    site: Site, node: ResolvedNode, segments: list[frozenset[str]], settings: Settings
) -> Guest:
    """Return the virtual hardware of a node's VM: NICs, disks, memory, CPUs and watchdog.

    ``segments`` lists the site networks on each of the lab's private networks, and ``settings`` is
    lab.yml.
    """
    nics = []
    macs = guest_macs(site, node)
    for link in node.links:
        segment = next(index for index, names in enumerate(segments) if link.network_name in names)
        nics += [Nic(name, macs[name], segment) for name in node.nics_of(link.device)]
    disks = [
        _plan_shared_disk(site, name, lun)
        for name, lun in settings.luns.items()
        if not lun.nodes or node.name in lun.nodes
    ]
    return Guest(
        node,
        tuple(dict.fromkeys(nics)),
        _drbd_volume_sizes(node),
        tuple(disks),
        settings.memory,
        settings.cpus,
        node.name in settings.watchdogs,
    )


def _plan_shared_disk(site: Site, name: str, lun: Lun) -> SharedDisk:
    """Return the shared disk for a LUN of lab.yml; raise if its WWID is missing or invalid.

    A WWID or path count that lab.yml omits comes from the LUN of that name in the site's ``san`` or
    ``sbd`` section. Without either, the disk has two paths.
    """
    site_luns = {
        **(site.san.luns if site.san is not None else {}),
        **(site.sbd.disks if site.sbd is not None else {}),
    }
    site_lun = site_luns.get(name)
    wwid = lun.wwid or (site_lun.wwid if site_lun is not None else None)
    if wwid is None:
        raise B2ctError(
            f"lab.yml: the disk {name} has no WWID, and site.yml has no LUN of that name",
            "give it one, such as wwid: 350000b2c70000001",
        )
    if not WWID.fullmatch(wwid):
        raise B2ctError(
            f"the LUN {name} has the WWID {wwid} in site.yml, which no disk of QEMU can have",
            "in a lab's site.yml a WWID is 35 and 15 digits 0 to f",
        )
    if site_lun is not None and site_lun.wwid != wwid:
        raise B2ctError(
            f"the disk {name} has the WWID {wwid} in lab.yml, but {site_lun.wwid} in site.yml",
            "remove the WWID from lab.yml",
        )
    return SharedDisk(name, lun.size, wwid, lun.paths or (site_lun.paths if site_lun else 2))


def _drbd_volume_sizes(node: ResolvedNode) -> dict[str, int]:
    """Return the size of each DRBD volume of a node; raise if a lab cannot provide them."""
    sizes = {}
    for name, volume in node.volumes.items():
        if volume.purpose is VolumePurpose.DRBD:
            if volume.size == "rest":
                raise B2ctError(
                    f"{node.name}: the volume {name} takes the rest of a disk; a lab needs a size",
                    "give it a size, such as 256MiB",
                )
            sizes[name] = int(volume.size)
    if len(set(map(node.group_of, sizes))) > 1:
        raise B2ctError(
            f"{node.name}: its volumes for DRBD lie on several disks; a lab has one for them",
            "use b2ct rehearse, which gives each server all its disks",
        )
    return sizes


def _network_segments(nodes: Iterable[ResolvedNode]) -> list[frozenset[str]]:
    """Group the site's networks into segments, each one virtual switch of the lab.

    Networks that share a NIC or bond on any node must be on the same segment.
    """
    groups: list[frozenset[str]] = []
    for node in nodes:
        networks_by_device: dict[str, set[str]] = {}
        for link in node.links:
            networks_by_device.setdefault(link.device, set()).add(link.network_name)
        for networks in networks_by_device.values():
            merged = frozenset(networks).union(*(group for group in groups if group & networks))
            groups = [group for group in groups if not group & networks] + [merged]
    return groups


def guest_macs(site: Site, node: ResolvedNode) -> dict[str, str]:
    """Return a guest's MAC addresses by NIC: those of site.yml, and generated ones."""
    nics = (nic for link in node.links for nic in node.nics_of(link.device))
    return {**{nic: _stable_mac(site.site.name, node.name, nic) for nic in nics}, **node.macs}


def _stable_mac(site: str, node: str, nic: str) -> str:
    """Return a QEMU MAC address derived from the names of the site, node and NIC."""
    digest = hashlib.sha256(f"{site}/{node}/{nic}".encode()).hexdigest()
    return f"52:54:00:{digest[:2]}:{digest[2:4]}:{digest[4:6]}"
