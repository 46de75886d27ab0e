"""Resolved nodes: node entries merged with their hardware profile, release and networks."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from enum import StrEnum
from ipaddress import IPv4Address, IPv4Interface, IPv6Address, IPv6Interface
from typing import Literal

from b2ct.model.clusters.cluster import SBD_AGENT
from b2ct.model.networks.network import Network, Purpose, Route
from b2ct.model.nodes.bmc import ResolvedBmc, merged_bmc, resolved_bmc
from b2ct.model.nodes.fencing import resolved_fence_devices
from b2ct.model.nodes.kernel import ResolvedKernel
from b2ct.model.nodes.node import Addresses, Attachment, Bond, Hardware, Node
from b2ct.model.nodes.releases import Family, Release
from b2ct.model.nodes.storage import (
    SELECTORS,
    Disk,
    Volume,
    VolumeGroup,
    volume_group_name,
    volume_groups,
)
from b2ct.model.opennebula.cloud import VLAN
from b2ct.model.sections import Sections
from b2ct.model.types import Role
from b2ct.shared.node.network_drivers import BRIDGING
from b2ct.shared.rules.fencing import ResolvedFenceDevice

#: The longest interface name that the kernel accepts: IFNAMSIZ without the final NUL.
MAX_INTERFACE_NAME = 15
_DEFAULT_ROUTE_ORDER = (Purpose.PUBLIC, Purpose.SERVICE, Purpose.PRIVATE)


class Kind(StrEnum):
    """Which kickstart a node gets: services, or a hypervisor only."""

    CONTROL = "control"
    HYPERVISOR = "hypervisor"


def vlan_name(device: str, tag: int) -> str:
    """Return the name of a VLAN's device; ``vlan103`` where ``eno1.103`` would be too long."""
    name = f"{device}.{tag}"
    return name if len(name) <= MAX_INTERFACE_NAME else f"vlan{tag}"


@dataclass(frozen=True)
class Link:
    """A node's connection to one network, with all defaults filled in.

    ``device`` is the NIC or bond. ``vlan`` is the tag that this node puts on frames, or None for
    untagged. ``interface`` carries the addresses: the bridge, the VLAN device or the device itself.
    ``routes`` are the node's static routes on this link, including those to the other service
    networks.
    """

    network_name: str
    network: Network
    device: str
    vlan: int | None
    bridge: str | None
    interface: str
    ipv4: IPv4Interface | Literal["dhcp"] | None
    ipv6: IPv6Interface | Literal["auto"] | None
    routes: tuple[Route, ...] = ()

    @property
    def is_service(self) -> bool:
        """Whether installation and ssh run over this link."""
        return self.network.purpose is Purpose.SERVICE

    @property
    def ip_versions(self) -> frozenset[int]:
        """The IP versions that the node uses on this link: 4, 6, both or none."""
        return frozenset(
            version for version, ip in ((4, self.ipv4), (6, self.ipv6)) if ip is not None
        )

    @property
    def fixed(self) -> tuple[str, ...]:
        """The node's static addresses on this link, IPv4 first."""
        static = [ip for ip in (self.ipv4, self.ipv6) if ip and not isinstance(ip, str)]
        return tuple(str(interface.ip) for interface in static)

    @property
    def has_route(self) -> bool:
        """Whether this link can carry the node's IPv4 default route."""
        if self.ipv4 == "dhcp":
            return True
        ipv4_settings = self.network.ipv4
        return (
            self.ipv4 is not None
            and ipv4_settings is not None
            and ipv4_settings.gateway is not None
        )


