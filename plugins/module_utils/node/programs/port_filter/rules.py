"""The nftables rules of the port filter.

Each stage of the table ``b2ct_ports`` sets a bit in the mark of the frames that it inspects. The
table ``b2ct_latch`` drops a VM's frames that lack one, so a flush closes the ports.

The rules are written for Linux 4.18, whose bridge family has no connection tracking. br_netfilter
shows each packet to a table of the inet family, which marks those of known connections.
"""

from collections.abc import Iterable, Iterator
from fnmatch import fnmatchcase
from ipaddress import IPv4Network, IPv6Address, IPv6Network, collapse_addresses
from typing import Any

from ...network_drivers import LEASES_ONLY
from ...vm_ports import PORT_PREFIX, Port, Rule

TABLE = "b2ct_ports"
LATCH_TABLE = "b2ct_latch"

#: The marks of the role lvs have none of these bits.
_SOURCE, _OUTBOUND, _REACH, _INBOUND, _ESTABLISHED = (1 << bit for bit in (23, 26, 28, 29, 30))
MARK_BITS = _SOURCE | _OUTBOUND | _REACH | _INBOUND | _ESTABLISHED
_OTHER_BITS = 0xFFFFFFFF - MARK_BITS
_ANY_PORT = f'"{PORT_PREFIX}*"'
_IS_ESTABLISHED = f"meta mark & {_ESTABLISHED:#x} != 0"
_IS_NOT_IP = "ether type != { ip, ip6 }"
#: Frames for these addresses skip a bridge's prerouting hook, and go straight to the host.
_IS_LINK_LOCAL = "ether daddr & ff:ff:ff:ff:ff:f0 == 01:80:c2:00:00:00"
_DROP_LINK_LOCAL = f"iifname {_ANY_PORT} {_IS_LINK_LOCAL} drop"
_IS_TAGGED = "ether type { 0x8100, 0x88a8 }"
_OPENS_NO_CONNECTION = "tcp flags & (syn | ack) == ack"
#: The default of MAC_PREFIX in oned.conf.
_VM_MAC_PREFIX = "02:00:00:00:00:00"
_TARGET_MAC_PREFIX = "ether daddr & ff:ff:00:00:00:00"
_IS_BROADCAST = "ether daddr & 01:00:00:00:00:00 != 00:00:00:00:00:00"
_MONITOR_PORT = 4124
_VXLAN_PORTS = "{ 4789, 8472 }"
#: OneGate's proxy, multicast and broadcast.
_ON_LINK_SUBNETS = ("169.254.16.9", "224.0.0.0/3")
#: Nodes and devices have such addresses without being told.
_LINK_LOCAL_SUBNETS = ("169.254.0.0/16", "fe80::/10")
#: The operation BOOTREPLY, and the start of the client's MAC address (RFC 2131, section 2).
_DHCP_ANSWER_TO_NO_VM = "udp dport { 67, 68 } @th,64,8 2 @th,288,16 != 0x0200"
_DHCP_REQUEST = "ip saddr 0.0.0.0 ip daddr 255.255.255.255 udp sport 68 udp dport 67"
#: The target address of a neighbour solicitation or advertisement, in bits from the ICMPv6 header.
_ND_TARGET = "@th,64,128"


