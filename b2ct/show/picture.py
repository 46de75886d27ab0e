"""Collect the display text for all views of a site: its networks, nodes and disks."""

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
from b2ct.text.console import human_size

#: The order of the networks from left to right.

_NETWORK_ORDER = {Purpose.SERVICE: 0, Purpose.PRIVATE: 1, Purpose.PUBLIC: 2}
_HEADINGS = {
    Role.CONTROL: "Control",
    Role.HYPERVISOR: "Hypervisors",
    Role.CACHE: "Caches",
}


@dataclass(frozen=True)
class NetworkBus:
    """A network, drawn as a line to which the nodes are connected.

    ``tag`` is a label such as "VLAN 10" or "NAT". ``service_addresses`` are the name and address of
    each VIP.
    """

    name: str
    purpose: Purpose
    tag: str
    mtu: int
    subnets: tuple[str, ...]
    gateways: tuple[str, ...]
    vm_ranges: tuple[str, ...]
    service_addresses: tuple[tuple[str, str], ...]


@dataclass(frozen=True)
class NetworkAttachment:
    """A node's connection to the network ``bus``: its interface and its addresses there."""

    bus: str
    interface: str
    addresses: tuple[str, ...]


@dataclass(frozen=True)
class DiskSlice:
    """A part of a disk: a volume, the boot area or free space.

    ``size`` is in bytes, or 0 if it takes the rest of a disk of unknown size. ``text`` is the size
    for display.
    """

    name: str
    purpose: str
    size: int
    text: str
    mount: str


@dataclass(frozen=True)
class ExtraDisk:
    """An additional disk (an entry of ``disks`` in site.yml), with its volumes."""

    disk: str
    slices: tuple[DiskSlice, ...]


@dataclass(frozen=True)
class NodeRow:
    """The display text for one node.

    ``known_by`` says how the installer recognises it. ``disk`` and ``slices`` describe its system
    disk. ``stops`` are its network attachments.
    """

    name: str
    roles: tuple[str, ...]
    release: str
    hardware: str
    known_by: str
    disk: str
    slices: tuple[DiskSlice, ...]
    stops: tuple[NetworkAttachment, ...]
    further_disks: tuple[ExtraDisk, ...] = ()

    @property
    def layouts(self) -> tuple[tuple[str, tuple[DiskSlice, ...]], ...]:
        """The description and the slices of each disk, starting with the system disk."""
        return (
            (self.disk, self.slices),
            *((extra_disk.disk, extra_disk.slices) for extra_disk in self.further_disks),
        )

    def stop(self, bus: str) -> NetworkAttachment | None:
        """Return the node's attachment to the named network, or None."""
        return next((attachment for attachment in self.stops if attachment.bus == bus), None)


@dataclass(frozen=True)
class RoleSection:
    """The nodes with the same main role, under a heading."""

    heading: str
    role: Role
    rows: tuple[NodeRow, ...]


@dataclass(frozen=True)
class Picture:
    """A site, ready to be drawn. ``facts`` are pairs of a label and a text."""

    title: str
    domain: str
    facts: tuple[tuple[str, str], ...]
    buses: tuple[NetworkBus, ...]
    sections: tuple[RoleSection, ...]
    tables: tuple[Table, ...] = ()

    @property
    def rows(self) -> tuple[NodeRow, ...]:
        """The rows of all nodes, in the order of the sections."""
        return tuple(row for section in self.sections for row in section.rows)


def picture(site: Site) -> Picture:
    """Collect the networks, nodes and tables that the text, SVG and HTML views show."""
    buses = sorted(
        (_network_bus(name, network) for name, network in site.networks.items()),
        key=lambda bus: _NETWORK_ORDER[bus.purpose],
    )
    sections = []
    for role in Role:
        rows = tuple(
            _node_row(site, node) for node in site.resolved.values() if _main_role(node) is role
        )
        if rows:
            sections.append(RoleSection(_HEADINGS[role], role, rows))
    site_info = site.site
    tables = cluster_tables(site)
    return Picture(
        site_info.name, site_info.domain, _site_facts(site), tuple(buses), tuple(sections), tables
    )


def _main_role(node: ResolvedNode) -> Role:
    """Return the role under which a node is listed: its first in the order of ``Role``."""
    return next(role for role in Role if role in node.roles)


def _site_facts(site: Site) -> tuple[tuple[str, str], ...]:
    """Return the site's general settings as pairs of label and text."""
    site_info = site.site
    return (
        ("Domain", site_info.domain),
        ("Volume label", site_info.label),
        ("Release", ", ".join(release.title for release in site.releases)),
        ("OpenNebula", site.opennebula.version),
        ("Time zone", site_info.timezone),
        ("Keyboard", site_info.keyboard),
        ("Language", site_info.language),
        ("Admins", ", ".join(admin.name for admin in site_info.admins)),
        ("Name servers", ", ".join(str(server) for server in site_info.dns.servers)),
        ("Time servers", ", ".join(site_info.time_servers)),
    )


def _network_bus(name: str, network: Network) -> NetworkBus:
    """Return a network's display text: its VLAN, MTU, subnets, gateways, VM ranges and VIPs."""
    ip_configs = [ip_config for ip_config in (network.ipv4, network.ipv6) if ip_config is not None]
    return NetworkBus(
        name=name,
        purpose=network.purpose,
        tag=_network_tag(network),
        mtu=network.mtu,
        subnets=tuple(str(ip_config.subnet) for ip_config in ip_configs),
        gateways=tuple(str(ip_config.gateway) for ip_config in ip_configs if ip_config.gateway),
        vm_ranges=tuple(
            f"{vm_range.first} – {vm_range.last}"
            for ip_config in ip_configs
            for vm_range in ip_config.vm_ranges
        ),
        service_addresses=tuple(
            (vip, str(address)) for vip, address in network.service_addresses.items()
        ),
    )


