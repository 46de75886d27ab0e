"""The role ``jail``: new virtual machines wait for the site's check."""

from __future__ import annotations

import contextlib
from collections.abc import Iterable
from ipaddress import IPv4Address
from typing import Any
from urllib.parse import urlsplit

from b2ct.derived.cloud_resolved import nat_network
from b2ct.derived.wiring import wirings
from b2ct.model import ResolvedNode, Role, Site
from b2ct.model.ports import HTTP_PORT, HTTPS_PORT
from b2ct.model.service import Secret
from b2ct.model.services.jail import Jail
from b2ct.node.network_drivers import NAT_BRIDGE


def group_members(site: Site) -> tuple[str, ...]:
    """Return the control nodes, which decide, and the hypervisors, which filter."""
    return site.with_role(Role.CONTROL, Role.HYPERVISOR) if site.jail else ()


def host_variables(site: Site, node: ResolvedNode) -> dict[str, Any]:
    """Return the bridges, and for a control node the check and what a jailed machine reaches."""
    jail = site.jail
    if jail is None or {Role.CONTROL, Role.HYPERVISOR}.isdisjoint(node.roles):
        return {}
    networks = [wirings(site)[name] for name in jail.networks]
    variables: dict[str, Any] = {
        "bridges": sorted({one.real_bridge for one in networks if one.real_bridge}),
        "hypervisor": Role.HYPERVISOR in node.roles,
    }
    if Role.CONTROL in node.roles:
        below = [site.networks[one.below] for one in networks if one.below]
        routers: list[object] = [one.ipv4.gateway for one in below if one.ipv4]
        routers += [one.section.text("GATEWAY") for one in networks]
        servers = [it for one in networks for it in (one.section.text("DNS") or "").split()]
        variables |= jail.model_dump(mode="json", include={"check", "check_minutes", "off_days"})
        variables |= _mail(site) | {
            "networks": list(jail.networks),
            "nat_bridge": NAT_BRIDGE if nat_network(site) else "",
            "packages": list(jail.packages),
            "mirrors": _mirrors(site, jail),
            "scanners": _texts([*_front_ends(site), *jail.scanners]),
            "routers": _texts(routers),
            "name_servers": _texts([*site.site.dns.servers, *servers]),
        }
    return {f"jail_{name}": value for name, value in variables.items()}


def _texts(values: Iterable[object]) -> list[str]:
    """Return those values that are IPv4 addresses."""
    found = set()
    for value in values:
        with contextlib.suppress(ValueError):
            found.add(IPv4Address(str(value)))
    return list(map(str, sorted(found)))


def _front_ends(site: Site) -> list[object]:
    """Return the addresses from which a control node may reach a guest."""
    nodes = (site.resolved[name] for name in site.with_role(Role.CONTROL))
    found: list[object] = [address for node in nodes for it in node.links for address in it.fixed]
    nat_name = nat_network(site)
    nat_ipv4 = site.networks[nat_name].ipv4 if nat_name else None
    return [*found, nat_ipv4.gateway] if nat_ipv4 else found


def _mirrors(site: Site, jail: Jail) -> list[list[str | int]]:
    site_urls = [
        url
        for mirror in site.install.mirrors.values()
        for url in (mirror.url, mirror.security)
        if url
    ]
    urls = site_urls if jail.mirrors is None else jail.mirrors
    endpoints = set()
    for parts in map(urlsplit, urls):
        if parts.hostname:
            default_port = HTTPS_PORT if parts.scheme == "https" else HTTP_PORT
            endpoints.add((parts.hostname, parts.port or default_port))
    return [[host, port] for host, port in sorted(endpoints)]


def _mail(site: Site) -> dict[str, Any]:
    mail = (site.idle.mail if site.idle else None) or site.monitoring.mail
    if mail is None:
        return {}
    settings = mail.model_dump(mode="json", exclude_none=True, exclude={"to"})
    login = {"mail_password": Secret("vault_mail_password")} if mail.user else {}
    return {"mail": {"sender": f"b2ct@{site.site.domain}"} | settings, **login}