def filter_tables(
    ports: "list[Port]", inherited: "list[str]", site: "dict[str, Any]"
) -> "dict[str, dict[str, list[str]]]":
    """Return the filter's rules, by table and chain.

    :param inherited: ports without a record, whose VMs ran before the filter did. Only OpenNebula's
        own rules and those of ``site`` apply to them.
    :param site: the settings that the role opennebula_node has written.
    """
    known = [*(port.name for port in ports), *inherited]
    grouped = [port for port in ports if port.rules is not None]
    chains = {
        "sources": _source_stage(ports, known, site),
        "outbound": _outbound_stage(grouped),
        "reach": _reach_stage(ports, site),
        "inbound": _inbound_stage(grouped, known),
        "from_host": [_hook("output", 0), *_drop_unknown("oifname", known), _set_mark(_INBOUND)],
        "to_host": [_hook("input", -200), _DROP_LINK_LOCAL],
    }
    for stage, side in (("sources", "iifname"), ("inbound", "oifname")):
        # After the stage's hook and mark.
        chains[stage][2:2] = _tag_rules(side, ports, inherited, site)
    for port in ports:
        chains[_chain("sources", port)] = list(_source_rules(port))
    for port in grouped:
        chains[_chain("outbound", port)] = list(_group_rules(port, is_inbound=False))
        chains[_chain("inbound", port)] = list(_group_rules(port, is_inbound=True))
    tracking = [
        _hook("prerouting", -190),
        # The bridge hands a frame for LLDP's address to the host, without any hook of its own.
        f"iifname {_ANY_PORT} meta pkttype multicast drop",
        f"meta mark & {_SOURCE:#x} != 0 ct state established,related {_set_mark(_ESTABLISHED)}",
    ]
    return {f"inet {TABLE}": {"tracking": tracking}, f"bridge {TABLE}": chains}


def latch_table(*, is_owned: bool) -> str:
    """Return the commands that replace the latch.

    An owned table belongs to the process that loads it. No other process can change or flush it.
    """
    clear_marks = f"meta mark set meta mark & {_OTHER_BITS:#x}"
    chains = {
        "sources": [_hook("prerouting", -240), _require("iifname", _SOURCE)],
        "outbound": [_hook("prerouting", 200), _require("iifname", _OUTBOUND | _REACH)],
        "inbound": [_hook("postrouting", -300), _require("oifname", _INBOUND), clear_marks],
        "to_host": [_hook("input", -190), _DROP_LINK_LOCAL, clear_marks],
    }
    return replace_table(f"bridge {LATCH_TABLE}", chains, "\tflags owner\n" if is_owned else "")


def replace_table(name: str, chains: "dict[str, list[str]]", flags: str = "") -> str:
    """Return the commands that replace a table, or create it."""
    return f"add table {name}\ndelete table {name}\n{_definition(name, chains, flags)}"


def change_table(name: str, old: "dict[str, list[str]]", new: "dict[str, list[str]]") -> str:
    """Return the commands that turn a table's old chains into the new ones, and touch no other."""
    changed = {chain: rules for chain, rules in new.items() if rules != old.get(chain)}
    text = "".join(f"flush chain {name} {chain}\n" for chain in changed if chain in old)
    text += _definition(name, changed)
    for chain in sorted(old.keys() - new.keys()):
        text += f"flush chain {name} {chain}\ndelete chain {name} {chain}\n"
    return text


def _definition(name: str, chains: "dict[str, list[str]]", flags: str = "") -> str:
    text = f"table {name} {{\n{flags}"
    for chain, rules in chains.items():
        text += f"\tchain {chain} {{\n"
        text += "".join(f"\t\t{rule}\n" for rule in rules)
        text += "\t}\n"
    return text + "}\n"


def _hook(name: str, priority: int) -> str:
    """Return a base chain's first line. br_netfilter has the priority 0 in the bridge family."""
    return f"type filter hook {name} priority {priority}; policy accept;"


def _set_mark(bit: int) -> str:
    return f"meta mark set meta mark | {bit:#x}"


def _require(side: str, bits: int) -> str:
    return f"{side} {_ANY_PORT} meta mark & {bits:#x} != {bits:#x} drop"


def _set_of(values: "Iterable[object]") -> str:
    return "{ " + ", ".join(dict.fromkeys(map(str, values))) + " }"


def _names_of(ports: "list[Port]") -> str:
    return _set_of(f'"{port.name}"' for port in ports)


def _chain(stage: str, port: Port) -> str:
    return f"{stage}_{port.name}"


def _drop_unknown(side: str, known: "list[str]") -> "list[str]":
    if not known:
        return [f"{side} {_ANY_PORT} drop"]
    names = _set_of(f'"{name}"' for name in known)
    return [f"{side} {_ANY_PORT} {side} != {names} drop"]


