"""The role ``vm_network``: the VMs' NAT network, across all control nodes and hypervisors."""

from __future__ import annotations

from collections import Counter
from ipaddress import IPv4Interface
from typing import Any

from b2ct.derived.cloud_resolved import nat_network
from b2ct.derived.once import cache_per_site
from b2ct.derived.pair import front_end_pair
from b2ct.derived.reach import blocked_subnets
from b2ct.derived.vpn import SITES_DEVICE, nat_gateways, site_vpn_nodes
from b2ct.derived.wiring import resolve_wiring, vxlan_underlay_links
from b2ct.inventory.shared import shared_list
from b2ct.model import HaEngine, Link, ResolvedNode, Role, Site
from b2ct.model.opennebula.cloud import VXLAN
from b2ct.model.ports import VXLAN_PORT
from b2ct.model.service import Ports
from b2ct.shared.node.network_drivers import NAT_BRIDGE


@cache_per_site
def members(site: Site) -> tuple[str, ...]:
    """Return the nodes that the NAT network connects."""
    return site.with_role(Role.CONTROL, Role.HYPERVISOR) if nat_network(site) is not None else ()


@cache_per_site
def _member_addresses(site: Site) -> list[str]:
    return [site.resolved[name].address for name in members(site)]


def _peer_addresses(site: Site, node: ResolvedNode) -> list[str]:
    return shared_list("vm_network_peers", _member_addresses(site), without=[node.address])


def ports(site: Site, node: ResolvedNode) -> tuple[Ports, ...]:
    """Return the VXLAN ports that carry VM traffic, open for the other nodes."""
    vxlan_ports = _vxlan_ports(site, node)
    if node.name not in members(site) or not (peers := _peer_addresses(site, node)):
        return vxlan_ports
    return (Ports("network of virtual machines", (VXLAN_PORT,), peers, "udp"), *vxlan_ports)


def _vxlan_ports(site: Site, node: ResolvedNode) -> tuple[Ports, ...]:
    """Return the ports that a hypervisor opens for virtual networks of the vxlan driver.

    Each network's UDP port is opened to the source addresses ("senders") of the other nodes. The
    node's own source stays listed if others have it too, as with a DHCP subnet.
    """
    open_ports = []
    for port, senders, node_counts, all_senders in _vxlan_networks(site):
        if node.name in senders and len(senders) > 1:
            own_sender = senders[node.name]
            peers = shared_list(
                "vxlan_senders",
                all_senders,
                without=[own_sender] if node_counts[own_sender] == 1 else [],
            )
            if (ports := Ports("VXLAN of OpenNebula", (port,), peers, "udp")) not in open_ports:
                open_ports.append(ports)
    if open_ports:
        # A switch stops forwarding a multicast group to a host that does not answer its IGMP
        # queries, whose source may be 0.0.0.0.
        open_ports.append(Ports("multicast groups of VXLAN", (), (), "igmp"))
    return tuple(open_ports)


@cache_per_site
def _vxlan_networks(site: Site) -> list[tuple[int, dict[str, str], Counter[str], list[str]]]:
    """Return the UDP port and the senders of each virtual network of the vxlan driver.

    Each tuple holds: the port, the source address of each node, the number of nodes per source
    address, and all source addresses.
    """
    networks = []
    for name, section in site.opennebula.virtual_networks.items():
        if section.vn_mad == VXLAN:
            network_wiring = resolve_wiring(site, name, section)
            senders = {
                node: _source_address(link)
                for node, link in vxlan_underlay_links(site, network_wiring.phydev).items()
            }
            counts = Counter(senders.values())
            networks.append((network_wiring.udp_port, senders, counts, list(counts)))
    return networks


def _source_address(link: Link) -> str:
    """Return the firewall source that matches a node's packets on a link.

    That is its static IPv4 address. With DHCP it is the link's subnet, or any address if that is
    unknown.
    """
    if isinstance(link.ipv4, IPv4Interface):
        return str(link.ipv4.ip)
    return str(link.network.ipv4.subnet) if link.network.ipv4 else "0.0.0.0/0"


def host_variables(site: Site, node: ResolvedNode) -> dict[str, Any]:
    """Return a node's connection to the NAT network, and the gateway's settings.

    The gateway is on the active front-end.
    """
    name = nat_network(site)
    if name is None or node.name not in members(site):
        return {}
    variables: dict[str, Any] = {
        "vm_network_bridge": NAT_BRIDGE,
        "vm_network_address": node.address,
        "vm_network_peers": _peer_addresses(site, node),
    }
    network = site.networks[name].ipv4
    if network is None or node.name not in nat_gateways(site):
        return variables
    if node.name in site_vpn_nodes(site):
        variables["vm_network_tunnel"] = SITES_DEVICE
    pair = front_end_pair(site)
    if pair is not None and pair.engine is HaEngine.HEARTBEAT:
        variables["vm_network_failover_address"] = str(pair.address.ip)
    return variables | {
        "vm_network_subnet": str(network.subnet),
        "vm_network_gateway": f"{network.gateway}/{network.subnet.prefixlen}",
        "vm_network_start_gateway": pair is None,
        "vm_network_uplinks": [link.interface for link in node.links if link.ipv4 is not None],
        "vm_network_closed_subnets": [str(subnet) for subnet in blocked_subnets(site)],
    }