@dataclass(frozen=True)
class ResolvedNode:
    """A node with its hardware profile, release and networks filled in.

    ``mirror`` is the base URL of the release's packages. ``nics`` are all NIC names, and ``macs``
    the MAC addresses that are known. ``trunks`` are the NICs and bonds that only virtual networks
    use, as their PHYDEV, each with its MTU. ``board`` is the BMC.
    """

    name: str
    fqdn: str
    kind: Kind
    roles: tuple[Role, ...]
    release: Release
    mirror: str
    serial: str | None
    nics: tuple[str, ...]
    macs: Mapping[str, str]
    bonds: Mapping[str, Bond]
    links: tuple[Link, ...]
    disk: Disk | None
    volumes: Mapping[str, Volume]
    fence: tuple[ResolvedFenceDevice, ...] = ()
    trunks: Mapping[str, int] = field(default_factory=dict)
    kernel: ResolvedKernel = field(default_factory=ResolvedKernel)
    disks: Mapping[str, Disk] = field(default_factory=dict)
    board: ResolvedBmc | None = None

    def nics_of(self, device: str) -> tuple[str, ...]:
        """Return the NICs of a device: the members of a bond, or the NIC itself."""
        return self.bonds[device].members if device in self.bonds else (device,)

    @property
    def groups(self) -> tuple[VolumeGroup, ...]:
        """The LVM volume groups, that of the system disk first."""
        return volume_groups(self.disk, self.disks, self.volumes)

    @property
    def several_disks(self) -> bool:
        """Whether the node is installed on more than one disk."""
        return bool(self.disks) or (self.disk is not None and self.disk.raid is not None)

    def group_of(self, volume: str) -> str:
        """Return the name of the volume group that holds a volume."""
        return volume_group_name(self.volumes[volume].disk)

    @property
    def kept(self) -> tuple[str, ...]:
        """The names of the volumes that keep their data when the node is reinstalled."""
        return tuple(name for name, volume in self.volumes.items() if volume.keep)

    @property
    def kept_by_image(self) -> tuple[str, ...]:
        """The kept volumes that only an install from a system image can preserve.

        On Enterprise Linux these are the volumes on the system disk; Anaconda preserves the other
        disks.
        """
        return self.groups[0].kept if self.release.family is Family.EL else self.kept

    @property
    def used_nics(self) -> tuple[str, ...]:
        """The Ethernet NICs that the node's networks use; installers do not see InfiniBand."""
        ethernet = (link.device for link in self.links if link.network.infiniband is None)
        devices = (*ethernet, *self.trunks)
        names = (name for device in devices for name in self.nics_of(device))
        return tuple(dict.fromkeys(names))

    @property
    def service_link(self) -> Link | None:
        """The link to the service network."""
        return next((link for link in self.links if link.is_service), None)

    @property
    def service_address(self) -> str:
        """The static address on the service network; empty without one."""
        link = self.service_link
        return link.fixed[0] if link is not None and link.fixed else ""

    @property
    def address(self) -> str:
        """The address by which others reach the node: its static one, or with DHCP its FQDN."""
        return self.service_address or self.fqdn

    @property
    def fence_from_outside(self) -> tuple[ResolvedFenceDevice, ...]:
        """The fence devices that nodes outside the cluster can use: all except SBD."""
        return tuple(device for device in self.fence if device.agent != SBD_AGENT)

    @property
    def default_link(self) -> Link | None:
        """The link with the IPv4 default route: public first, then service, then private."""
        routed = [link for link in self.links if link.has_route]
        return min(routed, key=_default_route_rank, default=None)

    @property
    def default_link6(self) -> Link | None:
        """The link with the IPv6 default route: public first, then service, then private."""
        # Any IPv6 link qualifies: without a gateway in site.yml, router advertisements are
        # accepted.
        routed = [link for link in self.links if link.ipv6]
        return min(routed, key=_default_route_rank, default=None)

    @property
    def install_links(self) -> tuple[Link, ...]:
        """The links that the installer brings up, the one with the default route last.

        That is the service link, and another one if the service link has no route. Debian's
        installer brings up one link only. Empty if the node has no address on the service network.
        """
        service_link = self.service_link
        if service_link is None or not service_link.ip_versions:
            return ()
        default_link = self.default_link or (None if service_link.ipv6 else self.default_link6)
        if default_link is None or default_link is service_link or service_link.has_route:
            return (service_link,)
        if self.release.family is Family.DEBIAN:
            return (service_link,) if service_link.ipv4 is None else (default_link,)
        return (service_link, default_link)

    def link_on(self, network: str) -> Link | None:
        """Return the link to a network, or None; a node has at most one."""
        return next((link for link in self.links if link.network_name == network), None)


