"""The role ``network``: every network interface of a node, as its installer sets it up."""

from __future__ import annotations

from typing import Any

from b2ct.derived.interfaces import interfaces
from b2ct.model import ResolvedNode, Site
from b2ct.shared.network.devices import Interface, IpConfig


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