def _node_row(site: Site, node: ResolvedNode) -> NodeRow:
    """Return a node's display text: its roles, identification, disks and networks."""
    identifiers = [f"serial {node.serial}"] if node.serial else []
    if node.macs:
        identifiers.append(f"{len(node.macs)} MAC address{'es' if len(node.macs) > 1 else ''}")
    return NodeRow(
        name=node.name,
        roles=tuple(role.value for role in node.roles),
        release=node.release.title,
        hardware=site.nodes[node.name].hardware or "",
        known_by=", ".join(identifiers) or "its installer asks",
        disk=_describe_disk_and_consent(node.disk) if node.disk else "none",
        slices=_disk_slices(node, node.groups[0]),
        further_disks=tuple(
            ExtraDisk(
                f"{group.key}: {_describe_disk_and_consent(group.disk)}", _disk_slices(node, group)
            )
            for group in node.groups[1:]
            if group.disk
        ),
        stops=tuple(_attachment(node, link) for link in node.links),
    )


def _network_tag(network: Network) -> str:
    """Return a network's label: NAT, InfiniBand, its VLAN, or untagged."""
    if network.nat or network.infiniband:
        return "NAT" if network.nat else "InfiniBand"
    return f"VLAN {network.vlan}" if network.vlan else "untagged"


def _attachment(node: ResolvedNode, link: Link) -> NetworkAttachment:
    """Describe a node's link to a network: its interface and its addresses."""
    addresses = []
    for address in (link.ipv4, link.ipv6):
        if isinstance(address, IPv4Interface | IPv6Interface):
            addresses.append(str(address.ip))
        elif address == "dhcp":
            addresses.append("DHCP")
        elif address == "auto":
            addresses.append("IPv6 auto")
    lower_device = vlan_name(link.device, link.vlan) if link.vlan else link.device
    interface = f"{link.bridge} on {lower_device}" if link.bridge else lower_device
    bond = node.bonds.get(link.device)
    if bond is not None and not link.bridge and not link.vlan:
        interface = f"{link.device} ({'+'.join(bond.members)})"
    return NetworkAttachment(link.network_name, interface, tuple(addresses))


def _describe_disk_and_consent(disk: Disk) -> str:
    """Describe a disk, and what the installer may erase on it."""
    return f"{_describe_disk(disk)}; erase: {disk.erase}"


def _describe_disk(disk: Disk) -> str:
    """Describe a disk or RAID for display: how it is selected, and its size."""
    size = f", {human_size(disk.size)}" if disk.size else ""
    if disk.raid is None:
        return _describe_drive(disk) + size
    drives = " + ".join(map(_describe_drive, disk.members))
    if disk.rule:
        drives = f"{disk.count} {_disk_type_name(disk.rule)}s{_describe_size_range(disk.rule)}"
    return f"RAID {disk.raid} of {drives}{size and f'{size} each'}"


def _describe_drive(drive: Drive) -> str:
    if drive.serial:
        return f"drive {drive.serial}"
    if drive.rule:
        return _describe_rule(drive.rule)
    return drive.by_id or drive.by_path or f"/dev/{drive.device}"


def _describe_rule(rule: DiskRule) -> str:
    """Describe a disk rule, as in "the SSD of 1 TB or more" or "the only NVMe disk"."""
    sizes = _describe_size_range(rule)
    return f"the {_disk_type_name(rule)}{sizes}" if sizes else f"the only {_disk_type_name(rule)}"


def _disk_type_name(rule: DiskRule) -> str:
    return {
        DiskType.ANY: "disk",
        DiskType.NVME: "NVMe disk",
        DiskType.SSD: "SSD",
        DiskType.HDD: "hard disk",
    }[rule.type]


def _describe_size_range(rule: DiskRule) -> str:
    """Describe a disk rule's size limits, as in " of 1 TB or more"; empty if it has none."""
    min_size = rule.min_size
    max_size = rule.max_size
    if min_size and max_size:
        return f" of {human_size(min_size)} to {human_size(max_size)}"
    if min_size:
        return f" of {human_size(min_size)} or more"
    if max_size:
        return f" of {human_size(max_size)} or less"
    return ""


def _disk_slices(node: ResolvedNode, group: VolumeGroup) -> tuple[DiskSlice, ...]:
    """Return the parts of a volume group's disk: boot area, volumes, and free space.

    Only the system disk (no ``group.key``) has a boot area. If site.yml gives no disk size, a
    volume that takes the rest has size 0.
    """
    drive_size = (group.disk.size if group.disk else None) or 0
    group_capacity = capacity(group, drive_size, node.release) if drive_size else 0
    fixed_size = sum(volume.size for volume in group.volumes.values() if volume.size != "rest")
    boot_size = reserved_bytes(node.release)
    slices = (
        []
        if group.key
        else [DiskSlice("boot", "boot", boot_size, format_size(boot_size), "/boot, EFI")]
    )
    free_space = group_capacity
    for name, volume in group.volumes.items():
        size = max(group_capacity - fixed_size, 0) if volume.size == "rest" else volume.size
        text = format_size(size) if size else "the rest"
        slices.append(DiskSlice(name, volume.purpose.value, size, text, volume.mount or ""))
        free_space -= size
    if free_space > 0:
        slices.append(DiskSlice("free", "free", free_space, format_size(free_space), ""))
    return tuple(slices)
