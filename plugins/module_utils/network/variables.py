"""Parse and check ``network_interfaces``, the variable of the role ``network``."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from ipaddress import (
    IPv4Address,
    IPv4Network,
    IPv6Address,
    IPv6Network,
    ip_address,
    ip_interface,
    ip_network,
)
from typing import Any, NamedTuple

from .bonding import option_problems
from .devices import BondMode, InfinibandMode, Interface, IpConfig, Layer, connection_uuid


class _Route(NamedTuple):
    to: IPv4Network | IPv6Network
    via: IPv4Address | IPv6Address


def parse_interfaces(
    host: str,
    entries: Sequence[Mapping[str, Any]],
    dns_servers: Iterable[str],
    search_domains: Iterable[str],
) -> tuple[Interface, ...]:
    """Parse the variable ``network_interfaces``, which ``group_vars`` may have overridden.

    Raises :class:`ValueError` for interfaces that cannot be set up.
    """
    if problems := "; ".join(_interface_problems(entries)):
        raise ValueError(problems)
    return tuple(
        Interface(
            name=entry["name"],
            layer=Layer(entry["type"]),
            uuid=entry.get("uuid") or connection_uuid(host, entry["name"]),
            mtu=entry.get("mtu") or 1500,
            ip=_parse_ip(entry, dns_servers, search_domains)
            if entry.get("ipv4") or entry.get("ipv6")
            else None,
            controller=entry.get("controller"),
            mac=entry.get("mac"),
            mode=BondMode(entry["mode"]) if entry.get("mode") else None,
            parent=entry.get("parent"),
            vlan=entry.get("vlan"),
            uplink=bool(entry.get("uplink")),
            options=_bond_options(entry),
            infiniband=InfinibandMode(entry["infiniband"]) if entry.get("infiniband") else None,
        )
        for entry in entries
    )


def _bond_options(entry: Mapping[str, Any]) -> dict[str, str]:
    return {name: str(value) for name, value in (entry.get("options") or {}).items()}


def _interface_problems(entries: Sequence[Mapping[str, Any]]) -> Iterator[str]:
    """Yield a message for each missing or inconsistent setting in ``network_interfaces``."""
    names = {entry["name"] for entry in entries}
    required_keys = {"bond": ["mode"], "vlan": ["parent", "vlan"]}
    for entry in entries:
        for key in required_keys.get(entry["type"], []):
            if not entry.get(key):
                yield f"{entry['name']} lacks its {key}"
        for key in ("controller", "parent"):
            if entry.get(key) and entry[key] not in names:
                yield f"{entry[key]}, the {key} of {entry['name']}, is not listed"
        if entry.get("mode"):
            members = [
                other["name"] for other in entries if other.get("controller") == entry["name"]
            ]
            bond_problems = option_problems(BondMode(entry["mode"]), _bond_options(entry), members)
            for option, message, hint in bond_problems:
                yield f"option {option} of {entry['name']}: {message}, {hint}"
        for route in entry.get("routes") or ():
            version = ip_network(route["to"]).version
            if ip_address(route["via"]).version != version or not entry.get(f"ipv{version}"):
                yield f"the route to {route['to']} needs IPv{version} in via and on the device"
            if "%" in str(route["via"]):
                yield f"{route['via']!r} has a zone index; write the address alone"


def _parse_ip(
    entry: Mapping[str, Any], dns_servers: Iterable[str], search_domains: Iterable[str]
) -> IpConfig:
    """Return the IP configuration of one entry of ``network_interfaces``."""
    ip_fields: dict[str, Any] = {}
    for version in (4, 6):
        ip_config = entry.get(f"ipv{version}") or {}
        is_static = ip_config.get("method") == "static"
        gateway = ip_config.get("gateway")
        ip_fields |= {
            f"ipv{version}": ip_interface(ip_config["address"])
            if is_static
            else ip_config.get("method"),
            f"gateway{version}": ip_address(gateway) if gateway else None,
            f"default{version}": bool(ip_config.get("default")),
        }
    has_dns = entry.get("dns")
    return IpConfig(
        **ip_fields,
        dns=tuple(map(ip_address, dns_servers)) if has_dns else (),
        search=tuple(search_domains) if has_dns else (),
        routes=tuple(
            _Route(ip_network(route["to"]), ip_address(route["via"]))
            for route in entry.get("routes") or ()
        ),
    )
