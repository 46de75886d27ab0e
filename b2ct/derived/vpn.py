"""The endpoints of the site's VPNs, and the tag that identifies its VMs in remote clouds."""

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


def nat_gateways(site: Site) -> tuple[str, ...]:
    """Return the nodes that can be the gateway of the network with ``nat``."""
    pair = front_end_pair(site)
    return tuple(node.name for node in pair.nodes) if pair else site.with_role(Role.CONTROL)[:1]


def site_vpn_network(site: Site) -> IPv4 | None:
    """Return the IPv4 network that other sites reach over the VPN: the one with ``nat``."""
    name = nat_network(site)
    return site.networks[name].ipv4 if name is not None else None


def site_vpn_nodes(site: Site) -> tuple[str, ...]:
    """Return the nodes on which the site-to-site VPN can terminate; empty without that VPN."""
    return nat_gateways(site) if site.vpn and site.vpn.sites and site_vpn_network(site) else ()


def workers_vpn_node(site: Site) -> str | None:
    """Return the node that terminates the remote workers' VPN; None without cloud bursting."""
    return batch_node(site) if site.vpn and site.clouds else None


def tunnel_subnets(site: Site, node: str) -> list[IPv4Network]:
    """Return the subnets that a node routes into a VPN."""
    if site.vpn is None:
        return []
    peers = site.vpn.sites.values() if node in site_vpn_nodes(site) else ()
    subnets = [subnet for peer in peers for subnet in peer.subnets]
    if node == workers_vpn_node(site):
        subnets.append(site.vpn.workers.subnet)
    return subnets


def ownership_tag(site: Site, cloud: str) -> str:
    """Return the tag that identifies the site's VMs and images in a remote cloud."""
    digest = hashlib.sha256(f"{site.site.name}.{site.site.domain}/{cloud}".encode()).hexdigest()
    return f"b2ct-{site.site.name}-{digest[:10]}"


def host_and_port(host: str, port: int) -> str:
    """Return ``host:port`` in WireGuard's endpoint syntax, with brackets for IPv6."""
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"
