"""The role ``rocci``: the OCCI interface on one control node, if the site uses it."""

from __future__ import annotations

from typing import Any

from b2ct.inventory.roles.opennebula import (
    CERTIFICATE,
    control_nodes,
    front_names,
)
from b2ct.model import ResolvedNode, Role, Site
from b2ct.model.paths import TLS_FOLDER
from b2ct.model.service import Ports


def rocci_node(site: Site) -> str | None:
    """Return the node that runs rOCCI-server: the configured one, else the first control node."""
    control = control_nodes(site)
    return site.rocci.node or (control[0].name if control else None)


def ports(site: Site, node: ResolvedNode) -> tuple[Ports, ...]:
    """Return the port of rOCCI-server, open for its clients."""
    if not site.rocci.enabled or rocci_node(site) != node.name:
        return ()
    clients = (*site.service_subnets, *map(str, site.rocci.clients))
    return (Ports("rOCCI", (site.rocci.port,), clients),)


def host_variables(site: Site, node: ResolvedNode) -> dict[str, Any]:
    """Return the variables that enable the role on its node, and disable it on the others."""
    if Role.CONTROL not in node.roles:
        return {}
    if not site.rocci.enabled or rocci_node(site) != node.name:
        return {"rocci_enabled": False}
    return {
        "rocci_enabled": True,
        "rocci_names": front_names(site, node),
        "rocci_port": site.rocci.port,
        "rocci_clients": [*site.service_subnets, *map(str, site.rocci.clients)],
        "rocci_certificate": f"{TLS_FOLDER}/{CERTIFICATE}",
        "rocci_keystone": site.rocci.keystone or "",
    }