def _dispatch(side: str, stage: str, ports: "list[Port]") -> "list[str]":
    """Return the rules that drop a port's frame unless the port's own chain accepts it."""
    if not ports:
        return []
    jumps = _set_of(f'"{port.name}" : jump {_chain(stage, port)}' for port in ports)
    return [f"{side} vmap {jumps}", f"{side} {_names_of(ports)} drop"]


def _tag_rules(
    side: str, ports: "list[Port]", inherited: "list[str]", site: "dict[str, Any]"
) -> "Iterator[str]":
    """Yield the rules that drop frames with a VLAN tag, which no other rule can look into."""
    # Hosts and guests read a frame of VLAN 0 as if it had no tag.
    yield f"{side} {_ANY_PORT} {_IS_TAGGED} @ll,112,16 & 0xfff == 0 drop"
    if site["all_tags"]:
        return
    exempt = list(inherited)
    for port in ports:
        vlans: list[int | str] = []  # novermin
        for bridge, entries in site["trunks"].items():
            vlans += entries if fnmatchcase(port.bridge, bridge) else []
        if vlans:
            exempt.append(port.name)
            yield f'{side} "{port.name}" ether type 0x88a8 drop'
            yield f'{side} "{port.name}" vlan id != {_set_of_ranges(vlans)} drop'
    for rule in _drop_unknown(side, exempt):
        yield f"{_IS_TAGGED} {rule}"


def _source_stage(ports: "list[Port]", known: "list[str]", site: "dict[str, Any]") -> "list[str]":
    """Return the first stage, which runs before the bridge learns a sender's MAC address."""
    rules = [
        _hook("prerouting", -250),
        f"meta mark set meta mark & {_OTHER_BITS:#x} | {_SOURCE:#x}",
        *_drop_unknown("iifname", known),
    ]
    # Even without spoofing filters, no VM may pass for a node: the nodes trust these addresses.
    ipv4 = [address for address in site["nodes"] if ":" not in address]
    ipv6 = [IPv6Address(address) for address in site["nodes"] if ":" in address]
    claims = []
    if ipv4:
        claims.append(f"arp saddr ip {_set_of(ipv4)}")
        claims.append(f"ip saddr {_set_of(ipv4)} ip daddr {_set_of(ipv4)}")
        claims.append(f"ip saddr {_set_of(ipv4)} {_IS_BROADCAST}")
    if ipv6:
        claims.append(f"icmpv6 type 136 {_ND_TARGET} {_set_of(map(hex, map(int, ipv6)))}")
        claims.append(f"ip6 saddr {_set_of(ipv6)} icmpv6 type 133-137")
        claims.append(f"ip6 saddr {_set_of(ipv6)} ip6 daddr {_set_of(ipv6)}")
        claims.append(f"ip6 saddr {_set_of(ipv6)} {_IS_BROADCAST}")
    rules += [f"iifname {_ANY_PORT} {claim} drop" for claim in claims]
    return rules + _dispatch("iifname", "sources", ports)


def _source_rules(port: Port) -> "Iterator[str]":
    """Yield the rules that bind a port to its own MAC and IP addresses."""
    if port.has_mac_filter:
        yield f"ether saddr != {port.mac} drop"
        yield f"{_IS_LINK_LOCAL} drop"
    # QEMU announces a migrated VM with RARP. The stage has dropped the forbidden VLAN tags.
    yield "ether type { 0x8035, 0x8100, 0x88a8 } accept"
    if port.has_mac_filter or port.ip_filter:
        # The kernel reads the addresses at the offsets that these lengths give.
        yield "arp hlen != 6 drop"
        yield "arp plen != 4 drop"
        # Further headers could push neighbour discovery out of the first fragment.
        yield "frag nexthdr { 0, 43, 44, 51, 60 } drop"
    if port.has_mac_filter:
        yield f"arp saddr ether != {port.mac} drop"
        # These messages have at most one option: the sender's MAC address, or a nonce (type 14).
        yield "icmpv6 type { 135, 136 } ip6 length != { 24, 32 } drop"
        yield "icmpv6 type { 133, 135, 136 } ip6 nexthdr != 58 drop"
        own_mac = "0x" + port.mac.replace(":", "")
        yield f"icmpv6 type {{ 135, 136 }} @th,192,8 != 14 @th,208,48 != {own_mac} drop"
        yield "icmpv6 type 133 ip6 length != { 8, 16 } drop"
        yield f"icmpv6 type 133 ip6 length 16 @th,80,48 != {own_mac} drop"
    if port.ip_filter == "YES" or (port.ip_filter and port.ipv4):
        yield from _ipv4_source_rules(port)
    for first, last in port.leased if port.ip_filter and not port.ipv4 else ():
        if not isinstance(first, IPv6Address):
            yield f"ip saddr {_range(first, last)} drop"
            yield f"arp saddr ip {_range(first, last)} drop"
            yield f"arp saddr ip 0.0.0.0 arp daddr ip {_range(first, last)} drop"
    if port.ip_filter:
        yield from _ipv6_source_rules(port)
    if port.ip_filter != "YES":
        yield "accept"


