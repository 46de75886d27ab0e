"""The role ``network``: every network device of a node, as on its install medium."""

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
    return {"network_interfaces": [_variable(interface) for interface in interfaces(site, node)]}


def _variable(interface: Interface) -> dict[str, Any]:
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
    values: dict[str, Any] = {"dns": bool(ip.dns)}
    for version, address, gateway, default in (
        ("ipv4", ip.ipv4, ip.gateway4, ip.default4),
        ("ipv6", ip.ipv6, ip.gateway6, ip.default6),
    ):
        if address is None:
            continue
        if isinstance(address, str):
            side: dict[str, Any] = {"method": address}
        else:
            side = {"method": "static", "address": str(address)}
        if gateway:
            side["gateway"] = str(gateway)
        values[version] = {**side, "default": default}
    if ip.routes:
        values["routes"] = [{"to": str(route.to), "via": str(route.via)} for route in ip.routes]
    return values


def interfaces_of(
    host: str, variables: Sequence[Mapping[str, Any]], servers: Iterable[str], search: Iterable[str]
) -> tuple[Interface, ...]:
    """Return the devices that the role's variables describe, which ``group_vars`` may have set.

    Raises :class:`ValueError` for devices that cannot be set up.
    """
    if problems := "; ".join(_problems(variables)):
        raise ValueError(problems)
    return tuple(
        Interface(
            name=values["name"],
            layer=Layer(values["type"]),
            uuid=values.get("uuid") or connection_uuid(host, values["name"]),
            mtu=values.get("mtu") or 1500,
            ip=_ip(values, servers, search) if values.get("ipv4") or values.get("ipv6") else None,
            controller=values.get("controller"),
            mac=values.get("mac"),
            mode=BondMode(values["mode"]) if values.get("mode") else None,
            parent=values.get("parent"),
            vlan=values.get("vlan"),
            uplink=bool(values.get("uplink")),
            options=_options(values),
            infiniband=InfinibandMode(values["infiniband"]) if values.get("infiniband") else None,
        )
        for values in variables
    )


def _options(values: Mapping[str, Any]) -> dict[str, str]:
    return {name: str(value) for name, value in (values.get("options") or {}).items()}


def _problems(variables: Sequence[Mapping[str, Any]]) -> Iterator[str]:
    names = {values["name"] for values in variables}
    needed = {"bond": ["mode"], "vlan": ["parent", "vlan"]}
    for values in variables:
        for key in needed.get(values["type"], []):
            if not values.get(key):
                yield f"{values['name']} lacks its {key}"
        for key in ("controller", "parent"):
            if values.get(key) and values[key] not in names:
                yield f"{values[key]}, the {key} of {values['name']}, is not listed"
        if values.get("mode"):
            members = [one["name"] for one in variables if one.get("controller") == values["name"]]
            bond_problems = option_problems(BondMode(values["mode"]), _options(values), members)
            for option, message, hint in bond_problems:
                yield f"option {option} of {values['name']}: {message}, {hint}"
        for route in values.get("routes") or ():
            version = ip_network(route["to"]).version
            if ip_address(route["via"]).version != version or not values.get(f"ipv{version}"):
                yield f"the route to {route['to']} needs IPv{version} in via and on the device"


def _ip(values: Mapping[str, Any], servers: Iterable[str], search: Iterable[str]) -> IpConfig:
    sides: dict[str, Any] = {}
    for version in (4, 6):
        side = values.get(f"ipv{version}") or {}
        static = side.get("method") == "static"
        gateway = side.get("gateway")
        sides |= {
            f"ipv{version}": ip_interface(side["address"]) if static else side.get("method"),
            f"gateway{version}": ip_address(gateway) if gateway else None,
            f"default{version}": bool(side.get("default")),
        }
    has_dns = values.get("dns")
    return IpConfig(
        **sides,
        dns=tuple(map(ip_address, servers)) if has_dns else (),
        search=tuple(search) if has_dns else (),
        routes=tuple(Route(to=one["to"], via=one["via"]) for one in values.get("routes") or ()),
    )
