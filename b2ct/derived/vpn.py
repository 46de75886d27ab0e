"""Where the tunnels end, and how the site marks its machines in other clouds."""

from __future__ import annotations

import hashlib
from ipaddress import IPv4Network
from typing import Final

from b2ct.derived.batch_resolved import batch_node
from b2ct.derived.cloud_resolved import nat_network
from b2ct.derived.pair import front_end_pair
from b2ct.model.networks.network import IPv4
from b2ct.model.site import Site
from b2ct.model.types import Role

SITES_DEVICE: Final = "b2ct-sites"
WORKERS_DEVICE: Final = "b2ct-workers"


def gateways(site: Site) -> tuple[str, ...]:
    """Return the nodes that can be the gateway of the network with ``nat``."""
    found = front_end_pair(site)
    return tuple(one.name for one in found.nodes) if found else site.with_role(Role.CONTROL)[:1]


def joined_network(site: Site) -> IPv4 | None:
    """Return the addresses that other sites can reach: those of the network with ``nat``."""
    name = nat_network(site)
    return site.networks[name].ipv4 if name is not None else None


def sites_nodes(site: Site) -> tuple[str, ...]:
    """Return the nodes on which the tunnel to other sites can end."""
    return gateways(site) if site.vpn and site.vpn.sites and joined_network(site) else ()


def workers_node(site: Site) -> str | None:
    """Return the node on which the tunnel of workers ends; None if none are started abroad."""
    return batch_node(site) if site.vpn and site.clouds else None


def tunnel_subnets(site: Site, node: str) -> list[IPv4Network]:
    """Return the subnets that a node routes into a VPN."""
    if site.vpn is None:
        return []
    peers = site.vpn.sites.values() if node in sites_nodes(site) else ()
    subnets = [subnet for peer in peers for subnet in peer.subnets]
    if node == workers_node(site):
        subnets.append(site.vpn.workers.subnet)
    return subnets


def mark(site: Site, cloud: str) -> str:
    """Return what the names or tags of the site's machines and images in a cloud have."""
    digest = hashlib.sha256(f"{site.site.name}.{site.site.domain}/{cloud}".encode()).hexdigest()
    return f"b2ct-{site.site.name}-{digest[:10]}"


def host_and_port(host: str, port: int) -> str:
    """Return an endpoint as WireGuard reads it."""
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"
