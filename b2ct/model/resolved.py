"""Nodes with everything from other sections filled in, for templates and checks."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from enum import StrEnum
from ipaddress import IPv4Address, IPv4Interface, IPv6Address, IPv6Interface
from typing import Literal

from b2ct.model.clusters.cluster import SBD_AGENT
from b2ct.model.networks.network import Network, Purpose, Route
from b2ct.model.nodes.bmc import ResolvedBoard, merged_board, resolved_board
from b2ct.model.nodes.fencing import ResolvedDevice, resolved_devices
from b2ct.model.nodes.kernel import Kernel
from b2ct.model.nodes.node import Addresses, Attachment, Bond, Hardware, Node
from b2ct.model.nodes.releases import Family, Release
from b2ct.model.nodes.storage import (
    SELECTORS,
    Disk,
    Volume,
    VolumeGroup,
    group_name,
    volume_groups,
)
from b2ct.model.opennebula.cloud import VLAN
from b2ct.model.sections import Sections
from b2ct.model.types import Role
from b2ct.node.network_drivers import BRIDGING

#: IFNAMSIZ less the final NUL: the longest name that the kernel takes.
LONGEST_NAME = 15
_DEFAULT_ROUTE_ORDER = (Purpose.PUBLIC, Purpose.SERVICE, Purpose.PRIVATE)


class Kind(StrEnum):
    """Which kickstart a node gets: services, or a hypervisor only."""

    CONTROL = "control"
    HYPERVISOR = "hypervisor"


def vlan_name(device: str, tag: int) -> str:
    """Return the name of a VLAN's device; ``vlan103`` where ``eno1.103`` would be too long."""
    name = f"{device}.{tag}"
    return name if len(name) <= LONGEST_NAME else f"vlan{tag}"