def _ipv4_source_rules(port: Port) -> "Iterator[str]":
    if port.ipv4:
        addresses = _set_of(port.ipv4)
        yield f"ip saddr {addresses} accept"
        yield f"arp saddr ip {addresses} accept"
        yield f"arp saddr ip 0.0.0.0 arp daddr ip {addresses} accept"
    yield f"{_DHCP_REQUEST} accept"
    yield "ether type { ip, arp } drop"


def _ipv6_source_rules(port: Port) -> "Iterator[str]":
    own = [*port.ipv6, _link_local_address(port.mac)]
    own_targets = _set_of(hex(int(address)) for address in own)
    # A router advertisement or a redirect would draw the other VMs' traffic.
    yield "icmpv6 type { 134, 137 } drop"
    if port.ip_filter == LEASES_ONLY:
        # Guests may choose random addresses. Those of leases have ff:fe in the middle of the
        # interface ID, and the low addresses are those of routers and static leases.
        yield f"icmpv6 type 136 {_ND_TARGET} != {own_targets} @th,152,16 0xfffe drop"
        yield f"icmpv6 type 136 {_ND_TARGET} != {own_targets} @th,128,32 0 drop"
        yield f"ip6 saddr != {_set_of(own)} @nh,152,16 0xfffe drop"
        yield f"ip6 saddr != {_set_of([*own, '::'])} @nh,128,32 0 drop"
        for first, last in port.leased:
            if isinstance(first, IPv6Address):
                is_leased = f"{_ND_TARGET} >= {int(first):#x} {_ND_TARGET} <= {int(last):#x}"
                yield f"icmpv6 type 136 {_ND_TARGET} != {own_targets} {is_leased} drop"
                yield f"ip6 saddr != {_set_of(own)} ip6 saddr {_range(first, last)} drop"
        return
    yield f"icmpv6 type 136 {_ND_TARGET} != {own_targets} drop"
    if port.ipv6:
        yield f"ip6 saddr {_set_of(port.ipv6)} accept"
    # Multicast listener reports (131, 143), router solicitations and neighbour discovery.
    yield f"ip6 saddr {own[-1]} icmpv6 type {{ 131, 133, 135, 136, 143 }} accept"
    yield "ip6 saddr :: icmpv6 type { 131, 133, 143 } accept"
    yield f"ip6 saddr :: icmpv6 type 135 {_ND_TARGET} {own_targets} accept"


def _link_local_address(mac: str) -> IPv6Address:
    """Return the link-local address that a MAC address gives (RFC 4291, appendix A)."""
    octets = bytearray.fromhex(mac.replace(":", ""))
    octets[0] ^= 2
    return IPv6Address(b"\xfe\x80" + bytes(6) + octets[:3] + b"\xff\xfe" + octets[3:])


def _outbound_stage(ports: "list[Port]") -> "list[str]":
    return [
        _hook("prerouting", 100),
        _set_mark(_OUTBOUND),
        f"{_IS_ESTABLISHED} accept",
        f"{_IS_NOT_IP} accept",
        "icmpv6 type { 133, 135, 136 } accept",
        *_dispatch("iifname", "outbound", ports),
    ]


