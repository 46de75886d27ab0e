"""The role ``workers_vpn``: the tunnel of the workers in other clouds, on the controller."""

from __future__ import annotations

from typing import Any

from b2ct.derived.vpn import workers_vpn_node
from b2ct.inventory.roles.cache import caches
from b2ct.model import ResolvedNode, Site
from b2ct.model.ports import (
    FIRST_CACHE_RELAY_PORT,
    NFS_PORT,
    SIGN_OF_LIFE_PORT,
    SLURMCTLD_PORT,
    SQUID_PORT,
    SRUN_PORTS,
    TUNNEL_ECHO_PORT,
)
from b2ct.model.service import Ports


def group_members(site: Site) -> tuple[str, ...]:
    """Return the controller, if it starts workers in other clouds."""
    node = workers_vpn_node(site)
    return (node,) if node else ()


def relays(site: Site) -> list[dict[str, Any]]:
    """Return the caches, and the port of the controller that leads to each."""
    return [
        {"address": address, "port": SQUID_PORT, "relay": FIRST_CACHE_RELAY_PORT + number}
        for number, address in enumerate(one for one in caches(site).values() if ":" not in one)
    ]


def _for_workers(site: Site) -> tuple[str | int, ...]:
    own = (SIGN_OF_LIFE_PORT, TUNNEL_ECHO_PORT, *(one["relay"] for one in relays(site)))
    return (SLURMCTLD_PORT, SRUN_PORTS, NFS_PORT, *own)


def ports(site: Site, node: ResolvedNode) -> tuple[Ports, ...]:
    """Return the port of WireGuard, and those that are reached through it."""
    if site.vpn is None or node.name != workers_vpn_node(site):
        return ()
    tunnel = site.vpn.workers
    return (
        Ports("tunnel of workers", (tunnel.port,), (), "udp"),
        Ports("workers in clouds", _for_workers(site), (str(tunnel.subnet),)),
    )


def host_variables(site: Site, node: ResolvedNode) -> dict[str, Any]:
    """Return the controller's end of the tunnel."""
    if site.vpn is None or node.name != workers_vpn_node(site):
        return {}
    subnet = site.vpn.workers.subnet
    return {
        "workers_vpn_mtu": site.vpn.mtu,
        "workers_vpn_address": f"{subnet.network_address + 1}/{subnet.prefixlen}",
        "workers_vpn_port": site.vpn.workers.port,
        "workers_vpn_reach": list(map(str, _for_workers(site))),
        "workers_vpn_caches": relays(site),
    }
