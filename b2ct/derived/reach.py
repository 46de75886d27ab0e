"""What belongs to the site, and so is closed to virtual machines."""

from __future__ import annotations

from collections.abc import Iterator
from ipaddress import (
    IPv4Address,
    IPv4Network,
    collapse_addresses,
    summarize_address_range,
)
from typing import Final

from b2ct.derived.cloud_resolved import address_ranges, nat_network, virtual_networks
from b2ct.derived.equipment import equipment, ipv4
from b2ct.derived.once import once
from b2ct.derived.wiring import Wiring, wirings
from b2ct.model.resolved import ResolvedNode
from b2ct.model.site import Site
from b2ct.model.types import Role
from b2ct.node.network_drivers import NAT_BRIDGE

#: What is not the internet: this host, private (RFC 1918), shared (RFC 6598), link-local,
#: for benchmarks (RFC 2544), multicast and reserved.
_NOT_PUBLIC: Final = (
    *("0.0.0.0/8", "127.0.0.0/8", "10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16"),
    *("100.64.0.0/10", "169.254.0.0/16", "198.18.0.0/15", "224.0.0.0/3"),
)
_LAST: Final = (1 << 32) - 1


def closed_subnets(site: Site) -> list[IPv4Network]:
    """Return all that is closed behind NAT: the site, and what is not on the internet."""
    found = [IPv4Network(one) for one in (*_NOT_PUBLIC, *site.subnets) if ":" not in one]
    # Name and time servers are on the list of open ports, with just theirs.
    hosts = [*map(str, site.site.dns.servers), *site.site.time_servers]
    hosts += [one.host for one in equipment(site)]
    found += [IPv4Network(host) for host in hosts if ipv4(host)]
    # While a VPN is down, traffic for the peer site must not be routed to the internet.
    if site.vpn:
        for peer in site.vpn.sites.values():
            found += peer.subnets
    return list(collapse_addresses([*found, *leased_subnets(site)]))


def leased_subnets(site: Site) -> Iterator[IPv4Network]:
    """Iterate over the IPv4 addresses of all virtual networks."""
    for first, last in _leased(site):
        yield from summarize_address_range(IPv4Address(first), IPv4Address(min(last, _LAST)))


def _leased(site: Site) -> Iterator[tuple[int, int]]:
    """Iterate over the first and last IPv4 address of each range of the virtual networks."""
    for name, section in virtual_networks(site).items():
        for part in address_ranges(site, name, section):
            if first := ipv4(part.ip or ""):
                yield int(first), int(first) + part.size - 1


def spare_address(site: Site) -> IPv4Address | None:
    """Return an address behind NAT that no virtual machine can get; None if there is none."""
    name = nat_network(site)
    side = site.networks[name].ipv4 if name is not None else None
    if side is None:
        return None
    taken = list(_leased(site))
    taken += [(int(vm_range.first), int(vm_range.last)) for vm_range in side.vm_ranges]
    gateway = int(side.gateway or 0)
    taken.append((gateway, gateway))
    free = int(side.subnet.network_address) + 1
    for first, last in sorted(taken):
        if first <= free <= last:
            free = last + 1
    return IPv4Address(free) if free < int(side.subnet.broadcast_address) else None


def network_below(site: Site, one: Wiring) -> str | None:
    """Return the site's network that a virtual network is on, also if only its bridge tells."""
    links = (link for node in site.resolved.values() for link in node.links if link.bridge)
    bridged = [link.network_name for link in links if link.bridge == one.bridge]
    return bridged[0] if bridged and one.below not in bridged else one.below


def guest_bridges(site: Site, node: ResolvedNode) -> list[str]:
    """Return the bridges on which a node has virtual machines, and no address."""
    bridges = [link.bridge for link in node.links]
    if Role.HYPERVISOR in node.roles:
        # A bridge without a device of OpenNebula or b2ct is the admin's own.
        made = (one.bridge for one in wirings(site).values() if one.is_tagged or one.phydev)
        bridges += [*made, "onebr*"]  # oned's names for the others
    if nat_network(site) is not None and {Role.CONTROL, Role.HYPERVISOR} & set(node.roles):
        bridges.append(NAT_BRIDGE)
    addressed = {link.interface for link in node.links if link.ip_versions}
    return [name for name in dict.fromkeys(bridges) if name and name not in addressed]


@once
def _guest_networks(site: Site) -> set[str | None]:
    return {network_below(site, one) for one in wirings(site).values()}


def guest_links(site: Site, node: ResolvedNode) -> list[str]:
    """Return the devices with which a node has an address among virtual machines.

    That of the service network is not among them: there they cannot be told from nodes.
    """
    networks = _guest_networks(site)
    service = node.service_link.interface if node.service_link else None
    return [
        link.interface
        for link in node.links
        if link.ip_versions and link.network_name in networks and link.interface != service
    ]
