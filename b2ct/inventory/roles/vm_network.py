"""The role ``vm_network``: the network with ``nat``, between all control nodes and hypervisors."""

from __future__ import annotations

from collections.abc import Iterable
from ipaddress import IPv4Address, IPv4Interface, ip_address
from typing import Any

from b2ct.model import Link, ResolvedNode, Role, Site
from b2ct.model.cloud import VXLAN
from b2ct.model.cloud_resolved import NAT_BRIDGE, nat_network
from b2ct.model.pair import front_end_pair
from b2ct.model.ports import VXLAN_PORT
from b2ct.model.service import Ports
from b2ct.model.wiring import tunnel_links, wiring


def members(site: Site) -> tuple[str, ...]:
    """Return the nodes that the network connects."""
    if nat_network(site) is None:
        return ()
    roles = {Role.CONTROL, Role.HYPERVISOR}
    return tuple(name for name, node in site.nodes.items() if roles & set(node.roles))


def _peers(site: Site, node: ResolvedNode) -> list[str]:
    return [site.resolved[name].address for name in members(site) if name != node.name]


def ports(site: Site, node: ResolvedNode) -> tuple[Ports, ...]:
    """Return the ports for the packets of virtual machines, open for the other nodes."""
    opened = _overlay_ports(site, node)
    if node.name not in members(site) or not (peers := _peers(site, node)):
        return opened
    return (Ports("network of virtual machines", (VXLAN_PORT,), tuple(peers), "udp"), *opened)


def _overlay_ports(site: Site, node: ResolvedNode) -> tuple[Ports, ...]:
    """Return what the virtual networks with OpenNebula's driver vxlan need on a hypervisor."""
    opened = []
    for name, section in site.opennebula.virtual_networks.items():
        if section.vn_mad != VXLAN:
            continue
        one = wiring(site, name, section)
        links = tunnel_links(site, one.phydev)
        if links.pop(node.name, None) is not None and links:
            peers = tuple(dict.fromkeys(_sender(link) for link in links.values()))
            opened.append(Ports("VXLAN of OpenNebula", (one.udp_port,), peers, "udp"))
    if opened:
        # A switch stops sending a group's packets to a host that does not answer its queries,
        # whose sender may be 0.0.0.0.
        opened.append(Ports("multicast groups of VXLAN", (), (), "igmp"))
    return tuple(dict.fromkeys(opened))


def _sender(link: Link) -> str:
    """Return a link's IPv4 address, or where DHCP gives it, the subnet."""
    if isinstance(link.ipv4, IPv4Interface):
        return str(link.ipv4.ip)
    return str(link.network.ipv4.subnet) if link.network.ipv4 else "0.0.0.0/0"


def host_variables(site: Site, node: ResolvedNode) -> dict[str, Any]:
    """Return a node's connection to the network, and what the gateway needs.

    The gateway is on the active front-end.
    """
    name = nat_network(site)
    if name is None or node.name not in members(site):
        return {}
    variables: dict[str, Any] = {
        "vm_network_bridge": NAT_BRIDGE,
        "vm_network_address": node.address,
        "vm_network_peers": _peers(site, node),
    }
    network = site.networks[name].ipv4
    found = front_end_pair(site)
    gateways = (
        [one.name for one in found.nodes] if found else list(site.with_role(Role.CONTROL)[:1])
    )
    if network is None or node.name not in gateways:
        return variables
    return variables | {
        "vm_network_subnet": str(network.subnet),
        "vm_network_gateway": f"{network.gateway}/{network.subnet.prefixlen}",
        "vm_network_start_gateway": found is None,
        "vm_network_uplinks": [link.interface for link in node.links if link.ipv4 is not None],
        "vm_network_closed_subnets": [one for one in site.service_subnets if ":" not in one],
    }


def open_ports(site: Site, opened: Iterable[tuple[ResolvedNode, Ports]]) -> list[dict[str, Any]]:
    """Return what virtual machines can reach on the service network.

    That is the site's name and time servers, and what the nodes open to the virtual machines.

    :param opened: every node with each of its open ports.
    """
    name = nat_network(site)
    network = site.networks[name].ipv4 if name is not None else None
    subnet = str(network.subnet) if network is not None else ""
    servers = [
        *((str(one), kind, "53") for one in site.site.dns.servers for kind in ("udp", "tcp")),
        *((one, "udp", "123") for one in site.site.time_servers),
    ]
    found = [
        {"address": address, "protocol": protocol, "ports": [port]}
        for address, protocol, port in servers
        if _is_ipv4(address)
    ]
    found += [
        {"address": node.address, "protocol": one.protocol, "ports": list(map(str, one.ports))}
        for node, one in opened
        if one.ports and (not one.sources or subnet in one.sources) and _is_ipv4(node.address)
    ]
    return found


def _is_ipv4(text: str) -> bool:
    try:
        return isinstance(ip_address(text), IPv4Address)
    except ValueError:
        return False  # a name
