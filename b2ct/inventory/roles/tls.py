"""The role ``tls``: the site's CA on the first control node, and the nodes' certificates."""

from __future__ import annotations

from ipaddress import ip_address, ip_network
from typing import Any

from b2ct.inventory.roles import grid
from b2ct.inventory.roles.mariadb import galera_certificate
from b2ct.inventory.roles.monitoring import nrpe_certificate
from b2ct.inventory.roles.opennebula import CERTIFICATE, control_nodes, frontend_names
from b2ct.model import ResolvedNode, Role, Site
from b2ct.model.ports import CERTIFICATE_PORT
from b2ct.model.service import Ports, Secret
from b2ct.model.services.grid import GRID_CERTIFICATE


def ports(site: Site, node: ResolvedNode) -> tuple[Ports, ...]:
    """Return the port of the CA, if other nodes renew certificates there."""
    controls = control_nodes(site)
    if not controls or node.name != controls[0].name or not _ca_serves_others(site):
        return ()
    return (Ports("certificates", (CERTIFICATE_PORT,), site.service_subnets),)


def site_variables(site: Site) -> dict[str, Any]:
    """Return the settings of the CA; nothing at a site without a control node."""
    controls = control_nodes(site)
    if not controls:
        return {}
    return {
        "tls_authority": controls[0].name,
        "tls_authority_address": controls[0].address,
        "tls_authority_name": f"Authority of the site {site.site.name}",
        "tls_permitted": permitted_names(site),
        "tls_publish": _ca_serves_others(site),
        "tls_key_type": site.tls.key_type.value,
        "tls_days": site.tls.days,
        "tls_renew_days": site.tls.renew_days,
    }


def permitted_names(site: Site) -> list[str]:
    """Return the domains and networks for which the CA may sign.

    These are the site's whole domain and networks, so that a new node does not need a new CA
    certificate, which outside clients would have to install. Other names are added one by one.
    """
    networks = [ip_network(subnet) for subnet in site.subnets]
    permitted = [site.site.domain, *site.subnets]
    for node in site.resolved.values():
        for certificate in node_certificates(site, node):
            if "certificate" in certificate:  # the admin's own, which the CA does not sign
                continue
            for name in certificate["hosts"]:
                try:
                    is_covered = any(ip_address(name) in network for network in networks)
                except ValueError:
                    is_covered = f".{name}".endswith(f".{site.site.domain}")
                if not is_covered:
                    permitted.append(name)
    return list(dict.fromkeys(permitted))


def _ca_serves_others(site: Site) -> bool:
    """Return whether nodes other than the CA's have certificates to renew."""
    nodes_with_certificates = [
        node for node in site.resolved.values() if node_certificates(site, node)
    ]
    return len(nodes_with_certificates) > 1


def host_variables(site: Site, node: ResolvedNode) -> dict[str, Any]:
    """Return the variables with the certificates of one node."""
    certificates = node_certificates(site, node)
    return {"tls_certificates": certificates} if certificates else {}


def node_certificates(site: Site, node: ResolvedNode) -> list[dict[str, Any]]:
    """Return a node's certificates: for the web front-end, the grid CE, Galera and NRPE."""
    web_certificates = [_frontend_certificate(site, node)] if Role.CONTROL in node.roles else []
    if web_certificates and node.name in grid.group_members(site):
        web_certificates.append(_grid_certificate(site))
    optional_certificates = (galera_certificate(site, node), nrpe_certificate(site, node))
    return [
        *web_certificates,
        *(certificate for certificate in optional_certificates if certificate),
    ]


def _frontend_certificate(site: Site, node: ResolvedNode) -> dict[str, Any]:
    """Return the web front-end's certificate: the admin's own, or one for the CA to sign."""
    certificate: dict[str, Any] = {
        "name": CERTIFICATE,
        "hosts": frontend_names(site, node),
        "reload": ["nginx.service"],
    }
    if admin_certificate := _admin_certificate(site, CERTIFICATE):
        certificate["hosts"] = list(site.opennebula.names) or [node.fqdn]
    return certificate | admin_certificate


def _grid_certificate(site: Site) -> dict[str, Any]:
    """Return the grid CE's certificate: the admin's own, or one for the CA to sign."""
    return {
        "name": GRID_CERTIFICATE,
        "hosts": [grid.ce_host_name(site)],
        "reload": ["nginx.service", "arc-arex-ws.service"],
    } | _admin_certificate(site, GRID_CERTIFICATE)


def _admin_certificate(site: Site, name: str) -> dict[str, Any]:
    """Return the admin's own certificate and key for a service, if site.yml has one."""
    configured = site.tls.certificates.get(name)
    if configured is None:
        return {}
    return {"certificate": configured.certificate + "\n", "key": Secret(f"vault_tls_key_{name}")}
