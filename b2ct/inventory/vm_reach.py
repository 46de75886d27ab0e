"""What VMs may reach of the site. The NAT gateway and the hypervisors' port filters enforce it."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from ipaddress import IPv4Network, IPv6Address, IPv6Network, ip_network, summarize_address_range
from typing import Any, Final

from b2ct.derived.cloud_resolved import address_ranges, nat_network
from b2ct.derived.equipment import Endpoint, infrastructure_endpoints, parse_endpoint, parse_ipv4
from b2ct.derived.lvs_resolved import balanced_services
from b2ct.derived.once import cache_per_site
from b2ct.derived.reach import blocked_subnets, leased_subnets, underlying_network
from b2ct.derived.wiring import wirings
from b2ct.inventory.shared import shared_list
from b2ct.model import Network, ResolvedNode, Site
from b2ct.model.nodes.risks import Risk
from b2ct.model.service import Ports

#: A name, an address or subnet, a protocol, and ports.
Destination = tuple[str, str, str, tuple[str | int, ...]]
NodePorts = Iterable[tuple[ResolvedNode, Ports]]
#: The services whose clients are VMs. The others admit the service subnet only for the nodes' sake.
_GUEST_SERVICES: Final = (
    "squid",
    "wpad",
    "rOCCI",
    "grid jobs",
    "Slurm",
    "homes of the batch queue",
)
#: Unique local and link-local addresses.
_PRIVATE_IPV6: Final = ("fc00::/7", "fe80::/10")
#: The port filter's name for the nodes' addresses, which its role looks up if none is fixed.
_LOOKED_UP_NODES: Final = "nodes"
_UNFILTERED_NICS: Final = (Risk.OPEN_VSWITCH, Risk.PCI_NICS)


def nat_exceptions(
    site: Site, node_ports: NodePorts, lvs_clients: Mapping[str, Sequence[str]]
) -> list[dict[str, Any]]:
    """Return the firewall exceptions that let VMs behind NAT reach certain blocked addresses.

    These are the services that accept the NAT subnet, the DNS, time and web servers that site.yml
    gives by IPv4 address, and the network's ``allow`` rules.

    :param node_ports: a (node, ports) pair for each set of open ports in the site.
    :param lvs_clients: the client networks of each load-balanced service, by name.
    """
    name = nat_network(site)
    network = site.networks[name] if name is not None else None
    if network is None or network.ipv4 is None:
        return []
    subnet = str(network.ipv4.subnet)
    destinations: list[Destination] = [
        (port_set.name, node.address, port_set.protocol, port_set.ports)
        for node, port_set in node_ports
        if port_set.ports and sources_cover(port_set.sources, subnet)
    ]
    destinations += [
        (f"LVS {service.name}", str(service.address), "tcp", (service.port,))
        for service in balanced_services(site)
        if sources_cover(lvs_clients[service.name], subnet)
    ]
    destinations += _servers(site, name)
    entries = [_entry(target) for target in dict.fromkeys(destinations) if parse_ipv4(target[1])]
    return entries + _allow_entries(network)


def port_exceptions(site: Site, node_ports: NodePorts) -> list[dict[str, Any]]:
    """Return the exceptions of the port filter, which include those of the NAT gateway.

    A node's own firewall still decides which VMs may use its open ports.
    """
    vips = _virtual_ips(site)
    destinations: list[Destination] = []
    for node, port_set in node_ports:
        if port_set.ports and is_for_vms(site, port_set):
            for address in (*_possible_addresses(site, node), *vips, *_nat_gateway(site)):
                destinations.append((port_set.name, address, port_set.protocol, port_set.ports))
    for service in balanced_services(site):
        destinations.append((f"LVS {service.name}", str(service.address), "tcp", (service.port,)))
    destinations += _servers(site)
    for network in site.networks.values():
        for version, settings in network.ip_settings.items():
            if settings.gateway:
                protocol = "icmp" if version == 4 else "icmpv6"
                destinations.append(("gateway", str(settings.gateway), protocol, ()))
    entries = [
        _entry(target)
        for target in dict.fromkeys(destinations)
        if target[1] == _LOOKED_UP_NODES or _subnet_of(target[1])
    ]
    for network in site.networks.values():
        sources = [str(settings.subnet) for settings in network.ip_settings.values()]
        entries += [entry | {"sources": sources} for entry in _allow_entries(network)]
    return shared_list("open_to_vms", entries)


def _possible_addresses(site: Site, node: ResolvedNode) -> list[str]:
    """Return a node's fixed addresses; with DHCP, its subnets too, if the site accepts that."""
    addresses = [address for link in node.links for address in link.fixed]
    if has_dynamic_address(node) and Risk.DHCP_SERVICE_PORTS in site.site.accepted_risks:
        addresses += site.service_subnets
    # The filter closes the nodes before it opens a whole subnet.
    if not _has_fixed_address(site):
        addresses.append(_LOOKED_UP_NODES)
    return addresses


def has_dynamic_address(node: ResolvedNode) -> bool:
    """Return whether site.yml lacks the address at which a node serves the service network."""
    has_dhcp = node.service_link is not None and node.service_link.ipv4 == "dhcp"
    return has_dhcp or not node.service_address