def _default_route_rank(link: Link) -> int:
    """Return a link's rank for the default route, by its network's purpose; lowest wins."""
    return _DEFAULT_ROUTE_ORDER.index(link.network.purpose)


def as_addresses(value: Addresses | IPv4Address | IPv6Address | Literal["dhcp"]) -> Addresses:
    """Expand a bare address or ``dhcp`` to an :class:`Addresses` object."""
    if isinstance(value, Addresses):
        return value
    if isinstance(value, IPv6Address):
        return Addresses(ipv4=None, ipv6=value)
    return Addresses(ipv4=value, ipv6=None)


def merged_hardware(site: Sections, node: Node) -> Hardware:
    """Return a node's hardware profile, overridden by the node's own settings."""
    profile = (site.hardware.get(node.hardware) if node.hardware else None) or Hardware()
    volumes = {**profile.volumes, **node.volumes}
    disks: dict[str, Disk | None] = dict(profile.disks)
    for key, node_disk in node.disks.items():
        # None removes the profile's disk.
        disks[key] = None if node_disk is None else _merged_disk(profile.disks.get(key), node_disk)
    return Hardware.model_construct(
        nics=tuple(dict.fromkeys((*profile.nics, *node.nics, *node.macs))),
        bonds={**profile.bonds, **node.bonds},
        attach=_merged_attachments(site, profile, node),
        disk=_merged_disk(profile.disk, node.disk),
        disks={key: disk for key, disk in disks.items() if disk is not None},
        volumes={name: volume for name, volume in volumes.items() if volume is not None},
        fence=node.fence or profile.fence,
        board=merged_bmc(profile.board, node.board),
    )


def _merged_attachments(site: Sections, profile: Hardware, node: Node) -> dict[str, Attachment]:
    """Merge the network attachments of a hardware profile and a node.

    If the node attaches a service network itself, that replaces the profile's service network.
    """
    service_networks = set(site.service_networks)
    replaced = service_networks - set(node.attach) if service_networks & set(node.attach) else set()
    inherited = {
        name: attachment for name, attachment in profile.attach.items() if name not in replaced
    }
    return inherited | node.attach


def _merged_disk(profile_disk: Disk | None, node_disk: Disk | None) -> Disk | None:
    """Merge a node's disk with its hardware profile's.

    The node inherits the size, RAID level and consents that it does not set. A selector of the
    node, such as ``by_path``, replaces the profile's selector; without one, the profile's is
    inherited. ``count`` only goes with a ``rule``, so it is not inherited if the node uses another
    selector or disables RAID.
    """
    if profile_disk is None or node_disk is None:
        return node_disk or profile_disk
    selectors = {*SELECTORS, "members"}
    inherited = {"size", "erase", "consent_to_unstable_name", "raid"}
    if not node_disk.model_fields_set & selectors:
        inherited |= selectors
    disables_raid = "raid" in node_disk.model_fields_set and node_disk.raid is None
    if not disables_raid and not node_disk.model_fields_set & (selectors - {"rule"}):
        inherited.add("count")
    inherited -= node_disk.model_fields_set
    return node_disk.model_copy(update={key: getattr(profile_disk, key) for key in inherited})


def resolve_node(site: Sections, name: str, node: Node) -> ResolvedNode:
    """Return a node with profile, release and networks filled in.

    References to unknown names are skipped; the rules of `b2ct check` report them.
    """
    release = site.release_of(node)
    hardware = merged_hardware(site, node)
    links = [
        _resolve_link(site.networks[network_name], network_name, attachment, node)
        for network_name, attachment in hardware.attach.items()
        if network_name in site.networks
    ]
    return ResolvedNode(
        name=name,
        fqdn=f"{name}.{site.site.domain}",
        kind=Kind.HYPERVISOR if set(node.roles) == {Role.HYPERVISOR} else Kind.CONTROL,
        roles=node.roles,
        release=release,
        mirror=site.install.address(release),
        serial=node.serial,
        nics=hardware.nics,
        macs=node.macs,
        bonds=hardware.bonds,
        links=tuple(replace(link, routes=_link_routes(site, link, links)) for link in links),
        disk=hardware.disk,
        disks=hardware.disks,
        volumes=hardware.volumes,
        fence=resolved_fence_devices(name, hardware.fence),
        kernel=ResolvedKernel.of(
            site.hardware.get(node.hardware or ""), node, hypervisor=Role.HYPERVISOR in node.roles
        ),
        board=resolved_bmc(name, hardware.board, resolved_fence_devices(name, hardware.fence)),
        trunks=_trunk_mtus(site, hardware) if Role.HYPERVISOR in node.roles else {},
    )


