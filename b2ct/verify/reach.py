"""Who reaches what: for each network of virtual machines, what site.yml opens to it."""

from __future__ import annotations

from collections.abc import Iterable
from ipaddress import ip_network
from typing import Final

from b2ct.derived.equipment import SSH_PORT
from b2ct.derived.reach import underlying_network
from b2ct.derived.wiring import wirings
from b2ct.inventory.roles import all_open_ports, vm_network
from b2ct.model import ResolvedNode, Site
from b2ct.model.service import Ports
from b2ct.verify.model import HostResult, Opening, Reach

#: The area of the check that tries it.
AREA: Final = "reach"
_SSH: Final = Ports("ssh", (SSH_PORT,), ())
_SUMMARIES: Final = {
    "nat": "Behind NAT. Its VMs reach the internet. Of the site and of private addresses they"
    " reach only what is listed.",
    "service": "NOT SEPARATED: its VMs are on the service network, beside the nodes, and the"
    " nodes' firewalls take them for nodes. They reach all other devices on this network, such as"
    " BMCs and storage, and whatever its router lets through. Give it only to people"
    " whom you trust.",
    "routed": "Your router decides what its VMs reach; b2ct does not filter there. If it lets"
    " them through, the nodes accept what is listed.",
    "bridged": "It has no router in site.yml. Its VMs reach all devices on this network. Of"
    " the nodes they reach only what is listed.",
    "unknown": "It is not on a network of site.yml, so b2ct does not know where it leads.",
}


def reaches(site: Site, hosts: Iterable[HostResult]) -> tuple[Reach, ...]:
    """Return what the machines of each virtual network can reach, and what was tried of it."""
    trials = tuple(one for host in hosts for check in host.checks for one in check.trials)
    opened = all_open_ports(site)
    found = []
    for name, one in wirings(site).items():
        below = underlying_network(site, one)
        kind = _kind(site, below)
        openings: Iterable[Opening] = ()
        if kind == "nat":
            openings = _behind_nat(site, opened)
        elif below is not None:
            openings = _of_nodes(site, below, opened, routed=kind != "bridged")
        tried = trials if kind == "nat" else ()
        found.append(Reach(name, kind, _SUMMARIES[kind], _merged(openings), tried))
    return tuple(found)


def _kind(site: Site, below: str | None) -> str:
    if below is None:
        return "unknown"
    network = site.networks[below]
    if network.nat:
        return "nat"
    if below in site.service_networks:
        return "service"
    # Without a gateway, IPv6 has the router that advertises itself.
    return "routed" if network.ipv6 or (network.ipv4 and network.ipv4.gateway) else "bridged"


def _behind_nat(site: Site, opened: list[tuple[ResolvedNode, Ports]]) -> Iterable[Opening]:
    names = {node.address: name for name, node in site.resolved.items()}
    for row in vm_network.nat_exceptions(site, opened):
        host = names.get(row["address"], row["address"])
        yield Opening(row["name"], (host,), row["protocol"], tuple(row["ports"]))


def _of_nodes(
    site: Site, below: str, opened: list[tuple[ResolvedNode, Ports]], *, routed: bool
) -> Iterable[Opening]:
    network = site.networks[below]
    subnets = [side.subnet for side in (network.ipv4, network.ipv6) if side is not None]
    ssh_ports = [(node, _SSH) for node in site.resolved.values()]
    for node, one in (*ssh_ports, *opened):
        link = node.link_on(below)
        is_attached = link is not None and link.ip_versions
        if not one.ports or not (routed or is_attached):
            continue
        # A VM can take any address of its subnet. A host name stands for a node with DHCP.
        sources = [ip_network(text, strict=False) for text in one.sources if _is_numeric(text)]
        if not one.sources or any(mine.overlaps(other) for mine in subnets for other in sources):
            yield Opening(one.name, (node.name,), one.protocol, tuple(map(str, one.ports)))


def _is_numeric(text: str) -> bool:
    return ":" in text or not any(map(str.isalpha, text))


def _merged(openings: Iterable[Opening]) -> tuple[Opening, ...]:
    """Return one opening for each service, with all its hosts."""
    hosts: dict[tuple[str, str, tuple[str, ...]], dict[str, None]] = {}
    for one in openings:
        hosts.setdefault((one.service, one.protocol, one.ports), {}).update(
            dict.fromkeys(one.hosts)
        )
    return tuple(
        Opening(service, tuple(named), protocol, ports)
        for (service, protocol, ports), named in hosts.items()
    )