@cache_per_site
def _has_fixed_address(site: Site) -> bool:
    return any(link.fixed for node in site.resolved.values() for link in node.links)


@cache_per_site
def isolation_variables(site: Site) -> dict[str, Any]:
    """Return the port filter's variables, apart from its exceptions.

    The closed subnets are those that are blocked behind NAT, and their counterparts in IPv6.
    """
    leases = _leases(site)
    hosts = [server.host for server in infrastructure_endpoints(site)]
    equipment = []
    for host in dict.fromkeys([*hosts, *_virtual_ips(site), *_nat_gateway(site)]):
        # A server with a lease is a VM.
        if (subnet := _subnet_of(host)) and not any(map(subnet.overlaps, leases)):
            equipment.append(host)
    closed = [*map(str, blocked_subnets(site)), *_PRIVATE_IPV6]
    closed += [subnet for subnet in site.subnets if ":" in subnet]
    modes = {None: "auto", True: "always", False: "never"}
    return {
        "opennebula_node_isolate_vms": modes[site.opennebula.isolate_vms],
        "opennebula_node_unfiltered_nics": [
            risk.value for risk in _UNFILTERED_NICS if risk in site.site.accepted_risks
        ],
        "opennebula_node_equipment": shared_list("equipment", equipment),
        "opennebula_node_closed_subnets": shared_list("closed_subnets", closed),
        "opennebula_node_vm_subnets": shared_list(
            "vm_subnets", [str(subnet) for subnet in (*leases, *_shared_by_vms(site))]
        ),
    }


def _shared_by_vms(site: Site) -> Iterator[IPv4Network | IPv6Network]:
    """Yield the subnets with only VMs, and the broadcast addresses of those that nodes share."""
    with_nodes: set[str] = set()
    for node in site.resolved.values():
        with_nodes.update(link.network_name for link in node.links if link.ip_versions)
    carriers = {underlying_network(site, wiring) for wiring in wirings(site).values()}
    for name, network in site.networks.items():
        if name in carriers and name not in with_nodes:
            yield from (settings.subnet for settings in network.ip_settings.values())
        elif name in carriers and network.ipv4:
            yield IPv4Network(network.ipv4.subnet.broadcast_address)


def _ipv6_leases(site: Site) -> Iterator[IPv6Network]:
    for name, wiring in wirings(site).items():
        for address_range in address_ranges(site, name, wiring.section):
            if address_range.ip6:
                first = IPv6Address(address_range.ip6)
                last = min(int(first) + address_range.size - 1, 2**128 - 1)
                yield from summarize_address_range(first, IPv6Address(last))


def is_for_vms(site: Site, ports: Ports) -> bool:
    """Return whether a node's service is public, is meant for VMs, or admits some explicitly."""
    if not ports.sources or ports.name in _GUEST_SERVICES:
        return True
    return any(_admits_vms(site, source) for source in ports.sources)


@cache_per_site
def _admits_vms(site: Site, source: str) -> bool:
    """Return whether a source includes VMs. Each hypervisor has all the others as its sources."""
    subnet = None if source in site.service_subnets else _subnet_of(source)
    return subnet is not None and any(map(subnet.overlaps, _leases(site)))


@cache_per_site
def _leases(site: Site) -> list[IPv4Network | IPv6Network]:
    return [*leased_subnets(site), *_ipv6_leases(site)]


def _virtual_ips(site: Site) -> list[str]:
    addresses: list[str] = []
    for network in site.networks.values():
        addresses += map(str, network.service_addresses.values())
    return addresses


def _nat_gateway(site: Site) -> list[str]:
    """Return the control node's address in the NAT network, if there is one."""
    name = nat_network(site)
    ipv4 = site.networks[name].ipv4 if name else None
    return [str(ipv4.gateway)] if ipv4 and ipv4.gateway else []


def _subnet_of(host: str) -> IPv4Network | IPv6Network | None:
    """Parse an address or subnet; return None for a host name."""
    try:
        return ip_network(host, strict=False)
    except ValueError:
        return None


def _servers(site: Site, network: str | None = None) -> Iterator[Destination]:
    """Yield the DNS, time and web servers of the VMs on a site network, or of all VMs."""
    name_servers = [str(server) for server in site.site.dns.servers]
    for wiring in wirings(site).values():
        if network in (None, wiring.below):
            name_servers += (wiring.section.text("DNS") or "").split()
    for server in name_servers:
        yield "name server", server, "udp", (53,)
        yield "name server", server, "tcp", (53,)
    for server in site.site.time_servers:
        yield "time server", server, "udp", (123,)
    for web_server in _web_servers(site):
        yield web_server.title, web_server.host, "tcp", (web_server.port,)


def _allow_entries(network: Network) -> list[dict[str, Any]]:
    entries = []
    for rule in network.allow:
        protocol = rule.protocol if rule.ports else "all"
        target = rule.to.network_address if rule.to.num_addresses == 1 else rule.to
        entries.append(_entry(("allow", str(target), protocol, rule.ports or ())))
    return entries


def _entry(destination: Destination) -> dict[str, Any]:
    name, address, protocol, ports = destination
    return {"name": name, "address": address, "protocol": protocol, "ports": list(map(str, ports))}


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
