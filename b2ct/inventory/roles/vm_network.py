"""The role ``vm_network``: the VMs' NAT network, across all control nodes and hypervisors."""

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


def nat_exceptions(
    site: Site, node_ports: Iterable[tuple[ResolvedNode, Ports]]
) -> list[dict[str, Any]]:
    """Return the firewall exceptions that let VMs behind NAT reach certain blocked addresses.

    The site's own and other private subnets are blocked for these VMs. Excepted are the services
    that accept the NAT subnet, the DNS, time and web servers that site.yml gives by IPv4 address,
    and the network's ``allow`` rules. Each of ``destinations`` is (name, address, protocol, ports).

    :param node_ports: a (node, ports) pair for each set of open ports in the site.
    """
    name = nat_network(site)
    network = site.networks[name] if name is not None else None
    if network is None or network.ipv4 is None:
        return []
    subnet = str(network.ipv4.subnet)
    destinations = [
        (port_set.name, node.address, port_set.protocol, port_set.ports)
        for node, port_set in node_ports
        if port_set.ports and sources_cover(port_set.sources, subnet)
    ]
    destinations += [
        (f"LVS {service.name}", str(service.address), "tcp", (service.port,))
        for service in balanced_services(site)
        if sources_cover(lvs.client_networks(site, service), subnet)
    ]
    dns_settings = (
        network_wiring.section.text("DNS") or ""
        for network_wiring in wirings(site).values()
        if network_wiring.below == name
    )
    for server in (*map(str, site.site.dns.servers), *" ".join(dns_settings).split()):
        destinations += [
            ("name server", server, "udp", (53,)),
            ("name server", server, "tcp", (53,)),
        ]
    destinations += [("time server", server, "udp", (123,)) for server in site.site.time_servers]
    destinations += [
        (web_server.title, web_server.host, "tcp", (web_server.port,))
        for web_server in _web_servers(site)
    ]
    entries = [
        _exception_entry(*destination)
        for destination in dict.fromkeys(destinations)
        if parse_ipv4(destination[1])
    ]
    return entries + [
        _exception_entry(
            "allow",
            str(rule.to).removesuffix("/32"),
            rule.protocol if rule.ports else "all",
            rule.ports or (),
        )
        for rule in network.allow
    ]


def sources_cover(sources: Sequence[str], subnet: str) -> bool:
    """Return whether a firewall rule's sources include a whole IPv4 subnet.

    A rule without sources allows everybody.
    """
    # skip single addresses: there may be one per node
    subnets = [source for source in sources if "/" in source]
    ipv4_networks = (
        IPv4Network(source, strict=False)
        for source in subnets
        if parse_ipv4(source.partition("/")[0])
    )
    return not sources or any(IPv4Network(subnet).subnet_of(network) for network in ipv4_networks)


def _exception_entry(
    name: str, address: str, protocol: str, ports: Iterable[str | int]
) -> dict[str, Any]:
    return {"name": name, "address": address, "protocol": protocol, "ports": list(map(str, ports))}


def _web_servers(site: Site) -> Iterator[Endpoint]:
    """Yield the mirrors, CVMFS servers and OneGate in site.yml, which guests also use."""
    mirrors = [
        url for mirror in site.install.mirrors.values() for url in (mirror.url, mirror.security)
    ]
    mirrors += [repository.url for repository in site.install.repositories]
    mirrors += [site.opennebula.repository, site.cvmfs.package_repository]
    yield from (parse_endpoint("mirror", url) for url in mirrors if url)
    for domain in site.cvmfs.domains.values():
        yield from (parse_endpoint("CernVM-FS", url) for url in domain.servers)
    if onegate := site.opennebula.settings.get("ONEGATE_ENDPOINT"):
        yield parse_endpoint("OneGate", str(onegate))
