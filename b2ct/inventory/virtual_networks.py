"""Virtual networks and security groups, as the role ``opennebula_objects`` takes them."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from ipaddress import IPv4Address, IPv6Address
from typing import Any

from b2ct.derived.cloud_resolved import address_ranges, guest_mtu
from b2ct.derived.vlans import reserved_ids, sriov_vlan
from b2ct.derived.wiring import KEEP_BRIDGE, Wiring, must_keep_bridge, parse_options, resolve_wiring
from b2ct.model import Network, Site
from b2ct.model.opennebula.cloud import FILTERING, CloudNetwork, CloudRange, SecurityRule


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
    wired = resolve_wiring(site, common["name"], section)
    own = {"vn_mad", "clusters", "security_groups"}
    plain = common | section.model_dump(mode="json", exclude_none=True, include=own)
    if wired.bridge is not None:
        plain["bridge"] = wired.bridge
    ranges = address_ranges(site, wired.name, section)
    attributes = {
        **(_attributes(site, site.networks[wired.below]) if wired.below else {}),
        **_tagging(wired),
        **against_spoofing(section, ranges),
        **plain.get("attributes", {}),
    }
    if tag := sriov_vlan(site, wired):
        attributes.setdefault("VLAN_ID", tag)
    switches = {KEEP_BRIDGE: must_keep_bridge(site, wired), "validate_vlan_id": wired.is_tagged}
    for switch, is_needed in switches.items():
        if is_needed and switch not in parse_options(section.text("CONF")):
            attributes["CONF"] = f"{attributes.get('CONF', '')},{switch}=true".lstrip(",")
    if wired.automatic:
        plain["reserved_ids"] = reserved_ids(site, wired)
    plain["attributes"] = attributes
    if ranges:
        plain["ranges"] = [part.model_dump(mode="json", exclude_none=True) for part in ranges]
    return plain


def _tagging(one: Wiring) -> dict[str, Any]:
    """Return what the drivers 802.1Q and vxlan need."""
    if not one.is_tagged:
        return {}
    found = {
        "PHYDEV": one.phydev,
        "VLAN_ID": one.vlan_id,
        "AUTOMATIC_VLAN_ID": "YES" if one.automatic else None,
        "MTU": one.mtu,
        "GUEST_MTU": one.mtu,
    }
    return {key: value for key, value in found.items() if value is not None}


def against_spoofing(section: CloudNetwork, ranges: Sequence[CloudRange]) -> dict[str, str]:
    """Let a machine send only from its own addresses, as far as OpenNebula knows them."""
    if section.vn_mad not in FILTERING:
        return {}
    found = {"FILTER_MAC_SPOOFING": "YES"}
    # With the other types a machine gets addresses from DHCP or a router: all would be dropped.
    if ranges and all(part.type in ("IP4", "IP6_STATIC", "IP4_6_STATIC") for part in ranges):
        found["FILTER_IP_SPOOFING"] = "YES"
    return found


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
    # Grid jobs look for the cache under the short names grid-wpad and wpad.
    found["SEARCH_DOMAIN"] = " ".join(site.site.search_domains)
    return found
