"""The role ``jail``: new VMs stay in quarantine until they pass the site's check."""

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
from b2ct.shared.node.network_drivers import NAT_BRIDGE


def group_members(site: Site) -> tuple[str, ...]:
    """Return the control nodes, which release VMs, and the hypervisors, which filter traffic."""
    return site.with_role(Role.CONTROL, Role.HYPERVISOR) if site.jail else ()


def host_variables(site: Site, node: ResolvedNode) -> dict[str, Any]:
    """Return a node's variables for the quarantine of new VMs (the ``jail`` setting).

    Hypervisors and control nodes get the bridges of the quarantined networks. A control node also
    gets the check that releases a VM, and the hosts that a VM may talk to until then.
    ``wiring.below`` is the site network that carries a virtual network.
    """
    quarantine = site.jail
    if quarantine is None or {Role.CONTROL, Role.HYPERVISOR}.isdisjoint(node.roles):
        return {}
    network_wirings = [wirings(site)[name] for name in quarantine.networks]
    variables: dict[str, Any] = {
        "bridges": sorted({wiring.real_bridge for wiring in network_wirings if wiring.real_bridge}),
        "hypervisor": Role.HYPERVISOR in node.roles,
    }
    if Role.CONTROL in node.roles:
        site_networks = [site.networks[wiring.below] for wiring in network_wirings if wiring.below]
        routers: list[object] = [network.ipv4.gateway for network in site_networks if network.ipv4]
        routers += [wiring.section.text("GATEWAY") for wiring in network_wirings]
        dns_servers = [
            server
            for wiring in network_wirings
            for server in (wiring.section.text("DNS") or "").split()
        ]
        variables |= quarantine.model_dump(
            mode="json", include={"check", "check_minutes", "off_days"}
        )
        variables |= _mail_variables(site) | {
            "networks": list(quarantine.networks),
            "nat_bridge": NAT_BRIDGE if nat_network(site) else "",
            "packages": list(quarantine.packages),
            "mirrors": _mirror_endpoints(site, quarantine),
            "scanners": _ipv4_addresses([*_frontend_addresses(site), *quarantine.scanners]),
            "routers": _ipv4_addresses(routers),
            "name_servers": _ipv4_addresses([*site.site.dns.servers, *dns_servers]),
        }
    return {f"jail_{name}": value for name, value in variables.items()}


def _ipv4_addresses(values: Iterable[object]) -> list[str]:
    """Return the values that are IPv4 addresses, as sorted, unique strings."""
    addresses = set()
    for value in values:
        with contextlib.suppress(ValueError):
            addresses.add(IPv4Address(str(value)))
    return list(map(str, sorted(addresses)))


def _frontend_addresses(site: Site) -> list[object]:
    """Return the addresses from which a control node may reach a guest."""
    nodes = (site.resolved[name] for name in site.with_role(Role.CONTROL))
    links = [link for node in nodes for link in node.links]
    addresses: list[object] = [address for link in links for address in link.fixed]
    nat_name = nat_network(site)
    nat_ipv4 = site.networks[nat_name].ipv4 if nat_name else None
    return [*addresses, nat_ipv4.gateway] if nat_ipv4 else addresses


def _mirror_endpoints(site: Site, quarantine: Jail) -> list[list[str | int]]:
    """Return ``[host, port]`` of each package mirror that quarantined VMs may reach."""
    site_urls = [
        url
        for mirror in site.install.mirrors.values()
        for url in (mirror.url, mirror.security)
        if url
    ]
    urls = site_urls if quarantine.mirrors is None else quarantine.mirrors
    endpoints = set()
    for url_parts in map(urlsplit, urls):
        if url_parts.hostname:
            default_port = HTTPS_PORT if url_parts.scheme == "https" else HTTP_PORT
            endpoints.add((url_parts.hostname, url_parts.port or default_port))
    return [[host, port] for host, port in sorted(endpoints)]


def _mail_variables(site: Site) -> dict[str, Any]:
    """Return the mail settings for the role, taken from ``idle`` or else ``monitoring``."""
    mail = (site.idle.mail if site.idle else None) or site.monitoring.mail
    if mail is None:
        return {}
    settings = mail.model_dump(mode="json", exclude_none=True, exclude={"to"})
    credentials = {"mail_password": Secret("vault_mail_password")} if mail.user else {}
    return {"mail": {"sender": f"b2ct@{site.site.domain}"} | settings, **credentials}
