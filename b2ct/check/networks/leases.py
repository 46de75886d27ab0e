"""Rules about the addresses that OpenNebula hands out: nothing else has one of them.

``networks.vm_ranges`` and its neighbours judge the ranges of section ``networks`` by their subnet.
"""

from __future__ import annotations

import contextlib
import re
from collections.abc import Iterator
from dataclasses import dataclass
from ipaddress import IPv4Address, IPv6Address, ip_address, ip_network
from typing import Final, Literal
from urllib.parse import urlsplit

from b2ct.check.networks.networks import Side, sides
from b2ct.check.networks.virtual_networks import path_of
from b2ct.check.report import Report
from b2ct.derived.cloud_resolved import address_ranges
from b2ct.derived.wiring import Wiring, wirings
from b2ct.documents.yaml_path import YamlPath
from b2ct.model import Site, as_addresses
from b2ct.model.opennebula.cloud import CloudRange

Kind = Literal["ip", "ip6", "mac"]
_BITS: Final = {"ip": 32, "ip6": 128, "mac": 48}
_TITLES: Final = {"ip": "an IPv4 address", "ip6": "an IPv6 address", "mac": "a MAC address"}
#: The keys that each type of range needs; oned drops the others, but for ``mac``.
_NEEDED: Final = {
    "IP4": ("ip",),
    "IP4_6": ("ip",),
    "IP6_STATIC": ("ip6", "prefix_length"),
    "IP4_6_STATIC": ("ip", "ip6", "prefix_length"),
    "IP6": (),
    "ETHER": (),
}
_MAC: Final = re.compile(r"[0-9a-f]{2}(:[0-9a-f]{2}){5}", re.IGNORECASE)
#: Without ``mac``, a MAC address is ``MAC_PREFIX`` of oned.conf and the IPv4 address.
_MAC_PREFIX: Final = "02:00"
#: Options of fence agents with the address of the device.
FENCE_ADDRESSES: Final = ("ip", "ipaddr")


@dataclass(frozen=True)
class _Pool:
    """Addresses of one kind that a virtual network hands out."""

    network: Wiring
    path: YamlPath
    kind: Kind
    first: int
    last: int

    @property
    def is_written(self) -> bool:
        """Whether they are in ``ranges``, and not taken from ``vm_ranges``."""
        return self.network.section.ranges is not None

    def __str__(self) -> str:
        first = _text(self.kind, self.first)
        last = _text(self.kind, self.last)
        return f"the range {first} to {last}"


@dataclass(frozen=True)
class _Holder:
    """Something that has an address. ``judged``: other rules keep it out of ``vm_ranges``.

    ``network`` is the virtual network whose attributes name it.
    """

    address: str
    title: str
    path: YamlPath
    judged: bool = False
    network: Wiring | None = None


def _number(kind: Kind, text: str) -> int | None:
    if kind == "mac":
        return int(text.replace(":", ""), 16) if _MAC.fullmatch(text) else None
    try:
        return int(IPv4Address(text) if kind == "ip" else IPv6Address(text))
    except ValueError:
        return None


def _text(kind: Kind, number: int) -> str:
    if kind == "mac":
        return number.to_bytes(6).hex(":")
    return str(IPv4Address(number) if kind == "ip" else IPv6Address(number))


def ranges(report: Report) -> None:
    """Each range is well-formed, inside its subnet, and apart from all that has an address."""
    site = report.site
    networks = wirings(site).values()
    holders = [*_nodes(site), *_services(site)]
    for one in networks:
        holders.extend(_routers(site, one))
    earlier: list[_Pool] = []
    for one in networks:
        for position, part in enumerate(address_ranges(site, one.name, one.section)):
            keys = ("ranges", position) if one.section.ranges is not None else ()
            pools = _pools(report, one, path_of(site, one, *keys), part)
            # The MAC addresses follow from the others, so one fault of a range is enough.
            if not any(
                _outside(report, pool)
                or _taken(report, pool, holders)
                or _twice(report, pool, earlier)
                for pool in pools
            ):
                earlier += pools


