"""The role ``network``: every network interface of a node, as its installer sets it up."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from ipaddress import ip_address, ip_interface, ip_network
from typing import Any

from b2ct.derived.interfaces import Interface, IpConfig, Layer, connection_uuid, interfaces
from b2ct.model import BondMode, ResolvedNode, Site
from b2ct.model.networks.bonding import option_problems
from b2ct.model.networks.network import InfinibandMode, Route


def site_variables(site: Site) -> dict[str, Any]:
    """Return the name servers, which are the same everywhere."""
    return {
        "network_dns_servers": [str(server) for server in site.site.dns.servers],
        "network_dns_search": list(site.site.search_domains),
    }


def host_variables(site: Site, node: ResolvedNode) -> dict[str, Any]:
    """Return the network devices of one node, in any order."""
    return {
        "network_interfaces": [
            _interface_variables(interface) for interface in interfaces(site, node)
        ]
    }


def _interface_variables(interface: Interface) -> dict[str, Any]:
    """Return one entry of ``network_interfaces``, without the unset values."""
    values = {
        "name": interface.name,
        "type": interface.layer.value,
        "uuid": interface.uuid,
        "mtu": interface.mtu,
        "mac": interface.mac,
        "controller": interface.controller,
        "mode": interface.mode.value if interface.mode else None,
        "options": dict(interface.options) or None,
        "infiniband": interface.infiniband.value if interface.infiniband else None,
        "parent": interface.parent,
        "vlan": interface.vlan,
        "uplink": interface.uplink or None,
        **(_ip_variables(interface.ip) if interface.ip else {}),
    }
    return {key: value for key, value in values.items() if value is not None}


def _ip_variables(ip: IpConfig) -> dict[str, Any]:
    """Return the IPv4, IPv6, DNS and route keys of an entry of ``network_interfaces``.

    An address that is a string is a method: ``dhcp`` or ``auto``.
    """
    values: dict[str, Any] = {"dns": bool(ip.dns)}
    for version, address, gateway, is_default_route in (
        ("ipv4", ip.ipv4, ip.gateway4, ip.default4),
        ("ipv6", ip.ipv6, ip.gateway6, ip.default6),
    ):
        if address is None:
            continue
        if isinstance(address, str):
            ip_config: dict[str, Any] = {"method": address}
        else:
            ip_config = {"method": "static", "address": str(address)}
        if gateway:
            ip_config["gateway"] = str(gateway)
        values[version] = {**ip_config, "default": is_default_route}
    if ip.routes:
        values["routes"] = [{"to": str(route.to), "via": str(route.via)} for route in ip.routes]
    return values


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
            Route(to=route["to"], via=route["via"]) for route in entry.get("routes") or ()
        ),
    )
