"""Virtual networks and security groups, as the role ``opennebula_objects`` takes them."""

from __future__ import annotations

from collections.abc import Iterable
from ipaddress import IPv4Address, IPv6Address
from typing import Any

from b2ct.model import Network, Site
from b2ct.model.cloud import CloudNetwork, SecurityRule
from b2ct.model.cloud_resolved import address_ranges, bridge_of, guest_mtu


def group_rules(rules: Iterable[SecurityRule]) -> list[dict[str, Any]]:
    """Return the rules of a security group under OpenNebula's names."""
    names = {"direction": "rule_type", "ports": "range", "first": "ip"}
    return [
        {
            names.get(key, key): value
            for key, value in rule.model_dump(mode="json", exclude_none=True).items()
        }
        for rule in rules
    ]


def network_variable(site: Site, common: dict[str, Any], section: CloudNetwork) -> dict[str, Any]:
    """Return a virtual network.

    :param common: what every object has: its name, owner and attributes.
    """
    name = common["name"]
    own = {"vn_mad", "bridge", "clusters", "security_groups"}
    plain = common | section.model_dump(mode="json", exclude_none=True, include=own)
    below = section.network or name
    attributes: dict[str, Any] = {}
    if below in site.networks:
        attributes = _attributes(site, site.networks[below])
        bridge = bridge_of(site, below)
        if bridge is not None:
            plain.setdefault("bridge", bridge)
    plain["attributes"] = {**attributes, **plain.get("attributes", {})}
    if ranges := address_ranges(site, name, section):
        plain["ranges"] = [part.model_dump(mode="json", exclude_none=True) for part in ranges]
    return plain


def _attributes(site: Site, network: Network) -> dict[str, Any]:
    """Return the attributes of a network that OpenNebula passes on to virtual machines."""
    found: dict[str, Any] = {"GUEST_MTU": guest_mtu(site, network)}
    servers = [str(one) for one in site.site.dns.servers if isinstance(one, IPv4Address)]
    if network.ipv4 is not None:
        found["NETWORK_ADDRESS"] = str(network.ipv4.subnet.network_address)
        found["NETWORK_MASK"] = str(network.ipv4.subnet.netmask)
        if network.ipv4.gateway is not None:
            found["GATEWAY"] = str(network.ipv4.gateway)
    else:
        servers = [str(one) for one in site.site.dns.servers if isinstance(one, IPv6Address)]
    if network.ipv6 is not None and network.ipv6.gateway is not None:
        found["GATEWAY6"] = str(network.ipv6.gateway)
    if servers:
        found["DNS"] = " ".join(servers)
    return found
