"""Derive from site.yml which hosts and ports the VMs of each virtual network can reach."""

from __future__ import annotations

from collections.abc import Iterable
from ipaddress import ip_network
from typing import Any, Final

from b2ct.derived.equipment import SSH_PORT
from b2ct.derived.reach import underlying_network
from b2ct.derived.wiring import wirings
from b2ct.inventory.roles import all_open_ports, ports_open_behind_nat, ports_open_to_vms
from b2ct.model import ResolvedNode, Site
from b2ct.model.service import Ports
from b2ct.verify.model import HostResult, Opening, Reach

#: The area of the check that probes these connections.
AREA: Final = "reach"
_SSH: Final = Ports("ssh", (SSH_PORT,), ())
_SUMMARIES: Final = {
    "nat": "Behind NAT. Its VMs reach the internet. Of the site and of private addresses they"
    " reach only what is listed.",
    "isolated": "Its VMs reach each other, and the internet if it has a router. Of the site and of"
    " private addresses they reach only what is listed.",
    "service": "NOT SEPARATED: its VMs are on the service network, and isolate_vms is off. They"
    " reach all devices there, such as BMCs and storage, and whatever its router lets through.",
    "routed": "Your router decides what its VMs reach; b2ct does not filter there. If it lets"
    " them through, the nodes accept what is listed.",
    "bridged": "It has no router in site.yml. Its VMs reach all devices on this network. Of"
    " the nodes they reach only what is listed.",
    "unknown": "It is not on a network of site.yml, so b2ct does not know where it leads.",
}


def reaches(site: Site, hosts: Iterable[HostResult]) -> tuple[Reach, ...]:
    """Return what the VMs of each virtual network can reach, and the connections tried."""
    checks = [check for host in hosts for check in host.checks]
    trials = tuple(trial for check in checks for trial in check.trials)
    node_ports = all_open_ports(site)
    results = []
    for name, wiring in wirings(site).items():
        site_network = underlying_network(site, wiring)
        kind = _network_kind(site, site_network)
        openings: Iterable[Opening] = ()
        if kind == "nat":
            openings = _openings(site, ports_open_behind_nat(site))
        elif kind == "isolated":
            openings = _openings(site, ports_open_to_vms(site))
        elif site_network is not None:
            openings = _node_openings(site, site_network, node_ports, routed=kind != "bridged")
        tried = trials if kind == "nat" else ()
        results.append(Reach(name, kind, _SUMMARIES[kind], _merge_by_service(openings), tried))
    return tuple(results)


def _network_kind(site: Site, site_network: str | None) -> str:
    """Classify a site network as nat, isolated, service, routed or bridged; None gives unknown."""
    if site_network is None:
        return "unknown"
    network = site.networks[site_network]
    if network.nat:
        return "nat"
    if site.opennebula.isolate_vms is not False:
        return "isolated"
    if site_network in site.service_networks:
        return "service"
    # IPv6 needs no configured gateway: a router can advertise itself.
    return "routed" if network.ipv6 or (network.ipv4 and network.ipv4.gateway) else "bridged"


def _openings(site: Site, exceptions: list[dict[str, Any]]) -> Iterable[Opening]:
    """Yield the hosts and ports of the gateway's or the port filter's exceptions."""
    node_by_address = {node.address: name for name, node in site.resolved.items()}
    for rule in exceptions:
        host = node_by_address.get(rule["address"], rule["address"])
        yield Opening(rule["name"], (host,), rule["protocol"], tuple(rule["ports"]))


def _node_openings(
    site: Site, site_network: str, node_ports: list[tuple[ResolvedNode, Ports]], *, routed: bool
) -> Iterable[Opening]:
    """Yield the ports that the nodes' firewalls open to VMs on a site network.

    ``node_ports`` pairs each node with a service's open ports. Unless the network is ``routed``,
    only nodes with an address on it can be reached.
    """
    network = site.networks[site_network]
    subnets = [
        ip_settings.subnet
        for ip_settings in (network.ipv4, network.ipv6)
        if ip_settings is not None
    ]
    ssh_ports = [(node, _SSH) for node in site.resolved.values()]
    for node, service in (*ssh_ports, *node_ports):
        link = node.link_on(site_network)
        is_attached = link is not None and link.ip_versions
        if not service.ports or not (routed or is_attached):
            continue
        # A VM can take any address of its subnet. A host name stands for a node with DHCP.
        sources = [
            ip_network(text, strict=False) for text in service.sources if _is_ip_address(text)
        ]
        if not service.sources or any(
            subnet.overlaps(source) for subnet in subnets for source in sources
        ):
            yield Opening(
                service.name, (node.name,), service.protocol, tuple(map(str, service.ports))
            )


def _is_ip_address(text: str) -> bool:
    """Return whether a firewall source is an IP address or subnet, not a host name."""
    return ":" in text or not any(map(str.isalpha, text))


def _merge_by_service(openings: Iterable[Opening]) -> tuple[Opening, ...]:
    """Return one opening for each service, with all its hosts."""
    hosts_by_service: dict[tuple[str, str, tuple[str, ...]], dict[str, None]] = {}
    for opening in openings:
        hosts_by_service.setdefault((opening.service, opening.protocol, opening.ports), {}).update(
            dict.fromkeys(opening.hosts)
        )
    return tuple(
        Opening(service, tuple(host_names), protocol, ports)
        for (service, protocol, ports), host_names in hosts_by_service.items()
    )