def _link_routes(site: Sections, link: Link, links: Sequence[Link]) -> tuple[Route, ...]:
    """Return a link's static routes, without those that are useless to the node.

    These are routes of an IP version that the link lacks, via the node itself, or to a subnet that
    one of its ``links`` reaches directly.
    """
    direct_subnets = []
    for other_link in links:
        for version, settings in other_link.network.ip_settings.items():
            if version in other_link.ip_versions:
                direct_subnets.append(settings.subnet)
    return tuple(
        route
        for route in network_routes(site, link.network_name)
        if route.to.version in link.ip_versions
        and str(route.via) not in link.fixed
        and not any(map(route.is_inside, direct_subnets))
    )


def network_routes(site: Sections, name: str) -> Iterator[Route]:
    """Yield a network's static routes, including those between service networks.

    A service network gets a route via its gateway to each other service network that its own routes
    do not cover. Without these, a node whose default route is on a public network would send its
    replies there.
    """
    service_networks = site.service_networks
    peers = [
        site.networks[other]
        for other in service_networks
        if other != name and name in service_networks
    ]
    for version, settings in site.networks[name].ip_settings.items():
        yield from settings.routes
        peer_subnets = (
            peer.ip_settings[version].subnet for peer in peers if version in peer.ip_settings
        )
        for subnet in peer_subnets:
            if settings.gateway and not any(route.leads_to(subnet) for route in settings.routes):
                yield Route(to=subnet, via=settings.gateway)


def _trunk_mtus(site: Sections, hardware: Hardware) -> dict[str, int]:
    """Return the MTU of each NIC or bond that only virtual networks use, as their PHYDEV.

    A device gets the largest MTU of its virtual networks, and at least 1500.
    """
    used_devices = {attachment.device for attachment in hardware.attach.values()}
    used_devices |= {nic for bond in hardware.bonds.values() for nic in bond.members}
    unused_devices = {*hardware.nics, *hardware.bonds} - used_devices
    mtu_by_device: dict[str, int] = {}
    for name, virtual_network in site.opennebula.virtual_networks.items():
        device = virtual_network.text("PHYDEV") or ""
        if device in unused_devices and virtual_network.vn_mad in (*BRIDGING, VLAN):
            network = site.networks.get(virtual_network.network or name)
            mtu = virtual_network.number("MTU") or (network.mtu if network else 0)
            mtu_by_device[device] = max(mtu, mtu_by_device.get(device, 1500))
    return mtu_by_device


def _resolve_link(network: Network, name: str, attachment: Attachment, node: Node) -> Link:
    """Build a node's link to a network from its attachment and its addresses.

    A static address gets the prefix length of the network's subnet. If the network has no subnet of
    that IP version, it gets a host prefix.
    """
    vlan = network.vlan if attachment.tagged is not False else None
    device = attachment.device
    value = node.addresses.get(name)
    addresses = as_addresses(value) if value is not None else None
    ipv4 = addresses.ipv4 if addresses else None
    ipv6 = addresses.ipv6 if addresses else None
    if isinstance(ipv4, IPv4Address):
        prefix = network.ipv4.subnet.prefixlen if network.ipv4 else ipv4.max_prefixlen
        ipv4 = IPv4Interface((ipv4, prefix))
    if isinstance(ipv6, IPv6Address):
        prefix = network.ipv6.subnet.prefixlen if network.ipv6 else ipv6.max_prefixlen
        ipv6 = IPv6Interface((ipv6, prefix))
    return Link(
        network_name=name,
        network=network,
        device=device,
        vlan=vlan,
        bridge=attachment.bridge,
        interface=attachment.bridge or (vlan_name(device, vlan) if vlan else device),
        ipv4=ipv4,
        ipv6=ipv6,
    )