@dataclass(frozen=True)
class Link:
    """A node's connection to one network, with everything filled in.

    ``device`` is the card or bond; ``vlan`` is the tag that this node puts on frames, None
    for untagged; ``interface`` is where the addresses live (bridge, VLAN device or device).
    ``routes`` are the node's static routes here, those to the other service networks among them.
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
        """The IP versions that the node speaks here: 4, 6, both or none."""
        return frozenset(
            version for version, ip in ((4, self.ipv4), (6, self.ipv6)) if ip is not None
        )

    @property
    def fixed(self) -> tuple[str, ...]:
        """The addresses that the site file gives the node here, IPv4 first."""
        static = [ip for ip in (self.ipv4, self.ipv6) if ip and not isinstance(ip, str)]
        return tuple(str(interface.ip) for interface in static)

    @property
    def has_route(self) -> bool:
        """Whether the node can have its default route over IPv4 here."""
        if self.ipv4 == "dhcp":
            return True
        net = self.network.ipv4
        return self.ipv4 is not None and net is not None and net.gateway is not None


@dataclass(frozen=True)
class ResolvedNode:
    """One machine with everything filled in.

    ``mirror`` is the base address of the release's packages. ``nics`` are all card names,
    ``macs`` the MAC address of those that are known. ``trunks`` are the cards and bonds that only
    virtual networks use, as their PHYDEV, each with its MTU.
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
    fence: tuple[ResolvedDevice, ...] = ()
    trunks: Mapping[str, int] = field(default_factory=dict)
    kernel: Kernel = field(default_factory=Kernel)
    disks: Mapping[str, Disk] = field(default_factory=dict)
    board: ResolvedBoard | None = None

    def cards_of(self, device: str) -> tuple[str, ...]:
        """Return the network cards of a device: the members of a bond, or the card itself."""
        return self.bonds[device].members if device in self.bonds else (device,)

    @property
    def groups(self) -> tuple[VolumeGroup, ...]:
        """The volume groups, the system's first."""
        return volume_groups(self.disk, self.disks, self.volumes)

    @property
    def several_disks(self) -> bool:
        """Whether the node is installed on more than one disk."""
        return bool(self.disks) or (self.disk is not None and self.disk.raid is not None)

    def group_of(self, volume: str) -> str:
        """Return the name of the volume group that holds a volume."""
        return group_name(self.volumes[volume].disk)

    @property
    def kept(self) -> tuple[str, ...]:
        """The names of the volumes that keep their data when the node is installed again."""
        return tuple(name for name, volume in self.volumes.items() if volume.keep)

    @property
    def kept_by_image(self) -> tuple[str, ...]:
        """Those of them that only a key with a system image keeps; Anaconda keeps further disks."""
        return self.groups[0].kept if self.release.family is Family.EL else self.kept

    @property
    def used_cards(self) -> tuple[str, ...]:
        """The Ethernet cards that its networks use; installers do not see those of InfiniBand."""
        ethernet = (link.device for link in self.links if link.network.infiniband is None)
        devices = (*ethernet, *self.trunks)
        names = (name for device in devices for name in self.cards_of(device))
        return tuple(dict.fromkeys(names))

    @property
    def service_link(self) -> Link | None:
        """The link to the service network."""
        return next((link for link in self.links if link.is_service), None)

    @property
    def service_address(self) -> str:
        """The fixed address on the service network; empty without one."""
        link = self.service_link
        return link.fixed[0] if link is not None and link.fixed else ""

    @property
    def address(self) -> str:
        """How other machines reach it: its fixed address, or its full name where DHCP gives one."""
        return self.service_address or self.fqdn

    @property
    def fence_from_outside(self) -> tuple[ResolvedDevice, ...]:
        """The fence devices that nodes outside of the cluster can use: all but SBD's disks."""
        return tuple(device for device in self.fence if device.agent != SBD_AGENT)

    @property
    def default_link(self) -> Link | None:
        """The link with the IPv4 default route: public first, then service, then private."""
        routed = [link for link in self.links if link.has_route]
        return min(routed, key=_by_purpose, default=None)

    @property
    def default_link6(self) -> Link | None:
        """The link with the IPv6 default route, chosen in the same order."""
        # Where the site file names no router, router advertisements are believed.
        routed = [link for link in self.links if link.ipv6]
        return min(routed, key=_by_purpose, default=None)

    @property
    def install_links(self) -> tuple[Link, ...]:
        """The links that the installer brings up, the one with the default route last.

        That is the service link, and another one if the service link has no route. Debian's
        installer brings up one link only. Empty if the node has no address on the service network.
        """
        service = self.service_link
        if service is None or not service.ip_versions:
            return ()
        default = self.default_link or (None if service.ipv6 else self.default_link6)
        if default is None or default is service or service.has_route:
            return (service,)
        if self.release.family is Family.DEBIAN:
            return (service,) if service.ipv4 is None else (default,)
        return (service, default)

    def link_on(self, network: str) -> Link | None:
        """Return the link to a network, or None; a node has at most one."""
        return next((link for link in self.links if link.network_name == network), None)


def _by_purpose(link: Link) -> int:
    return _DEFAULT_ROUTE_ORDER.index(link.network.purpose)


def as_addresses(value: Addresses | IPv4Address | IPv6Address | Literal["dhcp"]) -> Addresses:
    """Spell out the short form of a node's addresses."""
    if isinstance(value, Addresses):
        return value
    if isinstance(value, IPv6Address):
        return Addresses(ipv4=None, ipv6=value)
    return Addresses(ipv4=value, ipv6=None)


def merged_hardware(site: Sections, node: Node) -> Hardware:
    """Return a node's hardware: its description, with what the node itself sets on top."""
    base = (site.hardware.get(node.hardware) if node.hardware else None) or Hardware()
    volumes = {**base.volumes, **node.volumes}
    disks: dict[str, Disk | None] = dict(base.disks)
    for key, node_disk in node.disks.items():
        # None removes the profile's disk.
        disks[key] = None if node_disk is None else _merged_disk(base.disks.get(key), node_disk)
    return Hardware.model_construct(
        nics=tuple(dict.fromkeys((*base.nics, *node.nics, *node.macs))),
        bonds={**base.bonds, **node.bonds},
        attach=_merged_attachments(site, base, node),
        disk=_merged_disk(base.disk, node.disk),
        disks={key: disk for key, disk in disks.items() if disk is not None},
        volumes={name: volume for name, volume in volumes.items() if volume is not None},
        fence=node.fence or base.fence,
        board=merged_board(base.board, node.board),
    )


