"""Read a VM's ports, their addresses and their security groups from the VM's XML.

The meaning of each attribute is that of OpenNebula's own filter (src/vnm_mad/remotes/lib, releases
6.10 to 7.4). Values are parsed, so no text of a user reaches nft.
"""

import re
from collections.abc import Iterator
from ipaddress import IPv4Address, IPv6Address, ip_address
from typing import NamedTuple
from xml.etree.ElementTree import Element, SubElement

from .network_drivers import FILTERING, LEASES_ONLY
from .user_text import number_of, text_of

#: oned names a NIC's tap device one-VM-NIC, unless an admin sets TARGET.
PORT_PREFIX = "one-"
_IPV4_KEYS = ("IP", "VROUTER_IP")
_IPV6_KEYS = (
    *("IP6", "IP6_GLOBAL", "IP6_LINK", "IP6_ULA"),
    *("VROUTER_IP6", "VROUTER_IP6_GLOBAL", "VROUTER_IP6_LINK", "VROUTER_IP6_ULA"),
)
_PROTOCOLS = {"all": 0, "icmp": 1, "tcp": 6, "udp": 17, "ipsec": 50, "icmpv6": 58}
_MAX_PORT = 65535
_MAX_ICMP_TYPE = 255
#: Limits the time for which one VM can occupy its host's filter.
_MAX_FILTER_RULES = 4000


class Rule(NamedTuple):
    """What one rule of a security group allows. Zero, None or an empty list allows any value.

    ``ports`` and ``peers`` hold the first and last value of each range.
    """

    is_inbound: bool
    protocol: int
    ports: "list[tuple[int, int]]"
    icmp_type: "int | None"
    peers: "list[tuple[IPv4Address | IPv6Address, IPv4Address | IPv6Address]]"


class Port(NamedTuple):
    """The tap device of a NIC.

    ``ip_filter`` is YES, ``LEASES_ONLY`` or empty. ``rules`` is None if all traffic is allowed.
    ``is_arriving`` means that the VM is being migrated to this host. An overlay has only VMs.
    ``leased`` holds the first and last address of each range that follows ``LEASES_ONLY``.
    """

    vm_id: str
    name: str
    bridge: str
    mac: str
    has_mac_filter: bool
    ip_filter: str
    ipv4: "list[IPv4Address]"
    ipv6: "list[IPv6Address]"
    leased: "list[tuple[IPv4Address | IPv6Address, IPv4Address | IPv6Address]]"
    rules: "list[Rule] | None"
    is_arriving: bool
    is_on_overlay: bool


def network_part(vm: Element) -> Element:
    """Return a VM with only its ID, NICs, aliases and security group rules, so without secrets."""
    part = Element("VM")
    SubElement(part, "ID").text = str(int(text_of(vm, "ID")))
    template = SubElement(part, "TEMPLATE")
    for tag in ("NIC", "NIC_ALIAS", "SECURITY_GROUP_RULE"):
        template.extend(vm.findall(f"TEMPLATE/{tag}"))
    return part


def ports_of(vm: Element) -> "Iterator[Port]":
    """Yield the ports of a VM.

    :raises ValueError: a NIC has a malformed name or address, or the VM has too many rules.
    """
    groups = _rules_by_group(vm)
    rule_count = 0
    for nic in vm.findall("TEMPLATE/NIC"):
        if not text_of(nic, "VN_MAD"):
            continue
        name = text_of(nic, "TARGET")
        own_name = f"{PORT_PREFIX}{number_of(vm, 'ID')}-{number_of(nic, 'NIC_ID')}"
        is_foreign = name.startswith(PORT_PREFIX) and name != own_name
        if is_foreign or not re.fullmatch(r"[A-Za-z0-9_.-]{1,15}", name):
            raise ValueError(f"the NIC {own_name} cannot have the TARGET {name!r}")
        mac = text_of(nic, "MAC").lower()
        if not re.fullmatch(r"([0-9a-f]{2}:){5}[0-9a-f]{2}", mac):
            raise ValueError(f"the NIC {own_name} has the malformed MAC address {mac!r}")
        is_filtered = text_of(nic, "VN_MAD") in FILTERING
        ip_filter, *ranges = text_of(nic, "FILTER_IP_SPOOFING").upper().split() or [""]
        bounds = [text.partition("-") for text in ranges]
        rules = _rules(groups, nic) if is_filtered else None
        for rule in rules or ():
            rule_count += max(len(rule.ports), 1) * max(len(rule.peers), 1)
        if rule_count > _MAX_FILTER_RULES:
            raise ValueError(
                f"the security groups of the NICs up to {own_name} need {rule_count} filter rules,"
                f" but a VM may have {_MAX_FILTER_RULES}: use fewer rules, or wider port ranges"
            )
        yield Port(
            vm_id=text_of(vm, "ID"),
            name=name,
            bridge=text_of(nic, "BRIDGE"),
            mac=mac,
            has_mac_filter=is_filtered and text_of(nic, "FILTER_MAC_SPOOFING").upper() == "YES",
            ip_filter=ip_filter if is_filtered and ip_filter in ("YES", LEASES_ONLY) else "",
            ipv4=[IPv4Address(address) for address in _leases(vm, nic, _IPV4_KEYS)],
            ipv6=[IPv6Address(address) for address in _leases(vm, nic, _IPV6_KEYS)],
            leased=[(_address(first), _address(last)) for first, _, last in bounds],
            rules=rules,
            is_arriving=vm.get("arriving") is not None,
            is_on_overlay=text_of(nic, "VN_MAD") == "vxlan",
        )


