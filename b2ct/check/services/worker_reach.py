"""The rule that workers can reach their CVMFS software, through the site's cache and directly."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from ipaddress import IPv4Network, IPv6Network, ip_address, ip_network
from typing import Final

from b2ct.check.networks.neighbours import site_networks
from b2ct.check.report import Report
from b2ct.derived.stratum_ones import domain_of, port_of, server_urls
from b2ct.derived.wiring import Wiring, wirings
from b2ct.derived.workers_resolved import lease_subnets
from b2ct.documents.yaml_path import YamlPath
from b2ct.inventory.roles.cache import cache_addresses, client_networks
from b2ct.model import Site
from b2ct.model.opennebula.cloud import FILTERING_DRIVERS
from b2ct.model.ports import SQUID_PORT

#: Attributes of a network or a template that can add routes besides the gateway.
_ROUTE_ATTRIBUTES: Final = frozenset({"ROUTES", "METHOD", "IP6_METHOD", "NIC"})
_GATEWAY_ATTRIBUTES: Final = {4: "GATEWAY", 6: "GATEWAY6"}
_DEPENDS_ON: Final[tuple[YamlPath, ...]] = (("networks",), ("opennebula",), ("nodes",), ("squid",))
#: Why a connection fails, and the remedy.
_Obstacle = tuple[str, str]


def check_cvmfs_reachable(report: Report) -> None:
    """Check that workers can reach their CVMFS repositories, through a cache and directly.

    They need the direct route to the stratum-1 servers while the cache is down. One blocked route
    gets a note, and no route at all is an error. Workers whose routes site.yml does not show are
    skipped.
    """
    site = report.site
    for name, workers in site.workers.items():
        wiring = wirings(site).get(workers.network)
        if wiring is None or not workers.needed_repositories:
            continue
        # Addresses from DHCP also come with routes that site.yml does not show.
        leased_blocks = lease_subnets(site, wiring.name)
        if not leased_blocks or _may_have_routes(
            {**wiring.section.attributes, **workers.attributes}
        ):
            continue
        path: YamlPath = ("workers", name, "network")
        direct_obstacle = _obstacle_to_servers(
            site, wiring, leased_blocks, workers.needed_repositories
        )
        cache_obstacles = [
            _obstacle_to_cache(site, wiring, leased_blocks, address)
            for address in cache_addresses(site).values()
        ]
        cache_obstacle = _obstacle_if_all_blocked(cache_obstacles)
        if direct_obstacle and (cache_obstacle or not cache_obstacles):
            # OpenNebula does not connect a network with the dummy driver: it is for testing.
            report_finding = report.note if wiring.driver == "dummy" else report.fault
            reason, remedy = direct_obstacle
            message = "reach neither a cache nor a CVMFS server, and can mount nothing"
            report_finding(path, f"its workers {message}: {reason}", remedy, depends_on=_DEPENDS_ON)
        elif cache_obstacle:
            reason, remedy = cache_obstacle
            message = f"its workers go past the cache: {reason}"
            report.note(path, message, remedy, depends_on=_DEPENDS_ON)
        elif direct_obstacle:
            reason, remedy = direct_obstacle
            message = f"its workers get no software while the cache is down: {reason}"
            report.note(path, message, remedy, depends_on=_DEPENDS_ON)


def _may_have_routes(attributes: Mapping[str, object]) -> bool:
    """Return whether the attributes may give a VM routes that this rule cannot see.

    ``attributes`` are those of a virtual network and a template. Routes can come from ROUTES, an
    address method other than ``static``, the template's own NIC settings, or a command in CONTEXT.
    """
    return bool(
        _ROUTE_ATTRIBUTES & {key for key, value in attributes.items() if value != "static"}
        or re.search("GATEWAY|ROUTES|METHOD", str(attributes.get("NIC_DEFAULT")))
        or re.search(r"\broute (add|replace)\b", str(attributes.get("CONTEXT")))
    )


def _obstacle_to_servers(
    site: Site,
    wiring: Wiring,
    leased_blocks: list[IPv4Network | IPv6Network],
    repositories: Sequence[str],
) -> _Obstacle | None:
    """Return (reason, remedy) if workers cannot reach their CVMFS servers directly, else None.

    ``leased_blocks`` are the subnets that the workers get their addresses from.
    """
    site_domains = {name: domain.servers for name, domain in site.cvmfs.domains.items()}
    # The site's own servers may be in the workers' subnet.
    needs_external = any(domain_of(name) not in site_domains for name in repositories)
    if needs_external and not any(
        _has_gateway(site, wiring, block.version) for block in leased_blocks
    ):
        return _no_gateway_obstacle(wiring, leased_blocks[0].version)
    for urls in server_urls(repositories, site_domains).values():
        if obstacle := _obstacle_if_all_blocked(
            [_firewall_obstacle(site, wiring, port_of(url)) for url in urls]
        ):
            return obstacle
    return None


def _obstacle_if_all_blocked(obstacles: Sequence[_Obstacle | None]) -> _Obstacle | None:
    """Return the first obstacle if every alternative has one, else None."""
    return obstacles[0] if obstacles and all(obstacles) else None


def _obstacle_to_cache(
    site: Site, wiring: Wiring, leased_blocks: list[IPv4Network | IPv6Network], cache_host: str
) -> _Obstacle | None:
    """Return (reason, remedy) if workers cannot use the Squid cache at ``cache_host``.

    Return None if they can, or if that is unknown. ``leased_blocks`` are the subnets that the
    workers get their addresses from.
    """
    try:
        address = ip_address(cache_host)
    except ValueError:  # a host name: the node has no fixed address
        return None
    source_blocks = [block for block in leased_blocks if block.version == address.version]
    if not source_blocks:
        return f"they have no IPv{address.version} address, as {cache_host} has", "give them one"
    ip_configs = (
        ip_config
        for name in site_networks(site, wiring)
        for ip_config in (site.networks[name].ipv4, site.networks[name].ipv6)
    )
    is_on_link = any(
        ip_config is not None and address in ip_config.subnet for ip_config in ip_configs
    )
    if not is_on_link and not _has_gateway(site, wiring, address.version):
        return _no_gateway_obstacle(wiring, address.version)
    admitted_subnets = [ip_network(text) for text in client_networks(site)]
    for block in source_blocks:
        if not any(block[0] in subnet and block[-1] in subnet for subnet in admitted_subnets):
            return f"the cache refuses the address {block[0]}", "add their subnet to squid.clients"
    return _firewall_obstacle(site, wiring, SQUID_PORT)


def _has_gateway(site: Site, wiring: Wiring, version: int) -> bool:
    """Return whether a virtual network or its site network has a gateway for an IP version."""
    ip_config = getattr(site.networks[wiring.below], f"ipv{version}") if wiring.below else None
    return bool(
        wiring.section.text(_GATEWAY_ATTRIBUTES[version]) or (ip_config and ip_config.gateway)
    )


def _no_gateway_obstacle(wiring: Wiring, version: int) -> _Obstacle:
    """Return (reason, remedy) for a virtual network without a gateway for an IP version."""
    site_setting = f"networks.{wiring.below}.ipv{version}.gateway"
    setting = site_setting if wiring.below else f"its attribute {_GATEWAY_ATTRIBUTES[version]}"
    return (
        f"{wiring.name!r} has no gateway",
        f"write your router's address as {setting}, or use a network with nat: true",
    )


def _firewall_obstacle(site: Site, wiring: Wiring, port: int) -> _Obstacle | None:
    """Return (reason, remedy) if a network's security groups block an outbound TCP port.

    Return None if one of the groups is not in site.yml, because it may allow the port.
    """
    groups = [
        site.opennebula.security_groups.get(group_name)
        for group_name in wiring.section.security_groups or ()
    ]
    if not groups or wiring.driver not in FILTERING_DRIVERS:
        return None
    if any(
        group is None or any(rule.opens("outbound", port) for rule in group.rules)
        for group in groups
    ):
        return None
    return (
        f"the security groups of {wiring.name!r} let no connection to TCP port {port} out",
        f"allow it in a rule: {{protocol: tcp, direction: outbound, ports: '{port}'}}",
    )
