"""The rule that workers reach their software: through the site's cache, and without it."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from ipaddress import IPv4Network, IPv6Network, ip_address, ip_network
from typing import Final

from b2ct.check.networks.neighbours import site_networks
from b2ct.check.report import Report
from b2ct.derived.stratum_ones import domain_of, port_of, servers
from b2ct.derived.wiring import Wiring, wirings
from b2ct.derived.workers_resolved import leased
from b2ct.documents.yaml_path import YamlPath
from b2ct.inventory.roles.cache import caches, clients
from b2ct.model import Site
from b2ct.model.opennebula.cloud import FILTERING
from b2ct.model.ports import SQUID_PORT

#: Attributes of a network and of a template that can bring routes beside the gateway.
_OTHER_ROUTES: Final = frozenset({"ROUTES", "METHOD", "IP6_METHOD", "NIC"})
_GATEWAYS: Final = {4: "GATEWAY", 6: "GATEWAY6"}
_DEPENDS: Final[tuple[YamlPath, ...]] = (("networks",), ("opennebula",), ("nodes",), ("squid",))
#: What is in the way, and the remedy.
_Obstacle = tuple[str, str]


def software(report: Report) -> None:
    """Workers with repositories reach a cache, and the stratum-1 servers when it is down."""
    site = report.site
    for name, workers in site.workers.items():
        one = wirings(site).get(workers.network)
        if one is None or not workers.needed_repositories:
            continue
        # Addresses from DHCP, too, come with routes that site.yml does not tell.
        own = leased(site, one.name)
        if not own or _may_have_routes({**one.section.attributes, **workers.attributes}):
            continue
        path: YamlPath = ("workers", name, "network")
        direct = _to_servers(site, one, own, workers.needed_repositories)
        each = [_to_cache(site, one, own, address) for address in caches(site).values()]
        cache = _in_all(each)
        if direct and (cache or not each):
            # OpenNebula does not connect a network with the dummy driver: it is for testing.
            tell = report.note if one.driver == "dummy" else report.fault
            reason, remedy = direct
            message = "reach neither a cache nor a CVMFS server, and can mount nothing"
            tell(path, f"its workers {message}: {reason}", remedy, depends_on=_DEPENDS)
        elif cache:
            reason, remedy = cache
            message = f"its workers go past the cache: {reason}"
            report.note(path, message, remedy, depends_on=_DEPENDS)
        elif direct:
            reason, remedy = direct
            message = f"its workers get no software while the cache is down: {reason}"
            report.note(path, message, remedy, depends_on=_DEPENDS)


def _may_have_routes(given: Mapping[str, object]) -> bool:
    return bool(
        _OTHER_ROUTES & {key for key, value in given.items() if value != "static"}
        or re.search("GATEWAY|ROUTES|METHOD", str(given.get("NIC_DEFAULT")))
        or re.search(r"\broute (add|replace)\b", str(given.get("CONTEXT")))
    )


def _to_servers(
    site: Site, one: Wiring, own: list[IPv4Network | IPv6Network], names: Sequence[str]
) -> _Obstacle | None:
    domains = {name: domain.servers for name, domain in site.cvmfs.domains.items()}
    # The site's own servers may stand in the workers' subnet.
    is_outside = any(domain_of(name) not in domains for name in names)
    if is_outside and not any(_has_gateway(site, one, part.version) for part in own):
        return _no_gateway(one, own[0].version)
    for urls in servers(names, domains).values():
        if obstacle := _in_all([_closed(site, one, port_of(url)) for url in urls]):
            return obstacle
    return None


def _in_all(ways: Sequence[_Obstacle | None]) -> _Obstacle | None:
    """Return the first obstacle, if each way has one."""
    return ways[0] if ways and all(ways) else None


def _to_cache(
    site: Site, one: Wiring, own: list[IPv4Network | IPv6Network], cache: str
) -> _Obstacle | None:
    try:
        address = ip_address(cache)
    except ValueError:  # a name: the node has no fixed address
        return None
    senders = [part for part in own if part.version == address.version]
    if not senders:
        return f"they have no IPv{address.version} address, as {cache} has", "give them one"
    sides = (
        side
        for name in site_networks(site, one)
        for side in (site.networks[name].ipv4, site.networks[name].ipv6)
    )
    beside = any(side is not None and address in side.subnet for side in sides)
    if not beside and not _has_gateway(site, one, address.version):
        return _no_gateway(one, address.version)
    admitted = [ip_network(text) for text in clients(site)]
    for part in senders:
        if not any(part[0] in subnet and part[-1] in subnet for subnet in admitted):
            return f"the cache refuses the address {part[0]}", "add their subnet to squid.clients"
    return _closed(site, one, SQUID_PORT)


def _has_gateway(site: Site, one: Wiring, version: int) -> bool:
    side = getattr(site.networks[one.below], f"ipv{version}") if one.below else None
    return bool(one.section.text(_GATEWAYS[version]) or (side and side.gateway))


def _no_gateway(one: Wiring, version: int) -> _Obstacle:
    key = f"networks.{one.below}.ipv{version}.gateway"
    where = key if one.below else f"its attribute {_GATEWAYS[version]}"
    return (
        f"{one.name!r} has no gateway",
        f"write your router's address as {where}, or use a network with nat: true",
    )


def _closed(site: Site, one: Wiring, port: int) -> _Obstacle | None:
    """Name the security groups if all are known, and none lets connections to a port out."""
    groups = [site.opennebula.security_groups.get(g) for g in one.section.security_groups or ()]
    if not groups or one.driver not in FILTERING:
        return None
    if any(g is None or any(rule.opens("outbound", port) for rule in g.rules) for g in groups):
        return None
    return (
        f"the security groups of {one.name!r} let no connection to TCP port {port} out",
        f"allow it in a rule: {{protocol: tcp, direction: outbound, ports: '{port}'}}",
    )
