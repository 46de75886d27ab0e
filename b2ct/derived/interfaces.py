"""The network devices of a node, in the order in which they stand on each other.

The same plan is written as NetworkManager keyfiles, as ifcfg files or as Debian's interfaces:
cards first, then bonds, VLANs and bridges.
"""

from __future__ import annotations

import uuid
from collections.abc import Container, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from enum import StrEnum
from ipaddress import IPv4Address, IPv4Interface, IPv6Address, IPv6Interface
from typing import Final, Literal

from b2ct.errors import B2ctError
from b2ct.model import BondMode, Link, ResolvedNode, Role, Site
from b2ct.model.networks.network import InfinibandMode, Route
from b2ct.model.resolved import vlan_name
from b2ct.node.network_drivers import BRIDGING

#: Names of connections must not change from one rendering to the next.
_NAMESPACE: Final = uuid.uuid5(uuid.NAMESPACE_DNS, "b2ct")


class Layer(StrEnum):
    """What kind of device an interface is."""

    CARD = "card"
    BOND = "bond"
    VLAN = "vlan"
    BRIDGE = "bridge"


@dataclass(frozen=True)
class Ip:
    """The addresses of one interface.

    ``default4`` and ``default6`` say whether the default route may run over it; a gateway is
    given only then. ``ipv6`` with an address and no gateway believes router advertisements.
    """

    ipv4: IPv4Interface | Literal["dhcp"] | None
    gateway4: IPv4Address | None
    default4: bool
    ipv6: IPv6Interface | Literal["auto"] | None
    gateway6: IPv6Address | None
    default6: bool
    dns: tuple[IPv4Address | IPv6Address, ...]
    search: tuple[str, ...]
    routes: tuple[Route, ...] = ()

    def routes_of(self, version: int) -> list[Route]:
        """Return the static routes of one IP version."""
        return [route for route in self.routes if route.to.version == version]


@dataclass(frozen=True)
class Interface:
    """One network device of the installed node.

    ``controller`` is the name of the bond or bridge that it is a port of, ``parent`` the name of
    the device that carries a VLAN, ``vlan`` its tag. ``mac`` is known for cards only, and not
    always. ``options`` are those of a bond that site.yml sets. ``uplink``: it carries VLANs, and
    OpenNebula puts the device itself into a bridge.
    """

    name: str
    layer: Layer
    uuid: str
    mtu: int
    ip: Ip | None = None
    controller: str | None = None
    mac: str | None = None
    mode: BondMode | None = None
    parent: str | None = None
    vlan: int | None = None
    options: Mapping[str, str] = field(default_factory=dict)
    infiniband: InfinibandMode | None = None
    uplink: bool = False


def connection_uuid(*names: str) -> str:
    """Return the same UUID for the same interface of the same node each time."""
    return str(uuid.uuid5(_NAMESPACE, "/".join(names)))


def install_links(node: ResolvedNode) -> tuple[Link, ...]:
    """Return the links that the installer brings up, the one with the default route last."""
    if not node.install_links:
        raise B2ctError(
            f"{node.name} has no address on the service network",
            "give it one below addresses: installation and ssh run over that network",
        )
    return node.install_links


def name_servers(site: Site, versions: Container[int]) -> tuple[IPv4Address | IPv6Address, ...]:
    """Return the site's name servers that have an address of these IP versions.

    NetworkManager refuses a connection that names a server of a version that it does not speak.
    """
    return tuple(server for server in site.site.dns.servers if server.version in versions)


def naming_link(site: Site, links: Iterable[Link | None]) -> Link | None:
    """Return the first link that can name one of the site's name servers."""
    return next((link for link in links if link and name_servers(site, link.ip_versions)), None)


def link_ip(site: Site, node: ResolvedNode, link: Link) -> Ip | None:
    """Return the addresses of one link, None if it has none."""
    if link.ipv4 is None and link.ipv6 is None:
        return None
    net4 = link.network.ipv4
    net6 = link.network.ipv6
    default4 = link is node.default_link
    default6 = link is node.default_link6
    named = naming_link(
        site, (node.default_link, node.default_link6, node.service_link, *node.links)
    )
    return Ip(
        ipv4=link.ipv4,
        gateway4=net4.gateway if default4 and net4 and link.ipv4 != "dhcp" else None,
        default4=default4,
        ipv6=link.ipv6,
        gateway6=net6.gateway if default6 and net6 and link.ipv6 != "auto" else None,
        default6=default6,
        dns=name_servers(site, link.ip_versions) if link is named else (),
        search=site.site.search_domains if link is named else (),
        routes=link.routes,
    )


