"""The role ``lvs``: the directors and real servers behind the virtual IPs."""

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
_VRRP_PRIORITIES: Final = (150, 100)
_CUSTOM_KINDS: Final = (LvsKind.TCP, LvsKind.HTTP, LvsKind.HTTPS)


def client_networks(site: Site, service: BalancedService) -> tuple[str, ...]:
    """Return the networks that may use a service; empty if everybody may."""
    kind = service.section.kind
    if kind is LvsKind.SQUID:
        return tuple(cache.client_networks(site))
    if kind is LvsKind.ROCCI:
        return rocci.client_networks(site)
    if kind is LvsKind.FIREEDGE:
        return ()
    return tuple(map(str, service.section.clients)) or site.subnets


def _peer_director(site: Site, node: ResolvedNode) -> ResolvedNode | None:
    """Return the other director; None for a node that is not a director."""
    section = site.lvs
    if section is None or node.name not in section.directors:
        return None
    others = [name for name in section.directors if name != node.name]
    return site.resolved.get(others[0]) if others else None


def ports(site: Site, node: ResolvedNode) -> tuple[Ports, ...]:
    """Return the ports that LVS needs on a director or a real server.

    A director opens VRRP and connection sync to the other director, and each service's port to its
    clients. A real server opens a custom service's port to the clients and to the directors' health
    checks. Empty ``sources`` allow everybody.
    """
    services = balanced_services(site)
    open_ports: list[Ports] = []
    peer = _peer_director(site, node)
    if peer is not None and services:
        sources = tuple(address_on(peer, network) for network in vip_networks(services))
        open_ports.append(Ports("LVS directors", (), sources, "vrrp"))
        open_ports.append(Ports("LVS connections", (LVS_SYNC_PORT,), sources, "udp"))
    opened_already: set[tuple[int, tuple[str, ...]]] = set()
    for service in services:
        is_real_server = node in service.servers
        if not is_real_server and not peer:
            continue
        # The roles of b2ct's own services have already opened their ports for these clients.
        if is_real_server and service.section.kind not in _CUSTOM_KINDS:
            continue
        sources = client_networks(site, service)
        if is_real_server and sources:
            sources = tuple(dict.fromkeys((*sources, *_director_addresses(site, service))))
        if (service.port, sources) not in opened_already:
            opened_already.add((service.port, sources))
            open_ports.append(Ports(f"LVS {service.name}", (service.port,), sources))
    return tuple(open_ports)


def _director_addresses(site: Site, service: BalancedService) -> list[str]:
    """Return the addresses from which the directors check the health of a server."""
    section = site.lvs
    names = section.directors if section is not None else ()
    return [address_on(site.resolved[name], service.network) for name in names]


def host_variables(site: Site, node: ResolvedNode) -> dict[str, Any]:
    """Return the services that a director balances, and the VIPs that a real server holds."""
    services = balanced_services(site)
    section = site.lvs
    held_vips = [str(service.address) for service in services if node in service.servers]
    peer = _peer_director(site, node)
    if section is None or not (held_vips or peer):
        return {}
    variables: dict[str, Any] = {"lvs_held_addresses": list(dict.fromkeys(held_vips))}
    if peer is None:
        return variables | {"lvs_director": False}
    instances = []
    for network in vip_networks(services):
        vips = [str(service.address) for service in services if service.network == network]
        instances.append(
            {
                "name": network,
                "interface": interface_on(node, network),
                "source": address_on(node, network),
                "peer": address_on(peer, network),
                "priority": _VRRP_PRIORITIES[section.directors.index(node.name)],
                "addresses": list(dict.fromkeys(vips)),
            }
        )
    return variables | {
        "lvs_director": True,
        "lvs_directors": sorted(section.directors),
        "lvs_instances": instances,
        "lvs_services": [_service_variables(service) for service in services],
        "lvs_interval": section.interval,
        "lvs_timeout": section.timeout,
        "lvs_retries": section.retries,
        "lvs_advertise": section.advertise,
    }


def _service_variables(service: BalancedService) -> dict[str, Any]:
    """Return one entry of ``lvs_services``: VIP, scheduler, health check and real servers.

    ``instance`` names the VRRP instance, one per network, and ``mark`` is the service's fwmark.
    """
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
