"""The role ``rocci``: the OCCI interface on one control node, if the site uses it."""

from __future__ import annotations

from typing import Any

from b2ct.inventory.roles.opennebula import CERTIFICATE, front_names
from b2ct.model import ResolvedNode, Role, Site
from b2ct.model.paths import TLS_FOLDER
from b2ct.model.service import Ports


def _serves(site: Site, node: ResolvedNode) -> bool:
    """Whether a node runs rOCCI-server: it is the configured one, else the first control node."""
    named = (site.rocci.node,) if site.rocci.node else site.with_role(Role.CONTROL)[:1]
    return site.rocci.enabled and node.name in named


def clients(site: Site) -> tuple[str, ...]:
    """Return the networks that may use rOCCI-server."""
    return (*site.service_subnets, *map(str, site.rocci.clients))


def ports(site: Site, node: ResolvedNode) -> tuple[Ports, ...]:
    """Return the port of rOCCI-server, open for its clients."""
    return (Ports("rOCCI", (site.rocci.port,), clients(site)),) if _serves(site, node) else ()


def host_variables(site: Site, node: ResolvedNode) -> dict[str, Any]:
    """Return the variables that enable the role on its node, and disable it on the others."""
    if Role.CONTROL not in node.roles:
        return {}
    if not _serves(site, node):
        return {"rocci_enabled": False}
    return {
        "rocci_enabled": True,
        "rocci_names": front_names(site, node),
        "rocci_port": site.rocci.port,
        "rocci_clients": list(clients(site)),
        "rocci_certificate": f"{TLS_FOLDER}/{CERTIFICATE}",
        "rocci_keystone": site.rocci.keystone or "",
    }
