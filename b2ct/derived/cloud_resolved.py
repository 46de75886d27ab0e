"""Objects of OpenNebula that follow from other sections of the site file."""

from __future__ import annotations

from typing import Final

from b2ct.derived.once import once
from b2ct.model.networks.network import Network
from b2ct.model.opennebula.cloud import CloudNetwork, CloudRange
from b2ct.model.site import Site
from b2ct.model.types import Role
from b2ct.node.network_drivers import NAT_BRIDGE

#: What VXLAN adds to a packet.
VXLAN_BYTES: Final = 50


def virtual_networks(site: Site) -> dict[str, CloudNetwork]:
    """Return the virtual networks: those of the file, and one for each network with VM ranges."""
    named = site.opennebula.virtual_networks
    taken = {network.network or name for name, network in named.items()}
    derived = {
        name: CloudNetwork.model_validate({})
        for name, network in site.networks.items()
        if name not in taken and _has_vm_ranges(network)
    }
    return {**derived, **named}


def address_ranges(site: Site, name: str, section: CloudNetwork) -> tuple[CloudRange, ...]:
    """Return the address ranges of a virtual network, those of its network in the site by default.

    If IPv4 and IPv6 have one range each, they become a single range for both, so that a machine
    gets an address of each.
    """
    network = site.networks.get(section.network or name)
    if section.ranges is not None or network is None:
        return section.ranges or ()
    four = [
        {"ip": str(part.first), "size": int(part.last) - int(part.first) + 1}
        for part in (network.ipv4.vm_ranges if network.ipv4 else ())
        if part.first <= part.last  # the rules report the others
    ]
    six = [
        {
            "ip6": str(part.first),
            "prefix_length": network.ipv6.subnet.prefixlen,
            "size": int(part.last) - int(part.first) + 1,
        }
        for part in (network.ipv6.vm_ranges if network.ipv6 else ())
        if network.ipv6 is not None and part.first <= part.last
    ]
    if len(four) == len(six) == 1:
        size = min(int(str(four[0]["size"])), int(str(six[0]["size"])))
        found = [{"type": "IP4_6_STATIC", **four[0], **six[0], "size": size}]
    else:
        found = [
            *({"type": "IP4", **part} for part in four),
            *({"type": "IP6_STATIC", **part} for part in six),
        ]
    return tuple(CloudRange.model_validate(part) for part in found)


@once
def bridge_of(site: Site, network: str) -> str | None:
    """Return the bridge of the hypervisors on a network; None unless all use the same name."""
    if site.networks[network].nat:
        return NAT_BRIDGE
    found = {
        link.bridge
        for node in site.resolved.values()
        if Role.HYPERVISOR in node.roles
        for link in node.links
        if link.network_name == network and link.bridge
    }
    return found.pop() if len(found) == 1 else None


def nat_network(site: Site) -> str | None:
    """Return the name of the network with ``nat``; None if the site has none."""
    return next((name for name, network in site.networks.items() if network.nat), None)


def guest_mtu(site: Site, network: Network) -> int:
    """Return the MTU of the virtual machines on a network."""
    if not network.nat:
        return network.mtu
    room = (site.networks[name].mtu - VXLAN_BYTES for name in site.service_networks)
    # The devices of the role vm_network have the usual MTU.
    return min(network.mtu, 1500, *room)


def _has_vm_ranges(network: Network) -> bool:
    return any(side is not None and side.vm_ranges for side in (network.ipv4, network.ipv6))