def _pools(report: Report, one: Wiring, path: YamlPath, part: CloudRange) -> list[_Pool]:
    """Return the addresses of a range; none if it is malformed."""
    needed = _NEEDED[part.type]
    for key in ("ip", "ip6", "prefix_length"):
        if key in needed and getattr(part, key) is None:
            report.problem(path, f"{key} is missing", f"a range of type {part.type} needs it")
            return []
        if key not in needed and getattr(part, key) is not None:
            hint = "remove it, or choose the type that has it"
            report.fault((*path, key), f"a range of type {part.type} does not use it", hint)
    found = []
    kinds: tuple[Kind, ...] = ("ip", "ip6", "mac")
    for kind in kinds:
        text = getattr(part, kind) if kind in (*needed, "mac") else None
        if text is None:
            continue
        first = _number(kind, text)
        if first is None:
            hint = "write the first address alone"
            report.problem((*path, kind), f"{text!r} is not {_TITLES[kind]}", hint)
            return []
        last = first + part.size - 1
        if last >> _BITS[kind]:  # it has more bits than an address
            report.problem((*path, "size"), "the range runs past the last address", "shorten it")
            return []
        found.append(_Pool(one, path, kind, first, last))
    if part.mac is None and "ip" in needed:
        prefix = report.site.opennebula.settings.get("MAC_PREFIX", _MAC_PREFIX)
        if (high := _number("mac", f"{prefix}:00:00:00:00")) is not None:
            ipv4_pool = found[0]
            found.append(_Pool(one, path, "mac", high + ipv4_pool.first, high + ipv4_pool.last))
    return found


def _outside(report: Report, pool: _Pool) -> bool:
    """Report addresses that no machine can have."""
    if not pool.is_written:
        return False
    reason = None
    if pool.kind == "mac":
        first_octet = pool.first >> 40
        reason = "is for multicast" if first_octet & 1 else None
    else:
        ends = [ip_address(_text(pool.kind, number)) for number in (pool.first, pool.last)]
        if any(end.is_multicast or end.is_unspecified for end in ends):
            reason = "is not for hosts"
        elif ip_config := _side(report.site, pool):
            for end in ends:
                if subnet_problem := ip_config.unusable(end):
                    reason = f"does not fit: {subnet_problem}"
                    break
    if reason:
        hint = "correct its first address or its size"
        report.problem(pool.path, f"{pool} {reason}", hint, depends_on=[("networks",)])
    return reason is not None


def _side(site: Site, pool: _Pool) -> Side | None:
    """Return the subnet that the machines of a range are told, or else the site's that has it."""
    one = pool.network
    version = 4 if pool.kind == "ip" else 6
    first = ip_address(_text(pool.kind, pool.first))
    every = [side for name, net in site.networks.items() for side in sides(name, net)]
    own = next(
        (side for side in every if (side.network, side.version) == (one.below, version)), None
    )
    address = one.section.text("NETWORK_ADDRESS")
    mask = one.section.text("NETWORK_MASK")
    if version == 4 and (address or mask) and (mask or own):
        with contextlib.suppress(ValueError):
            length = mask or (own.subnet.prefixlen if own else 0)
            return Side(
                one.name, 4, ip_network(f"{address or first}/{length}", strict=False), None, ()
            )
    return own or next((side for side in every if first in side.subnet), None)


def _taken(report: Report, pool: _Pool, holders: list[_Holder]) -> bool:
    for holder in holders:
        number = _number(pool.kind, holder.address)
        if number is None or not pool.first <= number <= pool.last:
            continue
        if holder.network is not None and _are_apart(pool.network, holder.network):
            continue
        if pool.is_written or not holder.judged:
            report.problem(
                pool.path,
                f"{pool} holds {holder.address}, {holder.title} on line {report.line(holder.path)}",
                "shorten or move the range, or a VM will take the address",
                depends_on=[holder.path],
            )
        return True
    return False