def _inbound_stage(ports: "list[Port]", known: "list[str]") -> "list[str]":
    return [
        _hook("forward", 100),
        _set_mark(_INBOUND),
        *_drop_unknown("oifname", known),
        f"{_IS_ESTABLISHED} accept",
        f"{_IS_NOT_IP} accept",
        "icmpv6 type 134-137 accept",
        *_dispatch("oifname", "inbound", ports),
    ]


def _group_rules(port: Port, *, is_inbound: bool) -> "Iterator[str]":
    """Yield the rules that accept what a port's security groups allow in one direction."""
    if port.is_arriving:
        # This host does not know the VM's connections yet. It learns them from these segments.
        yield f"{_OPENS_NO_CONNECTION} accept"
    if port.ip_filter == "YES" and not is_inbound:
        yield f"{_DHCP_REQUEST} accept"
    for rule in port.rules or ():
        if rule.is_inbound != is_inbound:
            continue
        for traffic in _traffic_matches(rule):
            if not rule.peers:
                yield f"{traffic}accept"
            for first, last in rule.peers:
                family = "ip6" if isinstance(first, IPv6Address) else "ip"
                peer = "saddr" if is_inbound else "daddr"
                yield f"{family} {peer} {_range(first, last)} {traffic}accept"


def _traffic_matches(rule: Rule) -> "list[str]":
    """Return a match with a trailing space for each port range of a rule.

    They use no set, because the kernel takes longer for each set the more there are.
    """
    match = f"meta l4proto {rule.protocol} " if rule.protocol else ""
    if rule.icmp_type is not None:
        match += f"@th,0,8 {rule.icmp_type} "
    return [f"{match}th dport {ports} " for ports in _merged_ranges(rule.ports)] or [match]


def _merged_ranges(ranges: "list[tuple[int, int]]") -> "list[str]":
    """Return port ranges without overlaps, which older releases of nft refuse in a set."""
    merged: list[list[int]] = []  # novermin
    for first, last in sorted(ranges):
        if merged and first <= merged[-1][1] + 1:
            merged[-1][1] = max(merged[-1][1], last)
        else:
            merged.append([first, last])
    return [_range(first, last) for first, last in merged]


def _range(first: object, last: object) -> str:
    return f"{first}-{last}" if first != last else str(first)


def _set_of_ranges(entries: "list[int | str]") -> str:
    """Return the set of some numbers, and of ranges such as 40-49."""
    bounds = [str(entry).split("-") for entry in entries]
    return _set_of(_merged_ranges([(int(ends[0]), int(ends[-1])) for ends in bounds]))


def _reach_stage(ports: "list[Port]", site: "dict[str, Any]") -> "list[str]":
    """Return the stage that keeps VMs from opening connections to the site's equipment."""
    rules = [_hook("prerouting", 110), _set_mark(_REACH)]
    renamed = [port for port in ports if not port.name.startswith(PORT_PREFIX)]
    is_not_renamed = f"iifname != {_names_of(renamed)} " if renamed else ""
    rules += [f"iifname != {_ANY_PORT} {is_not_renamed}accept", f"{_IS_ESTABLISHED} accept"]
    rules += _from_ports([port for port in ports if port.is_on_overlay], "accept")
    rules += [
        # After a migration, this host has not seen the connections that nodes opened to the VM.
        f"{_OPENS_NO_CONNECTION} accept",
        *_control_port_rules(site),
    ]
    if not site["isolate"]:
        return rules
    rules += [
        *_impostor_rules(ports, site),
        "icmpv6 type 133-137 accept",
        "udp dport { 67, 547 } accept",  # DHCP
        f"{_IS_BROADCAST} udp dport 623 drop",  # IPMI
    ]
    # A node with DHCP has its ports opened in a whole subnet, which must not expose the equipment.
    wide = [entry for entry in site["open"] if "/" in entry["address"] and "sources" not in entry]
    for entry in site["open"]:
        rules += () if entry in wide else _exception_rules(entry, site["nodes"])
    rules += _target_rules([*site["nodes"], *site["equipment"]], "drop")
    for entry in wide:
        rules += _exception_rules(entry, site["nodes"])
    # Such a frame is for a VM, perhaps of a network outside site.yml, or for the NAT gateway.
    rules.append(f"{_TARGET_MAC_PREFIX} == {_VM_MAC_PREFIX} accept")
    rules += _target_rules([*site["vms"], *_ON_LINK_SUBNETS], "accept")
    return rules + _target_rules([*site["closed"], *_LINK_LOCAL_SUBNETS], "drop")


