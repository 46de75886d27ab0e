"""The content of every view of a site: its networks, nodes and disks, as texts."""

from __future__ import annotations

from dataclasses import dataclass
from ipaddress import IPv4Interface, IPv6Interface

from b2ct.check.nodes.volumes import capacity, reserved_bytes
from b2ct.model import (
    Disk,
    DiskRule,
    DiskType,
    Drive,
    Link,
    Network,
    Purpose,
    ResolvedNode,
    Role,
    Site,
    VolumeGroup,
    format_size,
)
from b2ct.model.resolved import vlan_name
from b2ct.show.clusters import Table, cluster_tables

#: The order of the networks from left to right.

_ORDER = {Purpose.SERVICE: 0, Purpose.PRIVATE: 1, Purpose.PUBLIC: 2}
_HEADINGS = {
    Role.CONTROL: "Control",
    Role.HYPERVISOR: "Hypervisors",
    Role.CACHE: "Caches",
}


@dataclass(frozen=True)
class Bus:
    """A network, drawn as a line to which the nodes are connected."""

    name: str
    purpose: Purpose
    tag: str
    mtu: int
    subnets: tuple[str, ...]
    gateways: tuple[str, ...]
    vm_ranges: tuple[str, ...]
    service_addresses: tuple[tuple[str, str], ...]


@dataclass(frozen=True)
class Stop:
    """The connection of a node to a network: its device and its addresses there."""

    bus: str
    interface: str
    addresses: tuple[str, ...]


@dataclass(frozen=True)
class Slice:
    """A part of a disk, in bytes; ``size`` is 0 if it takes the rest of a disk of unknown size."""

    name: str
    purpose: str
    size: int
    text: str
    mount: str


@dataclass(frozen=True)
class FurtherDisk:
    """An entry of ``disks`` with its volumes."""

    disk: str
    slices: tuple[Slice, ...]


@dataclass(frozen=True)
class Row:
    """A node."""

    name: str
    roles: tuple[str, ...]
    release: str
    hardware: str
    known_by: str
    disk: str
    slices: tuple[Slice, ...]
    stops: tuple[Stop, ...]
    further_disks: tuple[FurtherDisk, ...] = ()

    @property
    def layouts(self) -> tuple[tuple[str, tuple[Slice, ...]], ...]:
        """Each disk with its parts, the system's first."""
        return ((self.disk, self.slices), *((one.disk, one.slices) for one in self.further_disks))

    def stop(self, bus: str) -> Stop | None:
        """Return the node's connection to a network, or None."""
        return next((stop for stop in self.stops if stop.bus == bus), None)


@dataclass(frozen=True)
class Section:
    """The nodes with the same main role, under a heading."""

    heading: str
    role: Role
    rows: tuple[Row, ...]


@dataclass(frozen=True)
class Picture:
    """A site, ready to be drawn. ``facts`` are pairs of a label and a text."""

    title: str
    domain: str
    facts: tuple[tuple[str, str], ...]
    buses: tuple[Bus, ...]
    sections: tuple[Section, ...]
    tables: tuple[Table, ...] = ()

    @property
    def rows(self) -> tuple[Row, ...]:
        """Every node."""
        return tuple(row for section in self.sections for row in section.rows)


def picture(site: Site) -> Picture:
    """Return the content of the views of a site."""
    buses = sorted(
        (_bus(name, network) for name, network in site.networks.items()),
        key=lambda bus: _ORDER[bus.purpose],
    )
    sections = []
    for role in Role:
        rows = tuple(
            _row(site, node) for node in site.resolved.values() if _first_role(node) is role
        )
        if rows:
            sections.append(Section(_HEADINGS[role], role, rows))
    general = site.site
    tables = cluster_tables(site)
    return Picture(
        general.name, general.domain, _facts(site), tuple(buses), tuple(sections), tables
    )


def _first_role(node: ResolvedNode) -> Role:
    return next(role for role in Role if role in node.roles)


def _facts(site: Site) -> tuple[tuple[str, str], ...]:
    general = site.site
    return (
        ("Domain", general.domain),
        ("Volume label", general.label),
        ("Release", ", ".join(release.title for release in site.releases)),
        ("OpenNebula", site.opennebula.version),
        ("Time zone", general.timezone),
        ("Keyboard", general.keyboard),
        ("Language", general.language),
        ("Admins", ", ".join(admin.name for admin in general.admins)),
        ("Name servers", ", ".join(str(server) for server in general.dns.servers)),
        ("Time servers", ", ".join(general.time_servers)),
    )


