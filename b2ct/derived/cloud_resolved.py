"""OpenNebula objects that are derived from other sections of site.yml."""

from __future__ import annotations

from typing import Any, Final

from b2ct.derived.once import cache_per_site
from b2ct.model.networks.network import Network
from b2ct.model.opennebula.cloud import CloudNetwork, CloudRange
from b2ct.model.site import Site
from b2ct.model.types import Role
from b2ct.shared.node.network_drivers import NAT_BRIDGE

#: The number of bytes that VXLAN encapsulation adds to a packet.
VXLAN_OVERHEAD_BYTES: Final = 50


def virtual_networks(site: Site) -> dict[str, CloudNetwork]:
    """Return OpenNebula's virtual networks by name.

    These are the ones declared in site.yml, plus a default one for each site network that has VM
    address ranges and that no declared one uses.
    """
    declared = site.opennebula.virtual_networks
    used_networks = {network.network or name for name, network in declared.items()}
    derived = {
        name: CloudNetwork.model_validate({})
        for name, network in site.networks.items()
        if name not in used_networks and _has_vm_ranges(network)
    }
    return {**derived, **declared}


def address_ranges(site: Site, name: str, section: CloudNetwork) -> tuple[CloudRange, ...]:
    """Return a virtual network's address ranges; by default, its site network's VM ranges.

    If IPv4 and IPv6 have one range each, they are merged into one dual-stack range, so that a VM
    gets an address of each family.
    """
    network = site.networks.get(section.network or name)
    if section.ranges is not None or network is None:
        return section.ranges or ()
    ranges: list[dict[str, Any]] = []
    for version, settings in network.ip_settings.items():
        for vm_range in settings.vm_ranges:
            size = int(vm_range.last) - int(vm_range.first) + 1
            if size < 1:
                continue  # validation reports reversed ranges
            if version == 4:
                ranges.append({"type": "IP4", "ip": str(vm_range.first), "size": size})
            else:
                ipv6 = {"ip6": str(vm_range.first), "prefix_length": settings.subnet.prefixlen}
                ranges.append({"type": "IP6_STATIC", **ipv6, "size": size})
    if [address_range["type"] for address_range in ranges] == ["IP4", "IP6_STATIC"]:
        size = min(address_range["size"] for address_range in ranges)
        ranges = [{**ranges[0], **ranges[1], "type": "IP4_6_STATIC", "size": size}]
    return tuple(CloudRange.model_validate(address_range) for address_range in ranges)


@cache_per_site
def bridge_of(site: Site, network: str) -> str | None:
    """Return the hypervisors' bridge on a network; None unless all use the same name."""
    if site.networks[network].nat:
        return NAT_BRIDGE
    bridge_names = {
        link.bridge
        for node in site.resolved.values()
        if Role.HYPERVISOR in node.roles
        for link in node.links
        if link.network_name == network and link.bridge
    }
    return bridge_names.pop() if len(bridge_names) == 1 else None


def nat_network(site: Site) -> str | None:
    """Return the name of the network with ``nat``; None if the site has none."""
    return next((name for name, network in site.networks.items() if network.nat), None)


def guest_mtu(site: Site, network: Network) -> int:
    """Return the MTU of the VMs on a network.

    A NAT network is carried over VXLAN, so its MTU must leave space for that header on each of the
    site's service networks.
    """
    if not network.nat:
        return network.mtu
    vxlan_mtus = (site.networks[name].mtu - VXLAN_OVERHEAD_BYTES for name in site.service_networks)
    # The devices that the role vm_network creates have the default MTU of 1500.
    return min(network.mtu, 1500, *vxlan_mtus)


def _has_vm_ranges(network: Network) -> bool:
    return any(settings.vm_ranges for settings in network.ip_settings.values())
