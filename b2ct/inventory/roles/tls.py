"""The role ``tls``: the site's CA on the first control node, and the nodes' certificates."""

from __future__ import annotations

from ipaddress import ip_address, ip_network
from typing import Any

from b2ct.inventory.roles import grid
from b2ct.inventory.roles.mariadb import galera_certificate
from b2ct.inventory.roles.monitoring import nrpe_certificate
from b2ct.inventory.roles.opennebula import CERTIFICATE, control_nodes, front_names
from b2ct.model import ResolvedNode, Role, Site
from b2ct.model.ports import CERTIFICATE_PORT
from b2ct.model.service import Ports, Secret
from b2ct.model.services.grid import GRID_CERTIFICATE


def ports(site: Site, node: ResolvedNode) -> tuple[Ports, ...]:
    """Return the port of the CA, if other nodes renew certificates there."""
    control = control_nodes(site)
    if not control or node.name != control[0].name or not _publishes(site):
        return ()
    return (Ports("certificates", (CERTIFICATE_PORT,), site.service_subnets),)


def site_variables(site: Site) -> dict[str, Any]:
    """Return the settings of the CA; nothing at a site without a control node."""
    control = control_nodes(site)
    if not control:
        return {}
    return {
        "tls_authority": control[0].name,
        "tls_authority_address": control[0].address,
        "tls_authority_name": f"Authority of the site {site.site.name}",
        "tls_permitted": permitted(site),
        "tls_publish": _publishes(site),
        "tls_key_type": site.tls.key_type.value,
        "tls_days": site.tls.days,
        "tls_renew_days": site.tls.renew_days,
    }


def permitted(site: Site) -> list[str]:
    """Return the domains and networks for which the CA may sign.

    These are the site's whole domain and networks, so that a new node does not need a new CA
    certificate, which outside clients would have to install. Other names are added one by one.
    """
    networks = [ip_network(subnet) for subnet in site.subnets]
    found = [site.site.domain, *site.subnets]
    for node in site.resolved.values():
        for certificate in certificates(site, node):
            if "certificate" in certificate:  # the admin's own, which the CA does not sign
                continue
            for name in certificate["hosts"]:
                try:
                    inside = any(ip_address(name) in network for network in networks)
                except ValueError:
                    inside = f".{name}".endswith(f".{site.site.domain}")
                if not inside:
                    found.append(name)
    return list(dict.fromkeys(found))


def _publishes(site: Site) -> bool:
    """Whether other nodes than that of the CA have certificates to renew."""
    nodes_with_certificates = [node for node in site.resolved.values() if certificates(site, node)]
    return len(nodes_with_certificates) > 1


def host_variables(site: Site, node: ResolvedNode) -> dict[str, Any]:
    """Return the variables with the certificates of one node."""
    found = certificates(site, node)
    return {"tls_certificates": found} if found else {}


def certificates(site: Site, node: ResolvedNode) -> list[dict[str, Any]]:
    """Return a node's certificates: for the web front-end, the grid CE, Galera and NRPE."""
    found = [_front(site, node)] if Role.CONTROL in node.roles else []
    if found and node.name in grid.group_members(site):
        found.append(_grid(site))
    others = (galera_certificate(site, node), nrpe_certificate(site, node))
    return [*found, *(one for one in others if one)]


def _front(site: Site, node: ResolvedNode) -> dict[str, Any]:
    certificate: dict[str, Any] = {
        "name": CERTIFICATE,
        "hosts": front_names(site, node),
        "reload": ["nginx.service"],
    }
    if given := _given(site, CERTIFICATE):
        certificate["hosts"] = list(site.opennebula.names) or [node.fqdn]
    return certificate | given


def _grid(site: Site) -> dict[str, Any]:
    return {
        "name": GRID_CERTIFICATE,
        "hosts": [grid.host_name(site)],
        "reload": ["nginx.service", "arc-arex-ws.service"],
    } | _given(site, GRID_CERTIFICATE)


def _given(site: Site, name: str) -> dict[str, Any]:
    """Return the admin's own certificate and key for a service, if site.yml has one."""
    given = site.tls.certificates.get(name)
    if given is None:
        return {}
    return {"certificate": given.certificate + "\n", "key": Secret(f"vault_tls_key_{name}")}
