"""The role ``lvs``: directors and servers of the service addresses."""

from __future__ import annotations

from typing import Any, Final

from b2ct.derived.lvs_resolved import (
    BalancedService,
    address_on,
    balanced_services,
    interface_on,
    vip_networks,
)
from b2ct.inventory.roles import cache, rocci
from b2ct.model import LvsKind, ResolvedNode, Site
from b2ct.model.ports import LVS_SYNC_PORT
from b2ct.model.service import Ports

#: VRRP's priority of the preferred director, and of the other one.
_PRIORITIES: Final = (150, 100)
_OWN: Final = (LvsKind.TCP, LvsKind.HTTP, LvsKind.HTTPS)


def clients(site: Site, service: BalancedService) -> tuple[str, ...]:
    """Return the networks that may use a service; empty if everybody may."""
    kind = service.section.kind
    if kind is LvsKind.SQUID:
        return tuple(cache.clients(site))
    if kind is LvsKind.ROCCI:
        return rocci.clients(site)
    if kind is LvsKind.FIREEDGE:
        return ()
    return tuple(map(str, service.section.clients)) or site.subnets


def _peer(site: Site, node: ResolvedNode) -> ResolvedNode | None:
    """Return the other director; None for a node that is not a director."""
    section = site.lvs
    if section is None or node.name not in section.directors:
        return None
    others = [name for name in section.directors if name != node.name]
    return site.resolved.get(others[0]) if others else None


def ports(site: Site, node: ResolvedNode) -> tuple[Ports, ...]:
    """Return the ports between the directors, and those for clients and health checks."""
    services = balanced_services(site)
    opened: list[Ports] = []
    peer = _peer(site, node)
    if peer is not None and services:
        sources = tuple(address_on(peer, network) for network in vip_networks(services))
        opened.append(Ports("LVS directors", (), sources, "vrrp"))
        opened.append(Ports("LVS connections", (LVS_SYNC_PORT,), sources, "udp"))
    seen: set[tuple[int, tuple[str, ...]]] = set()
    for service in services:
        answers = node in service.servers
        if not answers and not peer:
            continue
        # The roles of b2ct's own services have already opened their ports for these clients.
        if answers and service.section.kind not in _OWN:
            continue
        sources = clients(site, service)
        if answers and sources:
            sources = tuple(dict.fromkeys((*sources, *_directors(site, service))))
        if (service.port, sources) not in seen:
            seen.add((service.port, sources))
            opened.append(Ports(f"LVS {service.name}", (service.port,), sources))
    return tuple(opened)


def _directors(site: Site, service: BalancedService) -> list[str]:
    """Return the addresses from which the directors check the health of a server."""
    section = site.lvs
    names = section.directors if section is not None else ()
    return [address_on(site.resolved[name], service.network) for name in names]


def host_variables(site: Site, node: ResolvedNode) -> dict[str, Any]:
    """Return the services that a director balances, and the service addresses of a server."""
    services = balanced_services(site)
    section = site.lvs
    held = [str(service.address) for service in services if node in service.servers]
    peer = _peer(site, node)
    if section is None or not (held or peer):
        return {}
    variables: dict[str, Any] = {"lvs_held_addresses": list(dict.fromkeys(held))}
    if peer is None:
        return variables | {"lvs_director": False}
    return variables | {
        "lvs_director": True,
        "lvs_directors": sorted(section.directors),
        "lvs_instances": [
            {
                "name": network,
                "interface": interface_on(node, network),
                "source": address_on(node, network),
                "peer": address_on(peer, network),
                "priority": _PRIORITIES[section.directors.index(node.name)],
                "addresses": list(
                    dict.fromkeys(str(one.address) for one in services if one.network == network)
                ),
            }
            for network in vip_networks(services)
        ],
        "lvs_services": [_service(service) for service in services],
        "lvs_interval": section.interval,
        "lvs_timeout": section.timeout,
        "lvs_retries": section.retries,
        "lvs_advertise": section.advertise,
    }


def _service(service: BalancedService) -> dict[str, Any]:
    variables: dict[str, Any] = {
        "name": service.name,
        "instance": service.network,
        "address": str(service.address),
        "port": service.port,
        "mark": service.mark,
        "scheduler": service.section.scheduler.value,
        "persistence": service.section.persistence,
        "check": service.health_check.protocol,
        "servers": [
            {
                "name": server.name,
                "address": address_on(server, service.network),
                "weight": service.section.weights.get(server.name, 1),
            }
            for server in service.servers
        ],
    }
    if service.section.kind in (LvsKind.FIREEDGE, LvsKind.ROCCI):
        variables["active_standby"] = True
    if service.health_check.protocol != "tcp":
        variables["path"] = service.health_check.path
    if service.health_check.status is not None:
        variables["status"] = service.health_check.status
    return variables
