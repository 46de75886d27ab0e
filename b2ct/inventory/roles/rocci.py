"""The role ``rocci``: the OCCI interface on the front-end, if the site uses it."""

from __future__ import annotations

from typing import Any

from b2ct.derived.pair import front_end_pair
from b2ct.derived.rocci import rocci_nodes
from b2ct.inventory.roles.opennebula import CERTIFICATE, frontend_names
from b2ct.model import ResolvedNode, Role, Site
from b2ct.model.paths import TLS_FOLDER
from b2ct.model.service import Ports
from b2ct.shared.node.serveradmin import FILTER_ENDPOINT


def _server_names(site: Site, node: ResolvedNode) -> list[str]:
    """Return rOCCI-server's host names, with one that survives a failover first.

    The server puts the first name into the URLs that it returns. So an HA pair's VIP comes first,
    unless site.yml gives the front-end a name of its own.
    """
    names = frontend_names(site, node)
    pair = front_end_pair(site)
    if pair is None or site.opennebula.names:
        return names
    return list(dict.fromkeys([str(pair.address.ip), *names]))


def client_networks(site: Site) -> tuple[str, ...]:
    """Return the networks that may use rOCCI-server."""
    return (*site.service_subnets, *map(str, site.rocci.clients))


def ports(site: Site, node: ResolvedNode) -> tuple[Ports, ...]:
    """Return the port of rOCCI-server, open for its clients."""
    if node.name not in rocci_nodes(site):
        return ()
    return (Ports("rOCCI", (site.rocci.port,), client_networks(site)),)


def host_variables(site: Site, node: ResolvedNode) -> dict[str, Any]:
    """Return the variables that enable the role on its nodes, and disable it on the others."""
    if Role.CONTROL not in node.roles:
        return {}
    if node.name not in rocci_nodes(site):
        return {"rocci_enabled": False}
    return {
        "rocci_enabled": True,
        "rocci_names": _server_names(site, node),
        "rocci_port": site.rocci.port,
        "rocci_endpoint": FILTER_ENDPOINT,
        "rocci_clients": list(client_networks(site)),
        "rocci_certificate": f"{TLS_FOLDER}/{CERTIFICATE}",
        "rocci_keystone": site.rocci.keystone or "",
    }