def interfaces(site: Site, node: ResolvedNode) -> tuple[Interface, ...]:
    """Return every device of ``node`` that a network needs.

    Raises :class:`B2ctError` for what no system can set up: two untagged networks on one
    device, or two devices of one name.
    """
    devices = list(dict.fromkeys(link.device for link in node.links))
    mtu = {
        device: max(link.network.mtu for link in node.links if link.device == device)
        for device in devices
    }
    devices += node.trunks
    mtu |= node.trunks
    uplinks = _uplinks(site, node)

    def new(name: str, layer: Layer, mtu: int) -> Interface:
        return Interface(name, layer, connection_uuid(site.site.domain, node.name, name), mtu)

    def bare(interface: Interface) -> Interface:
        if interface.name in uplinks:
            interface = replace(interface, uplink=True)
        return _with_untagged(interface, _untagged(node, interface.name), site, node)

    cards: list[Interface] = []
    bonds: list[Interface] = []
    for device in devices:
        bond = node.bonds.get(device)
        if bond is None:
            card = replace(new(device, Layer.CARD, mtu[device]), mac=node.macs.get(device))
            cards.append(bare(card))
            continue
        for member in bond.members:
            card = new(member, Layer.CARD, mtu[device])
            cards.append(replace(card, mac=node.macs.get(member), controller=device))
        joined = replace(new(device, Layer.BOND, mtu[device]), mode=bond.mode, options=bond.options)
        bonds.append(bare(joined))
    vlans: list[Interface] = []
    bridges: list[Interface] = []
    for link in node.links:
        if link.vlan is not None:
            tagged = new(vlan_name(link.device, link.vlan), Layer.VLAN, link.network.mtu)
            tagged = replace(tagged, vlan=link.vlan, parent=link.device)
            vlans.append(_with_untagged(tagged, link, site, node))
        if link.bridge:
            bridge = new(link.bridge, Layer.BRIDGE, link.network.mtu)
            bridges.append(replace(bridge, ip=link_ip(site, node, link)))
    devices_in_order = (*cards, *bonds, *vlans, *bridges)
    _refuse_doubles(node, [device.name for device in devices_in_order])
    return devices_in_order


def _uplinks(site: Site, node: ResolvedNode) -> set[str]:
    if Role.HYPERVISOR not in node.roles:
        return set()
    networks = site.opennebula.virtual_networks.values()
    bridged = {network.text("PHYDEV") for network in networks if network.vn_mad in BRIDGING}
    return {link.device for link in node.links if link.vlan and link.device in bridged}


def _untagged(node: ResolvedNode, device: str) -> Link | None:
    links = [link for link in node.links if link.device == device and link.vlan is None]
    if len(links) > 1:
        names = " and ".join(link.network_name for link in links)
        raise B2ctError(
            f"{node.name}: networks {names} are both untagged on {device}",
            "give one of them a VLAN, or attach it to another device",
        )
    return links[0] if links else None


def _with_untagged(
    interface: Interface, link: Link | None, site: Site, node: ResolvedNode
) -> Interface:
    """Let a device carry the addresses of ``link``, or be a port of its bridge."""
    if link is None:
        return interface
    if link.bridge:
        return replace(interface, controller=link.bridge)
    infiniband = link.network.infiniband
    return replace(
        interface, ip=link_ip(site, node, link), infiniband=infiniband.mode if infiniband else None
    )


def _refuse_doubles(node: ResolvedNode, names: Sequence[str]) -> None:
    twice = sorted({name for name in names if names.count(name) > 1})
    if twice:
        raise B2ctError(
            f"{node.name}: {', '.join(twice)} would be set up twice",
            "use each NIC in one bond or network, and each bridge for one network",
        )
