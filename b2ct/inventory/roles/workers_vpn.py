"""The role ``workers_vpn``: the VPN for remote workers, on the Slurm controller."""

from __future__ import annotations

from typing import Any

from b2ct.derived.vpn import workers_vpn_node
from b2ct.inventory.roles.cache import cache_addresses
from b2ct.model import ResolvedNode, Site
from b2ct.model.ports import (
    FIRST_CACHE_RELAY_PORT,
    KEEPALIVE_PORT,
    NFS_PORT,
    SLURMCTLD_PORT,
    SQUID_PORT,
    SRUN_PORTS,
    TUNNEL_ECHO_PORT,
)
from b2ct.model.service import Ports


def group_members(site: Site) -> tuple[str, ...]:
    """Return the Slurm controller, if it starts workers in remote clouds."""
    node = workers_vpn_node(site)
    return (node,) if node else ()


def cache_relays(site: Site) -> list[dict[str, Any]]:
    """Return the port forwards through which remote workers reach the site's Squid caches.

    Each entry has a cache's IPv4 ``address`` and ``port``, and the ``relay`` port on the Slurm
    controller that leads to it.
    """
    ipv4_addresses = [address for address in cache_addresses(site).values() if ":" not in address]
    return [
        {"address": address, "port": SQUID_PORT, "relay": FIRST_CACHE_RELAY_PORT + index}
        for index, address in enumerate(ipv4_addresses)
    ]


def _ports_for_workers(site: Site) -> tuple[str | int, ...]:
    """Return the controller's ports that remote workers reach through the VPN."""
    tunnel_ports = (
        KEEPALIVE_PORT,
        TUNNEL_ECHO_PORT,
        *(relay["relay"] for relay in cache_relays(site)),
    )
    return (SLURMCTLD_PORT, SRUN_PORTS, NFS_PORT, *tunnel_ports)


def ports(site: Site, node: ResolvedNode) -> tuple[Ports, ...]:
    """Return the WireGuard port, and the ports that remote workers reach through the VPN."""
    if site.vpn is None or node.name != workers_vpn_node(site):
        return ()
    tunnel = site.vpn.workers
    return (
        Ports("tunnel of workers", (tunnel.port,), (), "udp"),
        Ports("workers in clouds", _ports_for_workers(site), (str(tunnel.subnet),)),
    )


def host_variables(site: Site, node: ResolvedNode) -> dict[str, Any]:
    """Return the settings of the Slurm controller's end of the workers' VPN."""
    if site.vpn is None or node.name != workers_vpn_node(site):
        return {}
    subnet = site.vpn.workers.subnet
    return {
        "workers_vpn_mtu": site.vpn.mtu,
        "workers_vpn_address": f"{subnet.network_address + 1}/{subnet.prefixlen}",
        "workers_vpn_port": site.vpn.workers.port,
        "workers_vpn_reach": list(map(str, _ports_for_workers(site))),
        "workers_vpn_caches": cache_relays(site),
    }