def _bus(name: str, network: Network) -> Bus:
    sides = [side for side in (network.ipv4, network.ipv6) if side is not None]
    return Bus(
        name=name,
        purpose=network.purpose,
        tag=_tag(network),
        mtu=network.mtu,
        subnets=tuple(str(side.subnet) for side in sides),
        gateways=tuple(str(side.gateway) for side in sides if side.gateway),
        vm_ranges=tuple(f"{span.first} – {span.last}" for side in sides for span in side.vm_ranges),
        service_addresses=tuple(
            (vip, str(address)) for vip, address in network.service_addresses.items()
        ),
    )


def _row(site: Site, node: ResolvedNode) -> Row:
    known = [f"serial {node.serial}"] if node.serial else []
    if node.macs:
        known.append(f"{len(node.macs)} MAC address{'es' if len(node.macs) > 1 else ''}")
    return Row(
        name=node.name,
        roles=tuple(role.value for role in node.roles),
        release=node.release.title,
        hardware=site.nodes[node.name].hardware or "",
        known_by=", ".join(known) or "its installer asks",
        disk=_disk(node.disk) if node.disk else "none",
        slices=_slices(node, node.groups[0]),
        further_disks=tuple(
            FurtherDisk(f"{group.key}: {_disk(group.disk)}", _slices(node, group))
            for group in node.groups[1:]
            if group.disk
        ),
        stops=tuple(_stop(node, link) for link in node.links),
    )


def _tag(network: Network) -> str:
    if network.nat or network.infiniband:
        return "NAT" if network.nat else "InfiniBand"
    return f"VLAN {network.vlan}" if network.vlan else "untagged"


def _stop(node: ResolvedNode, link: Link) -> Stop:
    addresses = []
    for address in (link.ipv4, link.ipv6):
        if isinstance(address, IPv4Interface | IPv6Interface):
            addresses.append(str(address.ip))
        elif address == "dhcp":
            addresses.append("DHCP")
        elif address == "auto":
            addresses.append("IPv6 auto")
    below = vlan_name(link.device, link.vlan) if link.vlan else link.device
    carrier = f"{link.bridge} on {below}" if link.bridge else below
    bond = node.bonds.get(link.device)
    if bond is not None and not link.bridge and not link.vlan:
        carrier = f"{link.device} ({'+'.join(bond.members)})"
    return Stop(link.network_name, carrier, tuple(addresses))


def _drive(size: int) -> str:
    """Return a drive's size in decimal units, as on its label, if that is a whole number."""
    for unit, name in ((10**12, "TB"), (10**9, "GB")):
        if size % unit == 0:
            return f"{size // unit} {name}"
    return format_size(size)


def _disk(disk: Disk) -> str:
    size = f", {_drive(disk.size)}" if disk.size else ""
    if disk.raid is None:
        return _selector(disk) + size
    drives = " + ".join(map(_selector, disk.members))
    if disk.rule:
        drives = f"{disk.count} {_kind(disk.rule)}s{_sizes(disk.rule)}"
    return f"RAID {disk.raid} of {drives}{size and f'{size} each'}"


def _selector(drive: Drive) -> str:
    if drive.serial:
        return f"drive {drive.serial}"
    if drive.rule:
        return _rule(drive.rule)
    return drive.by_id or drive.by_path or f"/dev/{drive.device}"


def _rule(rule: DiskRule) -> str:
    sizes = _sizes(rule)
    return f"the {_kind(rule)}{sizes}" if sizes else f"the only {_kind(rule)}"


def _kind(rule: DiskRule) -> str:
    return {
        DiskType.ANY: "disk",
        DiskType.NVME: "NVMe disk",
        DiskType.SSD: "SSD",
        DiskType.HDD: "hard disk",
    }[rule.type]


def _sizes(rule: DiskRule) -> str:
    low = rule.min_size
    high = rule.max_size
    if low and high:
        return f" of {_drive(low)} to {_drive(high)}"
    if low or high:
        return f" of {_drive(low or high or 0)} or {'more' if low else 'less'}"
    return ""


def _slices(node: ResolvedNode, group: VolumeGroup) -> tuple[Slice, ...]:
    each = (group.disk.size if group.disk else None) or 0
    room = capacity(group, each, node.release) if each else 0
    fixed = sum(volume.size for volume in group.volumes.values() if volume.size != "rest")
    own = reserved_bytes(node.release)
    slices = [] if group.key else [Slice("boot", "boot", own, format_size(own), "/boot, EFI")]
    free = room
    for name, volume in group.volumes.items():
        size = max(room - fixed, 0) if volume.size == "rest" else volume.size
        text = format_size(size) if size else "the rest"
        slices.append(Slice(name, volume.purpose.value, size, text, volume.mount or ""))
        free -= size
    if free > 0:
        slices.append(Slice("free", "free", free, format_size(free), ""))
    return tuple(slices)
