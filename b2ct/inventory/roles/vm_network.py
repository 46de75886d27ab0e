"""The role ``vm_network``: the network with ``nat``, between all control nodes and hypervisors."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from ipaddress import IPv4Interface, IPv4Network
from typing import Any

from b2ct.derived.cloud_resolved import nat_network
from b2ct.derived.equipment import Endpoint, parse_endpoint, parse_ipv4
from b2ct.derived.lvs_resolved import balanced_services
from b2ct.derived.once import cache_per_site
from b2ct.derived.pair import front_end_pair
from b2ct.derived.reach import blocked_subnets
from b2ct.derived.vpn import SITES_DEVICE, nat_gateways, site_vpn_nodes
from b2ct.derived.wiring import resolve_wiring, vxlan_underlay_links, wirings
from b2ct.inventory.roles import lvs
from b2ct.inventory.shared import shared_list
from b2ct.model import HaEngine, Link, ResolvedNode, Role, Site
from b2ct.model.opennebula.cloud import VXLAN
from b2ct.model.ports import VXLAN_PORT
from b2ct.model.service import Ports
from b2ct.node.network_drivers import NAT_BRIDGE


@cache_per_site
def members(site: Site) -> tuple[str, ...]:
    """Return the nodes that the network connects."""
    return site.with_role(Role.CONTROL, Role.HYPERVISOR) if nat_network(site) is not None else ()


@cache_per_site
def _addresses(site: Site) -> list[str]:
    return [site.resolved[name].address for name in members(site)]


def _peers(site: Site, node: ResolvedNode) -> list[str]:
    return shared_list("vm_network_peers", _addresses(site), without=[node.address])


def ports(site: Site, node: ResolvedNode) -> tuple[Ports, ...]:
    """Return the ports for the packets of virtual machines, open for the other nodes."""
    opened = _overlay_ports(site, node)
    if node.name not in members(site) or not (peers := _peers(site, node)):
        return opened
    return (Ports("network of virtual machines", (VXLAN_PORT,), peers, "udp"), *opened)


def _overlay_ports(site: Site, node: ResolvedNode) -> tuple[Ports, ...]:
    """Return what the virtual networks with OpenNebula's driver vxlan need on a hypervisor."""
    opened = []
    for port, senders, counts, every in _overlays(site):
        if node.name in senders and len(senders) > 1:
            own = senders[node.name]
            peers = shared_list("vxlan_senders", every, without=[own] if counts[own] == 1 else [])
            if (ports := Ports("VXLAN of OpenNebula", (port,), peers, "udp")) not in opened:
                opened.append(ports)
    if opened:
        # A switch stops sending a group's packets to a host that does not answer its queries,
        # whose sender may be 0.0.0.0.
        opened.append(Ports("multicast groups of VXLAN", (), (), "igmp"))
    return tuple(opened)


@cache_per_site
def _overlays(site: Site) -> list[tuple[int, dict[str, str], Counter[str], list[str]]]:
    """Return of each such network: port, sender by node, nodes by sender, and all senders."""
    found = []
    for name, section in site.opennebula.virtual_networks.items():
        if section.vn_mad == VXLAN:
            one = resolve_wiring(site, name, section)
            senders = {
                node: _sender(link) for node, link in vxlan_underlay_links(site, one.phydev).items()
            }
            counts = Counter(senders.values())
            found.append((one.udp_port, senders, counts, list(counts)))
    return found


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
        "vm_network_closed_subnets": [str(one) for one in blocked_subnets(site)],
    }


def open_ports(site: Site, opened: Iterable[tuple[ResolvedNode, Ports]]) -> list[dict[str, Any]]:
    """Return the list of what virtual machines behind NAT reach, although it is closed.

    :param opened: every node with each of its open ports.
    """
    name = nat_network(site)
    network = site.networks[name] if name is not None else None
    if network is None or network.ipv4 is None:
        return []
    subnet = str(network.ipv4.subnet)
    found = [
        (one.name, node.address, one.protocol, one.ports)
        for node, one in opened
        if one.ports and admits(one.sources, subnet)
    ]
    found += [
        (f"LVS {one.name}", str(one.address), "tcp", (one.port,))
        for one in balanced_services(site)
        if admits(lvs.clients(site, one), subnet)
    ]
    own = (one.section.text("DNS") or "" for one in wirings(site).values() if one.below == name)
    for server in (*map(str, site.site.dns.servers), *" ".join(own).split()):
        found += [("name server", server, "udp", (53,)), ("name server", server, "tcp", (53,))]
    found += [("time server", server, "udp", (123,)) for server in site.site.time_servers]
    found += [(one.title, one.host, "tcp", (one.port,)) for one in _web_servers(site)]
    rows = [_row(*one) for one in dict.fromkeys(found) if parse_ipv4(one[1])]
    return rows + [
        _row(
            "allow",
            str(one.to).removesuffix("/32"),
            one.protocol if one.ports else "all",
            one.ports or (),
        )
        for one in network.allow
    ]


def admits(sources: Sequence[str], subnet: str) -> bool:
    """Whether the sources of a firewall's rule include all of an IPv4 subnet."""
    subnets = [one for one in sources if "/" in one]  # the others can be all nodes' addresses
    known = (IPv4Network(one, strict=False) for one in subnets if parse_ipv4(one.partition("/")[0]))
    return not sources or any(IPv4Network(subnet).subnet_of(one) for one in known)


def _row(name: str, address: str, protocol: str, ports: Iterable[str | int]) -> dict[str, Any]:
    return {"name": name, "address": address, "protocol": protocol, "ports": list(map(str, ports))}


def _web_servers(site: Site) -> Iterator[Endpoint]:
    """Iterate over the servers of site.yml that guests use, too."""
    mirrors = [url for one in site.install.mirrors.values() for url in (one.url, one.security)]
    mirrors += [one.url for one in site.install.repositories]
    mirrors += [site.opennebula.repository, site.cvmfs.package_repository]
    yield from (parse_endpoint("mirror", url) for url in mirrors if url)
    for domain in site.cvmfs.domains.values():
        yield from (parse_endpoint("CernVM-FS", url) for url in domain.servers)
    if onegate := site.opennebula.settings.get("ONEGATE_ENDPOINT"):
        yield parse_endpoint("OneGate", str(onegate))