def _impostor_rules(ports: "list[Port]", site: "dict[str, Any]") -> "Iterator[str]":
    """Yield the rules that keep a VM with a spoofing filter from drawing the site's traffic."""
    filtered = [port for port in ports if port.ip_filter]
    yield from _from_ports(filtered, f"{_DHCP_ANSWER_TO_NO_VM} drop")
    gateways = [entry["address"] for entry in site["open"] if entry.get("name") == "gateway"]
    addresses = [address for address in (*gateways, *site["equipment"]) if ":" not in address]
    if addresses:
        subnets = collapse_addresses(IPv4Network(address, strict=False) for address in addresses)
        without_lease = [port for port in filtered if not port.ipv4]
        yield from _from_ports(without_lease, f"arp saddr ip {_set_of(subnets)} drop")


def _from_ports(ports: "list[Port]", rest: str) -> "list[str]":
    """Return a rule for the frames from these ports, if there are any."""
    return [f"iifname {_names_of(ports)} {rest}"] if ports else []


def _control_port_rules(site: "dict[str, Any]") -> "Iterator[str]":
    """Yield the rules that close migration and monitoring, which nothing authenticates.

    If a hypervisor has DHCP, the nodes' firewalls admit its whole subnet, and so the VMs in it.
    """
    yield f"{_IS_BROADCAST} udp dport {_MONITOR_PORT} drop"
    if site["dhcp"]:
        yield f"{_IS_BROADCAST} udp dport {_VXLAN_PORTS} drop"
    tcp_ports = _set_of(_merged_ranges([(_MONITOR_PORT, _MONITOR_PORT), tuple(site["migration"])]))
    for traffic in (f"tcp dport {tcp_ports}", f"udp dport {_MONITOR_PORT}"):
        yield from _target_rules(site["nodes"], f"{traffic} drop")
        for subnet in site["dhcp"]:
            vms = [other for other in site["vms"] if (":" in other) == (":" in subnet)]
            is_for_no_vm = f"{_TARGET_MAC_PREFIX} != {_VM_MAC_PREFIX} "
            is_for_no_vm += "".join(_target_rules(vms, "", operator="!= "))
            yield from _target_rules([subnet], f"{is_for_no_vm}{traffic} drop")


def _exception_rules(entry: "dict[str, Any]", nodes: "list[str]") -> "Iterator[str]":
    """Yield the rules for an entry of ``opennebula_node_open_ports``."""
    traffic = "" if entry["protocol"] == "all" else f"meta l4proto {entry['protocol']} "
    if entry.get("ports"):
        traffic += f"th dport {_set_of_ranges(entry['ports'])} "
    targets = nodes if entry["address"] == "nodes" else [entry["address"]]
    if "sources" not in entry:
        yield from _target_rules(targets, f"{traffic}accept")
    for source in entry.get("sources", ()):
        same_version = [target for target in targets if (":" in target) == (":" in source)]
        sender = f"{'ip6' if ':' in source else 'ip'} saddr {source}"
        yield from _target_rules(same_version, f"{sender} {traffic}accept")


def _target_rules(subnets: "list[str]", rest: str, operator: str = "") -> "list[str]":
    """Return a rule for packets to the IPv4 subnets, and one for those of IPv6."""
    ipv4 = [IPv4Network(subnet, strict=False) for subnet in subnets if ":" not in subnet]
    ipv6 = [IPv6Network(subnet, strict=False) for subnet in subnets if ":" in subnet]
    rules = []
    if ipv4:
        rules.append(f"ip daddr {operator}{_set_of(collapse_addresses(ipv4))} {rest}")
    if ipv6:
        rules.append(f"ip6 daddr {operator}{_set_of(collapse_addresses(ipv6))} {rest}")
    return rules
