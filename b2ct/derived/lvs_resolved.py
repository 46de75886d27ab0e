"""The load-balanced services of the ``lvs`` section, with defaults, for checks and variables."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from ipaddress import IPv4Address, IPv4Interface
from typing import Final

from b2ct.derived.rocci import rocci_nodes
from b2ct.model.networks.lvs import LvsKind, LvsService
from b2ct.model.ports import HTTPS_PORT, SQUID_PORT
from b2ct.model.resolved import ResolvedNode
from b2ct.model.site import Site
from b2ct.model.types import Role

#: The firewall mark of the first service; the directors' kernels identify services by these marks.
#: It is below 2**31, because ipvsadm prints larger marks as negative numbers.
FIRST_MARK: Final = 0x0B2C7001
#: The path to request, and the HTTP status of a healthy server. squid answers 400 (Bad Request) to
#: a request without a server name. rOCCI's nginx answers 401 (Unauthorized) if rOCCI-server and
#: oned run on its node.
_HEALTH_CHECKS: Final[dict[LvsKind, tuple[str, int | None]]] = {
    LvsKind.SQUID: ("/", 400),
    LvsKind.FIREEDGE: ("/fireedge/sunstone", None),
    LvsKind.ROCCI: ("/health", 401),
}
_PROTOCOLS: Final = {
    LvsKind.SQUID: "http",
    LvsKind.FIREEDGE: "https",
    LvsKind.ROCCI: "https",
}


@dataclass(frozen=True)
class HealthCheck:
    """How the load balancer checks a real server: ``protocol`` is tcp, http or https.

    ``path`` is the URL path to request, and ``status`` the expected HTTP status, if one is set.
    """

    protocol: str
    path: str
    status: int | None


@dataclass(frozen=True)
class BalancedService:
    """A load-balanced service: ``address`` is its VIP on ``network``, ``mark`` its fwmark."""

    name: str
    section: LvsService
    network: str
    address: IPv4Address
    port: int
    servers: tuple[ResolvedNode, ...]
    health_check: HealthCheck
    mark: int


def network_of_vip(site: Site, vip_name: str) -> str | None:
    """Return the network that defines the named VIP, preferring the service network."""
    service_network = site.service_network_of(site.lvs.directors if site.lvs else ())
    names = sorted(site.networks, key=lambda name: name != service_network)
    return next((name for name in names if vip_name in site.networks[name].service_addresses), None)


def default_port(site: Site, kind: LvsKind) -> int | None:
    """Return the port on which the real servers of this kind of service listen.

    The generic kinds tcp, http and https have no default, and give None.
    """
    return {
        LvsKind.SQUID: SQUID_PORT,
        LvsKind.FIREEDGE: HTTPS_PORT,
        LvsKind.ROCCI: site.rocci.port,
    }.get(kind)


def default_servers(site: Site, kind: LvsKind) -> tuple[str, ...]:
    """Return the nodes that serve this kind by default; none for tcp, http and https."""
    if kind is LvsKind.SQUID:
        return site.with_role(Role.CACHE)
    if kind is LvsKind.FIREEDGE:
        return site.with_role(Role.CONTROL)
    return rocci_nodes(site) if kind is LvsKind.ROCCI else ()


def server_names(site: Site, service: LvsService) -> tuple[str, ...]:
    """Return the names of a service's real servers, with each role expanded to its nodes."""
    roles = {role.value: role for role in Role}
    names: list[str] = []
    for entry in service.servers:
        if entry in site.nodes or entry not in roles:
            names.append(entry)
        else:
            names += site.with_role(roles[entry])
    return tuple(dict.fromkeys(names)) if service.servers else default_servers(site, service.kind)


def health_check(service: LvsService) -> HealthCheck:
    """Return a service's health check: its settings in site.yml, or its kind's defaults."""
    path, status = _HEALTH_CHECKS.get(service.kind, ("/", None))
    check = service.check
    return HealthCheck(
        _PROTOCOLS.get(service.kind, service.kind.value),
        check.path or path,
        # The default status applies only to the default path.
        check.status if check.status is not None or check.path else status,
    )


def balanced_services(site: Site) -> tuple[BalancedService, ...]:
    """Return the load-balanced services of the ``lvs`` section, with defaults filled in.

    The result is empty if the site was narrowed to a subset of nodes that lacks a director. A
    service without an IPv4 VIP or a port is skipped.
    """
    section = site.lvs
    if section is None or not set(section.directors) <= set(site.resolved):
        return ()
    services = []
    for position, (name, service) in enumerate(section.services.items()):
        network = network_of_vip(site, service.address)
        address = site.networks[network].service_addresses[service.address] if network else None
        port = service.port or default_port(site, service.kind)
        servers = [site.resolved.get(server_name) for server_name in server_names(site, service)]
        if network is None or not isinstance(address, IPv4Address) or port is None:
            continue
        services.append(
            BalancedService(
                name,
                service,
                network,
                address,
                port,
                tuple(server for server in servers if server is not None),
                health_check(service),
                FIRST_MARK + position,
            )
        )
    return tuple(services)


def vip_networks(services: Sequence[BalancedService]) -> tuple[str, ...]:
    """Return the networks that have the services' VIPs, without duplicates."""
    return tuple(dict.fromkeys(service.network for service in services))


def address_on(node: ResolvedNode, network: str) -> str:
    """Return a node's fixed IPv4 address on a network; empty without one."""
    link = node.link_on(network)
    address = link.ipv4 if link is not None else None
    return str(address.ip) if isinstance(address, IPv4Interface) else ""


def interface_on(node: ResolvedNode, network: str) -> str:
    """Return the network device of a node that carries a network; empty without one."""
    link = node.link_on(network)
    return link.interface if link is not None else ""


def lvs_members(site: Site) -> tuple[str, ...]:
    """Return the names of the directors and real servers, in the order of site.yml."""
    services = balanced_services(site)
    if site.lvs is None or not services:
        return ()
    members = {
        *site.lvs.directors,
        *(server.name for service in services for server in service.servers),
    }
    return tuple(name for name in site.nodes if name in members)