def _leases(vm: Element, nic: Element, keys: "tuple[str, ...]") -> "Iterator[str]":
    """Yield the addresses that a NIC and its aliases have in these attributes."""
    holders = [nic]
    for alias in vm.findall("TEMPLATE/NIC_ALIAS"):
        # On another bridge, the same address can be somebody else's.
        is_on_bridge = text_of(alias, "BRIDGE") == text_of(nic, "BRIDGE")
        if is_on_bridge and number_of(alias, "PARENT_ID") == number_of(nic, "NIC_ID"):
            holders.append(alias)
    for holder in holders:
        for key in keys:
            address = text_of(holder, key)
            # Python accepts any text as the zone of an IPv6 address.
            if "%" in address:
                raise ValueError(f"{address!r} is not an address")
            if address:
                yield address


def _address(text: str) -> "IPv4Address | IPv6Address":
    """Parse an address, and drop its zone."""
    return ip_address(ip_address(text).packed)


def _rules_by_group(vm: Element) -> "dict[str, list[Rule]]":
    groups: dict[str, list[Rule]] = {}  # novermin
    for element in vm.findall("TEMPLATE/SECURITY_GROUP_RULE"):
        try:
            rule = _parse_rule(element)
        except (ValueError, KeyError):
            continue  # A rule that cannot be understood allows nothing.
        groups.setdefault(text_of(element, "SECURITY_GROUP_ID"), []).append(rule)
    return groups


def _rules(groups: "dict[str, list[Rule]]", nic: Element) -> "list[Rule] | None":
    """Return the rules of a NIC's security groups, or None if it has no group."""
    if not text_of(nic, "SECURITY_GROUPS"):
        return None
    rules = []
    for group_id in text_of(nic, "SECURITY_GROUPS").split(","):
        rules += groups.get(group_id, [])
    return rules


def _parse_rule(rule: Element) -> Rule:
    """Parse a rule; raise ValueError or KeyError if it is malformed or matches no address."""
    protocol = text_of(rule, "PROTOCOL").lower()
    ports = []
    if protocol in ("tcp", "udp") and text_of(rule, "RANGE"):
        for port_range in text_of(rule, "RANGE").split(","):
            first, _, last = port_range.partition(":")
            if not 0 <= int(first) <= int(last or first) <= _MAX_PORT:
                raise ValueError(port_range)
            ports.append((int(first), int(last or first)))
    icmp_type = None
    if protocol in ("icmp", "icmpv6") and text_of(rule, f"{protocol.upper()}_TYPE"):
        icmp_type = int(text_of(rule, f"{protocol.upper()}_TYPE"))
        if not 0 <= icmp_type <= _MAX_ICMP_TYPE:
            raise ValueError(icmp_type)
    peers = []
    if text_of(rule, "IP") or text_of(rule, "SIZE"):
        size = int(text_of(rule, "SIZE"))
        for key in ("IP", "IP6", "IP6_GLOBAL", "IP6_ULA"):
            if text_of(rule, key):
                start = _address(text_of(rule, key))
                peers.append(
                    (start, start + min(size - 1, 2**start.max_prefixlen - 1 - int(start)))
                )
        if not peers or size < 1:
            raise ValueError("no addresses")
    is_inbound = {"inbound": True, "outbound": False}[text_of(rule, "RULE_TYPE").lower()]
    return Rule(is_inbound, _PROTOCOLS[protocol], ports, icmp_type, peers)
