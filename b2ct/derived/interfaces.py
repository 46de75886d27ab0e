"""The network interfaces of a node, in dependency order: NICs, bonds, VLANs, bridges.

The same list is rendered as NetworkManager keyfiles, as ifcfg files or as Debian's interfaces file.
"""

from __future__ import annotations

from collections.abc import Container, Iterable, Sequence
from dataclasses import replace
from ipaddress import IPv4Address, IPv6Address

from b2ct.errors import B2ctError
from b2ct.model import Link, ResolvedNode, Role, Site
from b2ct.model.resolved import vlan_name
from b2ct.shared.network.devices import Interface, IpConfig, Layer, connection_uuid
from b2ct.shared.node.network_drivers import BRIDGING


def install_links(node: ResolvedNode) -> tuple[Link, ...]:
    """Return the links that the installer brings up, the one with the default route last."""
    if not node.install_links:
        raise B2ctError(
            f"{node.name} has no address on the service network",
            "give it one below addresses: installation and ssh run over that network",
        )
    return node.install_links


def install_bond_members(node: ResolvedNode, bond: str) -> list[str]:
    """Return a bond's members in the order in which the installer adds them.

    The bond takes the first one's MAC address, so that is the NIC that a DHCP server knows.
    """
    members = node.bonds[bond].members
    if all(link.fixed and link.ipv4 != "dhcp" for link in node.install_links):
        return list(members)
    return sorted(members, key=lambda member: member not in node.macs)


def name_servers(site: Site, versions: Container[int]) -> tuple[IPv4Address | IPv6Address, ...]:
    """Return the site's DNS servers whose address has one of these IP versions.

    NetworkManager refuses a connection with a DNS server of an IP version that the connection does
    not use.
    """
    return tuple(server for server in site.site.dns.servers if server.version in versions)


def link_for_dns(site: Site, links: Iterable[Link | None]) -> Link | None:
    """Return the first link that shares an IP version with one of the site's DNS servers."""
    return next((link for link in links if link and name_servers(site, link.ip_versions)), None)


def link_ip_config(site: Site, node: ResolvedNode, link: Link) -> IpConfig | None:
    """Return the IP configuration of a node's link to a network, or None without an address.

    Only the link with the default route gets a gateway, and not with DHCP or SLAAC. Only one link
    of the node gets the DNS servers and search domains.
    """
    if link.ipv4 is None and link.ipv6 is None:
        return None
    ipv4_network = link.network.ipv4
    ipv6_network = link.network.ipv6
    default4 = link is node.default_link
    default6 = link is node.default_link6
    dns_link = link_for_dns(
        site, (node.default_link, node.default_link6, node.service_link, *node.links)
    )
    return IpConfig(
        ipv4=link.ipv4,
        gateway4=ipv4_network.gateway
        if default4 and ipv4_network and link.ipv4 != "dhcp"
        else None,
        default4=default4,
        ipv6=link.ipv6,
        gateway6=ipv6_network.gateway
        if default6 and ipv6_network and link.ipv6 != "auto"
        else None,
        default6=default6,
        dns=name_servers(site, link.ip_versions) if link is dns_link else (),
        search=site.site.search_domains if link is dns_link else (),
        routes=link.routes,
    )


def interfaces(site: Site, node: ResolvedNode) -> tuple[Interface, ...]:
    """Return all interfaces that a node's networks need: NICs, bonds, VLANs, then bridges.

    :raises B2ctError: a device has two untagged networks, or two devices have the same name.
    """
    devices = list(dict.fromkeys(link.device for link in node.links))
    mtu_by_device = {
        device: max(link.network.mtu for link in node.links if link.device == device)
        for device in devices
    }
    devices += node.trunks
    mtu_by_device |= node.trunks
    uplinks = _uplink_devices(site, node)

    def new_interface(name: str, layer: Layer, mtu: int) -> Interface:
        return Interface(name, layer, connection_uuid(site.site.domain, node.name, name), mtu)

    def with_untagged_network(interface: Interface) -> Interface:
        """Return a NIC or bond with the settings of its untagged network, if it has one.

        It is marked as an ``uplink`` if it carries VLANs and OpenNebula also puts it into a bridge.
        """
        if interface.name in uplinks:
            interface = replace(interface, uplink=True)
        return _attach_link(interface, _untagged_link(node, interface.name), site, node)

    nics: list[Interface] = []
    bonds: list[Interface] = []
    for device in devices:
        bond = node.bonds.get(device)
        if bond is None:
            nic = replace(
                new_interface(device, Layer.NIC, mtu_by_device[device]), mac=node.macs.get(device)
            )
            nics.append(with_untagged_network(nic))
            continue
        for member in bond.members:
            nic = new_interface(member, Layer.NIC, mtu_by_device[device])
            nics.append(replace(nic, mac=node.macs.get(member), controller=device))
        bond_interface = replace(
            new_interface(device, Layer.BOND, mtu_by_device[device]),
            mode=bond.mode,
            options=bond.options,
        )
        bonds.append(with_untagged_network(bond_interface))
    vlans: list[Interface] = []
    bridges: list[Interface] = []
    for link in node.links:
        if link.vlan is not None:
            vlan_interface = new_interface(
                vlan_name(link.device, link.vlan), Layer.VLAN, link.network.mtu
            )
            vlan_interface = replace(vlan_interface, vlan=link.vlan, parent=link.device)
            vlans.append(_attach_link(vlan_interface, link, site, node))
        if link.bridge:
            bridge = new_interface(link.bridge, Layer.BRIDGE, link.network.mtu)
            bridges.append(replace(bridge, ip=link_ip_config(site, node, link)))
    devices_in_order = (*nics, *bonds, *vlans, *bridges)
    _refuse_duplicates(node, [device.name for device in devices_in_order])
    return devices_in_order


def _uplink_devices(site: Site, node: ResolvedNode) -> set[str]:
    """Return a hypervisor's devices that carry VLANs, and that OpenNebula also bridges."""
    if Role.HYPERVISOR not in node.roles:
        return set()
    networks = site.opennebula.virtual_networks.values()
    bridged_devices = {network.text("PHYDEV") for network in networks if network.vn_mad in BRIDGING}
    return {link.device for link in node.links if link.vlan and link.device in bridged_devices}


def _untagged_link(node: ResolvedNode, device: str) -> Link | None:
    """Return the untagged link on a device, or None; fail if there are several."""
    links = [link for link in node.links if link.device == device and link.vlan is None]
    if len(links) > 1:
        names = " and ".join(link.network_name for link in links)
        raise B2ctError(
            f"{node.name}: networks {names} are both untagged on {device}",
            "give one of them a VLAN, or attach it to another device",
        )
    return links[0] if links else None


def _attach_link(
    interface: Interface, link: Link | None, site: Site, node: ResolvedNode
) -> Interface:
    """Return the interface with the addresses of ``link``, or as a port of its bridge."""
    if link is None:
        return interface
    if link.bridge:
        return replace(interface, controller=link.bridge)
    infiniband = link.network.infiniband
    return replace(
        interface,
        ip=link_ip_config(site, node, link),
        infiniband=infiniband.mode if infiniband else None,
    )


def _refuse_duplicates(node: ResolvedNode, names: Sequence[str]) -> None:
    """Raise an error if two of a node's network devices would have the same name."""
    duplicates = sorted({name for name in names if names.count(name) > 1})
    if duplicates:
        raise B2ctError(
            f"{node.name}: {', '.join(duplicates)} would be set up twice",
            "use each NIC in one bond or network, and each bridge for one network",
        )