def _merged_attachments(site: Sections, base: Hardware, node: Node) -> dict[str, Attachment]:
    """A service network that a node attaches itself replaces that of its hardware."""
    service = set(site.service_networks)
    replaced = service - set(node.attach) if service & set(node.attach) else set()
    inherited = {
        name: attachment for name, attachment in base.attach.items() if name not in replaced
    }
    return inherited | node.attach


def _merged_disk(base: Disk | None, own: Disk | None) -> Disk | None:
    """A node that names its own drive keeps the size, RAID level and consent of its hardware.

    A selector of its own replaces the hardware's; none of its own keeps it.
    """
    if base is None or own is None:
        return own or base
    selectors = {*SELECTORS, "members"}
    kept = {"size", "erase", "consent_to_unstable_name", "raid"}
    if not own.model_fields_set & selectors:
        kept |= selectors
    single = "raid" in own.model_fields_set and own.raid is None
    if not single and not own.model_fields_set & (selectors - {"rule"}):
        kept.add("count")
    kept -= own.model_fields_set
    return own.model_copy(update={key: getattr(base, key) for key in kept})


def resolve(site: Sections, name: str, node: Node) -> ResolvedNode:
    """Return a node with everything filled in, without unknown names: the rules report those."""
    release = site.release_of(node)
    hardware = merged_hardware(site, node)
    links = [
        _link(site.networks[network_name], network_name, attachment, node)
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
        links=tuple(replace(link, routes=_routes(site, link, links)) for link in links),
        disk=hardware.disk,
        disks=hardware.disks,
        volumes=hardware.volumes,
        fence=resolved_devices(name, hardware.fence),
        kernel=Kernel.of(
            site.hardware.get(node.hardware or ""), node, hypervisor=Role.HYPERVISOR in node.roles
        ),
        board=resolved_board(name, hardware.board, resolved_devices(name, hardware.fence)),
        trunks=_trunks(site, hardware) if Role.HYPERVISOR in node.roles else {},
    )


def _routes(site: Sections, link: Link, links: Sequence[Link]) -> tuple[Route, ...]:
    """Return a network's routes without those that a node on ``links`` has no use for."""
    direct = []
    for other_link in links:
        for version, settings in other_link.network.sides.items():
            if version in other_link.ip_versions:
                direct.append(settings.subnet)
    return tuple(
        route
        for route in network_routes(site, link.network_name)
        if route.to.version in link.ip_versions
        and str(route.via) not in link.fixed
        and not any(map(route.is_inside, direct))
    )


def network_routes(site: Sections, name: str) -> Iterator[Route]:
    """Yield a network's routes, and for a service network those to the others.

    Without the latter, a node whose default route is on a public network would answer there.
    """
    service = site.service_networks
    others = [site.networks[other] for other in service if other != name and name in service]
    for version, side in site.networks[name].sides.items():
        yield from side.routes
        peer_subnets = (peer.sides[version].subnet for peer in others if version in peer.sides)
        for subnet in peer_subnets:
            if side.gateway and not any(route.leads_to(subnet) for route in side.routes):
                yield Route(to=subnet, via=side.gateway)


def _trunks(site: Sections, hardware: Hardware) -> dict[str, int]:
    taken = {one.device for one in hardware.attach.values()}
    taken |= {card for bond in hardware.bonds.values() for card in bond.members}
    free = {*hardware.nics, *hardware.bonds} - taken
    found: dict[str, int] = {}
    for name, virtual in site.opennebula.virtual_networks.items():
        device = virtual.text("PHYDEV") or ""
        if device in free and virtual.vn_mad in (*BRIDGING, VLAN):
            below = site.networks.get(virtual.network or name)
            mtu = virtual.number("MTU") or (below.mtu if below else 0)
            found[device] = max(mtu, found.get(device, 1500))
    return found


def _link(network: Network, name: str, attachment: Attachment, node: Node) -> Link:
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