def _twice(report: Report, pool: _Pool, earlier: list[_Pool]) -> bool:
    for other in earlier:
        if other.kind != pool.kind or other.last < pool.first or pool.last < other.first:
            continue
        one = pool.network
        two = other.network
        inherited = not (pool.is_written or other.is_written)
        if inherited and (one is two or one.below != two.below):
            return True  # reported with the vm_ranges, or with their subnets
        message = f"{pool} overlaps {other} of {two.name!r} on line {report.line(other.path)}"
        if _are_apart(one, two):
            hint = "that works only as long as no router or VM is on both networks"
            report.note(pool.path, message, hint)
        else:
            hint = "OpenNebula would hand addresses out twice: give each its own ranges"
            report.problem(pool.path, message, hint, depends_on=[other.path])
        return True
    return False


def _are_apart(one: Wiring, two: Wiring) -> bool:
    """Whether two virtual networks are VLANs or tunnels of their own, as tenants have them."""
    if one is two or one.below or two.below or not (one.is_tagged and two.is_tagged):
        return False
    shared = one.real_bridge is not None and one.real_bridge == two.real_bridge
    return not shared and (one.vlan_id is None or one.vlan_id != two.vlan_id)


def held_addresses(site: Site) -> set[IPv4Address | IPv6Address]:
    """Return the IP addresses of all nodes, boards and other servers that the site file names."""
    found = set()
    for holder in (*_nodes(site), *_services(site)):
        with contextlib.suppress(ValueError):  # a name, or a MAC address
            found.add(ip_address(holder.address))
    return found


def _nodes(site: Site) -> Iterator[_Holder]:
    for name, node in site.nodes.items():
        path: YamlPath = ("nodes", name)
        for network, value in node.addresses.items():
            for address in as_addresses(value).fixed.values():
                where = (*path, "addresses", network)
                yield _Holder(str(address), f"the address of {name}", where, judged=True)
        for card, mac in node.macs.items():
            yield _Holder(mac, f"the address of {card} of {name}", (*path, "macs", card))
        where = (*path, "fence") if node.fence else ("hardware", node.hardware or "", "fence")
        for device in site.resolved[name].fence:
            for key in FENCE_ADDRESSES:
                if key in device.options:
                    yield _Holder(device.options[key], f"the fence device of {name}", where)


def _services(site: Site) -> Iterator[_Holder]:
    for name, network in site.networks.items():
        for side in sides(name, network):
            if side.gateway is not None:
                yield _Holder(
                    str(side.gateway), "the gateway", (*side.path, "gateway"), judged=True
                )
            for position, route in enumerate(side.routes):
                yield _Holder(
                    str(route.via), "a router", (*side.path, "routes", position), judged=True
                )
        for vip, address in network.service_addresses.items():
            where = ("networks", name, "service_addresses", vip)
            yield _Holder(str(address), f"the virtual IP {vip!r}", where, judged=True)
    for server in site.site.dns.servers:
        yield _Holder(str(server), "a name server", ("site", "dns", "servers"), judged=True)
    for host in site.site.time_servers:
        yield _Holder(host, "a time server", ("site", "time_servers"), judged=True)
    if site.site.proxy:
        yield _Holder(_host(site.site.proxy.url), "the proxy", ("site", "proxy"))
    for watcher in site.monitoring.nagios:
        yield _Holder(str(watcher), "a Nagios server", ("monitoring", "nagios"))
    if site.san and site.san.iscsi:
        for portal in site.san.iscsi.portals:
            portal_host = _host(f"//{portal}") or portal
            yield _Holder(portal_host, "an iSCSI portal", ("san", "iscsi", "portals"))
    for name, node in site.resolved.items():
        yield _Holder(_host(node.mirror), f"the mirror of {name}", ("install", "mirrors"))
    repository = _host(site.opennebula.repository)
    yield _Holder(repository, "OpenNebula's repository", ("opennebula", "repository"))


def _host(url: str) -> str:
    try:
        return urlsplit(url).hostname or ""
    except ValueError:
        return ""


def _routers(site: Site, one: Wiring) -> Iterator[_Holder]:
    """Iterate over the routers and name servers in a virtual network's attributes."""
    titles = {"GATEWAY": "the gateway", "GATEWAY6": "the gateway", "DNS": "a name server"}
    for key, title in titles.items():
        for address in (one.section.text(key) or "").split():
            yield _Holder(address, title, path_of(site, one, "attributes", key), network=one)
