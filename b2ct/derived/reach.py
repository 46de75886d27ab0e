"""The addresses and interfaces of the site that the firewalls must close to VMs."""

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
from b2ct.derived.equipment import infrastructure_endpoints, parse_ipv4
from b2ct.derived.once import cache_per_site
from b2ct.derived.wiring import Wiring, wirings
from b2ct.model.resolved import ResolvedNode
from b2ct.model.site import Site
from b2ct.model.types import Role
from b2ct.shared.node.network_drivers import NAT_BRIDGE

#: The ranges that are not on the internet: this host, private (RFC 1918), shared (RFC 6598),
#: link-local, benchmarking (RFC 2544), multicast and reserved.
_NON_PUBLIC_SUBNETS: Final = (
    *("0.0.0.0/8", "127.0.0.0/8", "10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16"),
    *("100.64.0.0/10", "169.254.0.0/16", "198.18.0.0/15", "224.0.0.0/3"),
)
_MAX_IPV4_ADDRESS: Final = (1 << 32) - 1


def blocked_subnets(site: Site) -> list[IPv4Network]:
    """Return the subnets that VMs behind NAT must not reach: the site's and non-public ones."""
    subnets = [
        IPv4Network(subnet) for subnet in (*_NON_PUBLIC_SUBNETS, *site.subnets) if ":" not in subnet
    ]
    # Block DNS and NTP servers too: the list of open ports allows just their own ports.
    hosts = [*map(str, site.site.dns.servers), *site.site.time_servers]
    hosts += [server.host for server in infrastructure_endpoints(site)]
    subnets += [IPv4Network(host) for host in hosts if parse_ipv4(host)]
    # While a VPN is down, traffic for the peer site must not be routed to the internet.
    if site.vpn:
        for peer in site.vpn.sites.values():
            subnets += peer.subnets
    return list(collapse_addresses([*subnets, *leased_subnets(site)]))


def leased_subnets(site: Site) -> Iterator[IPv4Network]:
    """Yield subnets that cover the IPv4 address ranges of all virtual networks."""
    for first, last in _lease_ranges(site):
        yield from summarize_address_range(
            IPv4Address(first), IPv4Address(min(last, _MAX_IPV4_ADDRESS))
        )


def _lease_ranges(site: Site) -> Iterator[tuple[int, int]]:
    """Yield the first and last IPv4 address, as integers, of each virtual network range."""
    for name, section in virtual_networks(site).items():
        for address_range in address_ranges(site, name, section):
            if first := parse_ipv4(address_range.ip or ""):
                yield int(first), int(first) + address_range.size - 1


def spare_address(site: Site) -> IPv4Address | None:
    """Return the NAT network's first address that is neither for VMs nor the gateway, or None."""
    name = nat_network(site)
    ipv4_network = site.networks[name].ipv4 if name is not None else None
    if ipv4_network is None:
        return None
    used_ranges = list(_lease_ranges(site))
    used_ranges += [
        (int(vm_range.first), int(vm_range.last)) for vm_range in ipv4_network.vm_ranges
    ]
    gateway = int(ipv4_network.gateway or 0)
    used_ranges.append((gateway, gateway))
    candidate = int(ipv4_network.subnet.network_address) + 1
    for first, last in sorted(used_ranges):
        if first <= candidate <= last:
            candidate = last + 1
    return (
        IPv4Address(candidate) if candidate < int(ipv4_network.subnet.broadcast_address) else None
    )


def underlying_network(site: Site, wiring: Wiring) -> str | None:
    """Return the name of the site network that carries a virtual network, or None.

    That is the network from site.yml (``wiring.below``), unless the nodes connect the virtual
    network's bridge only to other networks. Then it is the first of those.
    """
    links = (link for node in site.resolved.values() for link in node.links if link.bridge)
    networks_on_bridge = [link.network_name for link in links if link.bridge == wiring.bridge]
    return (
        networks_on_bridge[0]
        if networks_on_bridge and wiring.below not in networks_on_bridge
        else wiring.below
    )


def guest_bridges(site: Site, node: ResolvedNode) -> list[str]:
    """Return a node's bridges that carry VMs, and on which the node has no address."""
    bridges = [link.bridge for link in node.links]
    if Role.HYPERVISOR in node.roles:
        # If neither OpenNebula nor b2ct puts a device into a bridge, it is the admin's own.
        managed_bridges = (
            wiring.bridge for wiring in wirings(site).values() if wiring.is_tagged or wiring.phydev
        )
        # oned's names for bridges that site.yml does not name
        bridges += [*managed_bridges, "onebr*"]
    if nat_network(site) is not None and {Role.CONTROL, Role.HYPERVISOR} & set(node.roles):
        bridges.append(NAT_BRIDGE)
    with_address = {link.interface for link in node.links if link.ip_versions}
    return [name for name in dict.fromkeys(bridges) if name and name not in with_address]


@cache_per_site
def _guest_networks(site: Site) -> set[str | None]:
    """Return the names of the site networks that carry virtual networks."""
    return {underlying_network(site, wiring) for wiring in wirings(site).values()}


def guest_facing_interfaces(site: Site, node: ResolvedNode) -> list[str]:
    """Return the interfaces on which a node has an address in a network with VMs.

    The service network's interface is excluded, because VMs cannot be told from nodes there.
    """
    networks = _guest_networks(site)
    service_interface = node.service_link.interface if node.service_link else None
    return [
        link.interface
        for link in node.links
        if link.ip_versions
        and link.network_name in networks
        and link.interface != service_interface
    ]
