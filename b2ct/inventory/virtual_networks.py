"""Virtual networks and security groups, in the format of the role ``opennebula_objects``."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from ipaddress import ip_address
from typing import Any

from b2ct.derived.cloud_resolved import address_ranges, guest_mtu
from b2ct.derived.interfaces import name_servers
from b2ct.derived.vlans import reserved_ids, sriov_vlan
from b2ct.derived.wiring import KEEP_BRIDGE, Wiring, must_keep_bridge, parse_options, resolve_wiring
from b2ct.model import Network, Site
from b2ct.model.opennebula.cloud import FILTERING_DRIVERS, CloudNetwork, CloudRange, SecurityRule
from b2ct.shared.node.network_drivers import LEASES_ONLY


def security_group_rules(rules: Iterable[SecurityRule]) -> list[dict[str, Any]]:
    """Return a security group's rules, with the keys renamed to OpenNebula's."""
    opennebula_keys = {"direction": "rule_type", "ports": "range", "first": "ip"}
    renamed_rules = []
    for rule in rules:
        fields = rule.model_dump(mode="json", exclude_none=True)
        renamed_rules.append({opennebula_keys.get(key, key): fields[key] for key in fields})
    return renamed_rules


def network_variable(site: Site, common: dict[str, Any], section: CloudNetwork) -> dict[str, Any]:
    """Return a virtual network's entry for the role: bridge, attributes and address ranges.

    ``common`` holds the keys that every OpenNebula object has: name, owner and attributes. Those
    attributes override the ones that b2ct derives. ``network_wiring.below`` is the site network
    that carries this one, and ``automatic`` means that oned assigns the VLAN ID.
    """
    network_wiring = resolve_wiring(site, common["name"], section)
    network_fields = {"vn_mad", "clusters", "security_groups"}
    entry = common | section.model_dump(mode="json", exclude_none=True, include=network_fields)
    if network_wiring.bridge is not None:
        entry["bridge"] = network_wiring.bridge
    ranges = address_ranges(site, network_wiring.name, section)
    attributes = {
        **(
            _guest_attributes(site, site.networks[network_wiring.below])
            if network_wiring.below
            else {}
        ),
        **_tagging_attributes(network_wiring),
        **anti_spoofing_attributes(section, ranges),
        **entry.get("attributes", {}),
    }
    if vlan_id := sriov_vlan(site, network_wiring):
        attributes.setdefault("VLAN_ID", vlan_id)
    conf_options = {
        KEEP_BRIDGE: must_keep_bridge(site, network_wiring),
        "validate_vlan_id": network_wiring.is_tagged,
    }
    for option, is_needed in conf_options.items():
        if is_needed and option not in parse_options(section.text("CONF")):
            attributes["CONF"] = f"{attributes.get('CONF', '')},{option}=true".lstrip(",")
    if network_wiring.automatic:
        entry["reserved_ids"] = reserved_ids(site, network_wiring)
    entry["attributes"] = attributes
    if ranges:
        entry["ranges"] = [
            address_range.model_dump(mode="json", exclude_none=True) for address_range in ranges
        ]
    return entry


def _tagging_attributes(network_wiring: Wiring) -> dict[str, Any]:
    """Return the attributes that the drivers 802.1Q and vxlan need."""
    if not network_wiring.is_tagged:
        return {}
    attributes = {
        "PHYDEV": network_wiring.phydev,
        "VLAN_ID": network_wiring.vlan_id,
        "AUTOMATIC_VLAN_ID": "YES" if network_wiring.automatic else None,
        "MTU": network_wiring.mtu,
        "GUEST_MTU": network_wiring.mtu,
    }
    return {key: value for key, value in attributes.items() if value is not None}


def anti_spoofing_attributes(section: CloudNetwork, ranges: Sequence[CloudRange]) -> dict[str, str]:
    """Return the attributes that stop VMs from spoofing their MAC and static IP addresses."""
    if section.vn_mad not in FILTERING_DRIVERS:
        return {}
    attributes = {"FILTER_MAC_SPOOFING": "YES"}
    range_types = {address_range.type for address_range in ranges}
    if range_types and range_types <= {"IP4", "IP6_STATIC", "IP4_6_STATIC"}:
        attributes["FILTER_IP_SPOOFING"] = "YES"
    elif range_types - {"ETHER"}:
        # Some addresses come from DHCP or a router, so the strict filter would drop their packets.
        words = [LEASES_ONLY]
        for address_range in ranges:
            for first in map(ip_address, filter(None, (address_range.ip, address_range.ip6))):
                last = min(int(first) + address_range.size, 2**first.max_prefixlen) - 1
                words.append(f"{first}-{type(first)(last)}")
        attributes["FILTER_IP_SPOOFING"] = " ".join(words)
    return attributes


def _guest_attributes(site: Site, network: Network) -> dict[str, Any]:
    """Return the attributes of a network that OpenNebula passes on to VMs."""
    attributes: dict[str, Any] = {"GUEST_MTU": guest_mtu(site, network)}
    if network.ipv4 is not None:
        attributes["NETWORK_ADDRESS"] = str(network.ipv4.subnet.network_address)
        attributes["NETWORK_MASK"] = str(network.ipv4.subnet.netmask)
        if network.ipv4.gateway is not None:
            attributes["GATEWAY"] = str(network.ipv4.gateway)
    if network.ipv6 is not None and network.ipv6.gateway is not None:
        attributes["GATEWAY6"] = str(network.ipv6.gateway)
    if dns_servers := name_servers(site, {4 if network.ipv4 else 6}):
        attributes["DNS"] = " ".join(map(str, dns_servers))
    # Grid jobs look for the cache under the short names grid-wpad and wpad.
    attributes["SEARCH_DOMAIN"] = " ".join(site.site.search_domains)
    return attributes
