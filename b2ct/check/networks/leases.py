"""Rules that ensure that nothing else has an address that OpenNebula leases to VMs.

``networks.check_vm_ranges`` and the rules next to it validate the ranges in the ``networks``
section against their subnets.
"""

from __future__ import annotations

import contextlib
import re
from collections.abc import Iterator
from dataclasses import dataclass
from ipaddress import IPv4Address, IPv6Address, ip_address, ip_network
from typing import Final, Literal
from urllib.parse import urlsplit

from b2ct.check.networks.networks import IpConfig, ip_configs_of
from b2ct.check.networks.virtual_networks import virtual_network_path
from b2ct.check.report import Report
from b2ct.derived.cloud_resolved import address_ranges
from b2ct.derived.wiring import Wiring, wirings
from b2ct.documents.yaml_path import YamlPath
from b2ct.model import Site, as_addresses
from b2ct.model.opennebula.cloud import CloudRange

AddressKind = Literal["ip", "ip6", "mac"]
_ADDRESS_BITS: Final = {"ip": 32, "ip6": 128, "mac": 48}
_KIND_TITLES: Final = {"ip": "an IPv4 address", "ip6": "an IPv6 address", "mac": "a MAC address"}
#: The keys that each type of range needs; oned drops all others except ``mac``.
_KEYS_BY_RANGE_TYPE: Final = {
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
#: The fence agent options that hold the device's address.
FENCE_ADDRESS_OPTIONS: Final = ("ip", "ipaddr")


@dataclass(frozen=True)
class _LeasePool:
    """A contiguous block of IPv4, IPv6 or MAC addresses that a virtual network leases."""

    network: Wiring
    path: YamlPath
    kind: AddressKind
    first: int
    last: int

    @property
    def is_explicit(self) -> bool:
        """Whether the block is written in ``ranges``, rather than inherited from ``vm_ranges``."""
        return self.network.section.ranges is not None

    def __str__(self) -> str:
        first = _int_to_address(self.kind, self.first)
        last = _int_to_address(self.kind, self.last)
        return f"the range {first} to {last}"


@dataclass(frozen=True)
class _AddressHolder:
    """A node, router or server that has an address.

    ``checked_elsewhere`` means that other rules already keep the address out of ``vm_ranges``.
    ``network`` is the virtual network whose attributes name the address.
    """

    address: str
    title: str
    path: YamlPath
    checked_elsewhere: bool = False
    network: Wiring | None = None


def _address_to_int(kind: AddressKind, text: str) -> int | None:
    """Return an IP or MAC address as an integer, or None if it is not of that kind."""
    if kind == "mac":
        return int(text.replace(":", ""), 16) if _MAC.fullmatch(text) else None
    try:
        return int(IPv4Address(text) if kind == "ip" else IPv6Address(text))
    except ValueError:
        return None


def _int_to_address(kind: AddressKind, value: int) -> str:
    if kind == "mac":
        return value.to_bytes(6).hex(":")
    return str(IPv4Address(value) if kind == "ip" else IPv6Address(value))


def check_ranges(report: Report) -> None:
    """Check that each virtual network's address ranges are valid, and free to lease to VMs.

    A range must be inside its subnet, contain no address in use, and overlap no other range.
    """
    site = report.site
    networks = wirings(site).values()
    holders = [*_node_holders(site), *_service_holders(site)]
    for wiring in networks:
        holders.extend(_attribute_holders(site, wiring))
    earlier_pools: list[_LeasePool] = []
    for wiring in networks:
        for position, address_range in enumerate(address_ranges(site, wiring.name, wiring.section)):
            keys = ("ranges", position) if wiring.section.ranges is not None else ()
            pools = _lease_pools(
                report, wiring, virtual_network_path(site, wiring, *keys), address_range
            )
            # MAC addresses are derived from IP addresses, so report only a range's first problem.
            if not any(
                _report_unusable(report, pool)
                or _report_held_address(report, pool, holders)
                or _report_overlap(report, pool, earlier_pools)
                for pool in pools
            ):
                earlier_pools += pools


def _lease_pools(
    report: Report, wiring: Wiring, path: YamlPath, address_range: CloudRange
) -> list[_LeasePool]:
    """Return the blocks of IPv4, IPv6 and MAC addresses that an address range leases.

    If the range is malformed, report it and return an empty list. An IPv4 range without ``mac``
    gets the MAC addresses that oned derives from ``MAC_PREFIX`` and the IPv4 addresses.
    """
    required_keys = _KEYS_BY_RANGE_TYPE[address_range.type]
    for key in ("ip", "ip6", "prefix_length"):
        if key in required_keys and getattr(address_range, key) is None:
            report.problem(
                path, f"{key} is missing", f"a range of type {address_range.type} needs it"
            )
            return []
        if key not in required_keys and getattr(address_range, key) is not None:
            hint = "remove it, or choose the type that has it"
            report.fault(
                (*path, key), f"a range of type {address_range.type} does not use it", hint
            )
    pools = []
    kinds: tuple[AddressKind, ...] = ("ip", "ip6", "mac")
    for kind in kinds:
        text = getattr(address_range, kind) if kind in (*required_keys, "mac") else None
        if text is None:
            continue
        first = _address_to_int(kind, text)
        if first is None:
            hint = "write the first address alone"
            report.problem((*path, kind), f"{text!r} is not {_KIND_TITLES[kind]}", hint)
            return []
        last = first + address_range.size - 1
        if last >> _ADDRESS_BITS[kind]:  # the last address needs more bits than an address has
            report.problem((*path, "size"), "the range runs past the last address", "shorten it")
            return []
        pools.append(_LeasePool(wiring, path, kind, first, last))
    if address_range.mac is None and "ip" in required_keys:
        prefix = report.site.opennebula.settings.get("MAC_PREFIX", _MAC_PREFIX)
        if (mac_base := _address_to_int("mac", f"{prefix}:00:00:00:00")) is not None:
            ipv4_pool = pools[0]
            pools.append(
                _LeasePool(
                    wiring, path, "mac", mac_base + ipv4_pool.first, mac_base + ipv4_pool.last
                )
            )
    return pools


def _report_unusable(report: Report, pool: _LeasePool) -> bool:
    """Report a pool with addresses that no VM can have; return whether it has any.

    Only pools written in ``ranges`` are checked (``is_explicit``). Those inherited from
    ``vm_ranges`` have their own rules.
    """
    if not pool.is_explicit:
        return False
    reason = None
    if pool.kind == "mac":
        first_octet = pool.first >> 40
        reason = "is for multicast" if first_octet & 1 else None
    else:
        ends = [ip_address(_int_to_address(pool.kind, bound)) for bound in (pool.first, pool.last)]
        if any(end.is_multicast or end.is_unspecified for end in ends):
            reason = "is not for hosts"
        elif ip_config := _pool_ip_config(report.site, pool):
            for end in ends:
                if subnet_problem := ip_config.why_unusable(end):
                    reason = f"does not fit: {subnet_problem}"
                    break
    if reason:
        hint = "correct its first address or its size"
        report.problem(pool.path, f"{pool} {reason}", hint, depends_on=[("networks",)])
    return reason is not None


def _pool_ip_config(site: Site, pool: _LeasePool) -> IpConfig | None:
    """Return the subnet that a pool's VMs are configured with, or else one that contains it.

    The virtual network's NETWORK_ADDRESS and NETWORK_MASK take precedence over the subnet of the
    site network that carries it (``wiring.below``).
    """
    wiring = pool.network
    version = 4 if pool.kind == "ip" else 6
    first = ip_address(_int_to_address(pool.kind, pool.first))
    ip_configs = [
        ip_config for name, net in site.networks.items() for ip_config in ip_configs_of(name, net)
    ]
    by_network = {(ip_config.network, ip_config.version): ip_config for ip_config in ip_configs}
    underlying = by_network.get((wiring.below or "", version))
    address = wiring.section.text("NETWORK_ADDRESS")
    mask = wiring.section.text("NETWORK_MASK")
    if version == 4 and (address or mask) and (mask or underlying):
        with contextlib.suppress(ValueError):
            mask_or_prefix = mask or (underlying.subnet.prefixlen if underlying else 0)
            return IpConfig(
                wiring.name,
                4,
                ip_network(f"{address or first}/{mask_or_prefix}", strict=False),
                None,
                (),
            )
    return underlying or next(
        (ip_config for ip_config in ip_configs if first in ip_config.subnet), None
    )


def _report_held_address(report: Report, pool: _LeasePool, holders: list[_AddressHolder]) -> bool:
    """Report a pool that contains an address in use; return whether it contains one.

    ``holders`` are the nodes, routers and servers that have addresses. A conflict that the rules
    for ``vm_ranges`` already report counts, but is not reported twice.
    """
    for holder in holders:
        address_value = _address_to_int(pool.kind, holder.address)
        if address_value is None or not pool.first <= address_value <= pool.last:
            continue
        if holder.network is not None and _are_isolated(pool.network, holder.network):
            continue
        if pool.is_explicit or not holder.checked_elsewhere:
            report.problem(
                pool.path,
                f"{pool} holds {holder.address}, {holder.title} on line {report.line(holder.path)}",
                "shorten or move the range, or a VM will take the address",
                depends_on=[holder.path],
            )
        return True
    return False


def _report_overlap(report: Report, pool: _LeasePool, earlier_pools: list[_LeasePool]) -> bool:
    """Report a pool that overlaps an earlier one; return whether it does.

    An overlap between virtual networks on separate VLANs or VXLANs gets only a note.
    """
    for other_pool in earlier_pools:
        if (
            other_pool.kind != pool.kind
            or other_pool.last < pool.first
            or pool.last < other_pool.first
        ):
            continue
        wiring = pool.network
        other_wiring = other_pool.network
        both_inherited = not (pool.is_explicit or other_pool.is_explicit)
        if both_inherited and (wiring is other_wiring or wiring.below != other_wiring.below):
            return True  # reported by the rules for vm_ranges or for their subnets
        message = (
            f"{pool} overlaps {other_pool} of {other_wiring.name!r} on line"
            f" {report.line(other_pool.path)}"
        )
        if _are_isolated(wiring, other_wiring):
            hint = "that works only as long as no router or VM is on both networks"
            report.note(pool.path, message, hint)
        else:
            hint = "OpenNebula would hand addresses out twice: give each its own ranges"
            report.problem(pool.path, message, hint, depends_on=[other_pool.path])
        return True
    return False


def _are_isolated(wiring: Wiring, other_wiring: Wiring) -> bool:
    """Return whether two virtual networks are on separate VLANs or VXLANs, as for tenants.

    A virtual network that is carried by one of the site's networks (``below``) is never isolated.
    Without a ``vlan_id``, oned assigns a distinct one.
    """
    if (
        wiring is other_wiring
        or wiring.below
        or other_wiring.below
        or not (wiring.is_tagged and other_wiring.is_tagged)
    ):
        return False
    share_bridge = wiring.real_bridge is not None and wiring.real_bridge == other_wiring.real_bridge
    return not share_bridge and (wiring.vlan_id is None or wiring.vlan_id != other_wiring.vlan_id)


def held_addresses(site: Site) -> set[IPv4Address | IPv6Address]:
    """Return the IP addresses of all nodes, BMCs and other servers that the site file names."""
    addresses = set()
    for holder in (*_node_holders(site), *_service_holders(site)):
        with contextlib.suppress(ValueError):  # a name, or a MAC address
            addresses.add(ip_address(holder.address))
    return addresses


def _node_holders(site: Site) -> Iterator[_AddressHolder]:
    """Yield each node's fixed IP addresses, MAC addresses and fence device addresses."""
    for name, node in site.nodes.items():
        path: YamlPath = ("nodes", name)
        for network, value in node.addresses.items():
            for address in as_addresses(value).fixed.values():
                holder_path = (*path, "addresses", network)
                yield _AddressHolder(
                    str(address), f"the address of {name}", holder_path, checked_elsewhere=True
                )
        for nic, mac in node.macs.items():
            yield _AddressHolder(mac, f"the address of {nic} of {name}", (*path, "macs", nic))
        holder_path = (*path, "fence") if node.fence else ("hardware", node.hardware or "", "fence")
        for device in site.resolved[name].fence:
            for key in FENCE_ADDRESS_OPTIONS:
                if key in device.options:
                    yield _AddressHolder(
                        device.options[key], f"the fence device of {name}", holder_path
                    )


def _service_holders(site: Site) -> Iterator[_AddressHolder]:
    """Yield the addresses of gateways, VIPs and the external servers that site.yml names.

    ``checked_elsewhere`` is set for the addresses that other rules already keep out of
    ``vm_ranges``.
    """
    for name, network in site.networks.items():
        for ip_config in ip_configs_of(name, network):
            if ip_config.gateway is not None:
                yield _AddressHolder(
                    str(ip_config.gateway),
                    "the gateway",
                    (*ip_config.path, "gateway"),
                    checked_elsewhere=True,
                )
            for position, route in enumerate(ip_config.routes):
                yield _AddressHolder(
                    str(route.via),
                    "a router",
                    (*ip_config.path, "routes", position),
                    checked_elsewhere=True,
                )
        for vip, address in network.service_addresses.items():
            holder_path = ("networks", name, "service_addresses", vip)
            yield _AddressHolder(
                str(address), f"the virtual IP {vip!r}", holder_path, checked_elsewhere=True
            )
    for server in site.site.dns.servers:
        yield _AddressHolder(
            str(server), "a name server", ("site", "dns", "servers"), checked_elsewhere=True
        )
    for host in site.site.time_servers:
        yield _AddressHolder(
            host, "a time server", ("site", "time_servers"), checked_elsewhere=True
        )
    if site.site.proxy:
        yield _AddressHolder(_url_host(site.site.proxy.url), "the proxy", ("site", "proxy"))
    for nagios_server in site.monitoring.nagios:
        yield _AddressHolder(str(nagios_server), "a Nagios server", ("monitoring", "nagios"))
    if site.san and site.san.iscsi:
        for portal in site.san.iscsi.portals:
            portal_host = _url_host(f"//{portal}") or portal
            yield _AddressHolder(portal_host, "an iSCSI portal", ("san", "iscsi", "portals"))
    for name, node in site.resolved.items():
        yield _AddressHolder(
            _url_host(node.mirror), f"the mirror of {name}", ("install", "mirrors")
        )
    repository = _url_host(site.opennebula.repository)
    yield _AddressHolder(repository, "OpenNebula's repository", ("opennebula", "repository"))


def _url_host(url: str) -> str:
    """Return a URL's host, or an empty string if the URL is invalid or has none."""
    try:
        return urlsplit(url).hostname or ""
    except ValueError:
        return ""


def _attribute_holders(site: Site, wiring: Wiring) -> Iterator[_AddressHolder]:
    """Yield the gateways and name servers in a virtual network's attributes."""
    titles = {"GATEWAY": "the gateway", "GATEWAY6": "the gateway", "DNS": "a name server"}
    for key, title in titles.items():
        for address in (wiring.section.text(key) or "").split():
            yield _AddressHolder(
                address,
                title,
                virtual_network_path(site, wiring, "attributes", key),
                network=wiring,
            )
