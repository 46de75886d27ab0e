"""The role ``batch``: the Slurm controller, and the workers that it starts in the cloud."""

from __future__ import annotations

from typing import Any

from b2ct.derived.batch_resolved import batch_node, batch_workers
from b2ct.derived.cloud_resolved import virtual_networks
from b2ct.derived.pair import front_end_pair
from b2ct.derived.starts import paced_workers
from b2ct.derived.vpn import WORKERS_DEVICE, host_and_port, ownership_tag
from b2ct.derived.workers_resolved import lease_subnets
from b2ct.inventory.roles.opennebula import control_nodes
from b2ct.inventory.roles.opennebula_objects import USER_PASSWORDS
from b2ct.inventory.roles.workers_vpn import cache_relays
from b2ct.inventory.secrets import CLOUD_PASSWORDS
from b2ct.model import ResolvedNode, Site
from b2ct.model.ports import (
    KEEPALIVE_PORT,
    NFS_PORT,
    ONED_PORT,
    SLURMCTLD_PORT,
    SRUN_PORTS,
    TUNNEL_ECHO_PORT,
)
from b2ct.model.service import Ports, Secret
from b2ct.model.services.workers import Workers


def batch_members(site: Site) -> tuple[str, ...]:
    """Return the node of the Slurm controller, if Slurm starts workers."""
    node = batch_node(site)
    return (node,) if node is not None else ()


def ports(site: Site, node: ResolvedNode) -> tuple[Ports, ...]:
    """Return the Slurm and NFS ports that the controller opens to its workers."""
    if node.name != batch_node(site):
        return ()
    workers = tuple(worker_addresses(site))
    return (
        Ports("Slurm", (SLURMCTLD_PORT, SRUN_PORTS), workers),
        Ports("homes of the batch queue", (NFS_PORT,), workers),
    )


def host_variables(site: Site, node: ResolvedNode) -> dict[str, Any]:
    """Return the batch variables if the node is the Slurm controller."""
    if node.name != batch_node(site):
        return {}
    pools = batch_workers(site)
    return {
        "batch_endpoint": _oned_endpoint(site, node),
        "batch_pools": [_pool_settings(site, node, name, pool) for name, pool in pools.items()],
        "batch_passwords": Secret(USER_PASSWORDS, keys=tuple(pools)),
        "batch_networks": worker_addresses(site),
        "batch_users": [
            {"name": user.name, "comment": user.full_name, "ssh_keys": list(user.ssh_keys)}
            for user in site.batch.users
        ],
        "batch_shares": dict(site.batch.shares),
        "batch_user_groups": _user_groups(site),
        "batch_idle_minutes": site.batch.idle_minutes,
        "batch_settings": dict(site.batch.settings),
    } | _bursting_variables(site)


def _user_groups(site: Site) -> dict[str, str]:
    """Return the fair-share group of each batch user and grid account that has one."""
    groups = {user.name: user.group for user in site.batch.users if user.group}
    accounts = site.grid.accounts if site.grid else ()
    return groups | {account.login: account.share for account in accounts if account.share}


def _bursting_variables(site: Site) -> dict[str, Any]:
    """Return the variables for cloud bursting: the remote clouds and the workers' VPN."""
    if site.vpn is None or not site.clouds:
        return {}
    tunnel = site.vpn.workers
    return {
        "batch_clouds": [cloud_settings(site, name) for name in site.clouds],
        "batch_cloud_passwords": Secret(CLOUD_PASSWORDS, keys=tuple(site.clouds)),
        "batch_networks": [*worker_addresses(site), str(tunnel.subnet)],
        "batch_tunnel": {
            "device": WORKERS_DEVICE,
            "endpoint": host_and_port(tunnel.endpoint or site.vpn.endpoint, tunnel.port),
            "mtu": site.vpn.mtu,
            "subnet": str(tunnel.subnet),
            "address": str(tunnel.subnet.network_address + 1),
            "port": KEEPALIVE_PORT,
            "echo_port": TUNNEL_ECHO_PORT,
            "caches": cache_relays(site),
        },
    }


def cloud_settings(site: Site, name: str) -> dict[str, Any]:
    """Return a remote cloud's settings for the bursting program, without the password.

    The cloud extends the local worker pool named by ``overflow_of``, which supplies the workers'
    lifetime and default size. ``nodes`` is the prefix of their host names, ``number`` their maximum
    count, ``mark`` the tag on the site's VMs there, and ``authority`` the cloud's CA.
    """
    cloud = site.clouds[name]
    # Fall back to the first pool: the check that refuses unknown pool names may not have run yet.
    local_pool = site.workers.get(cloud.overflow_of) or next(iter(batch_workers(site).values()))
    copied_fields = {"kind", "user", "type", "parameters", "overflow_of", "hours_per_month"}
    return cloud.model_dump(mode="json", include=copied_fields) | {
        "region": cloud.signing_region,
        "name": name,
        "nodes": name.replace("_", "-"),
        "number": cloud.number,
        "cpus": cloud.cpu or local_pool.size.cpu,
        "memory": (cloud.memory or local_pool.size.memory) >> 20,
        "lifetime_hours": local_pool.lifetime_hours,
        "mark": ownership_tag(site, name),
        "endpoint": f"{cloud.endpoint}/" if cloud.kind == "ec2" else cloud.endpoint,
        "authority": cloud.authority or "",
        "image": cloud.image or "",
    }


def _oned_endpoint(site: Site, node: ResolvedNode) -> str:
    """Return oned's XML-RPC URL as seen from a node; an HA pair is reached at its VIP."""
    frontend = control_nodes(site)[0]
    ha_pair = front_end_pair(site)
    host = frontend.address
    if ha_pair is not None:
        host = str(ha_pair.address.ip)
    elif frontend.name == node.name:
        return f"http://127.0.0.1:{ONED_PORT}/RPC2"
    if "opennebula" in site.tls.certificates and site.opennebula.names:
        host = site.opennebula.names[0]  # a public CA does not certify private addresses
    if ":" in host:
        host = f"[{host}]"
    return f"https://{host}/RPC2"


def _pool_settings(site: Site, node: ResolvedNode, name: str, pool: Workers) -> dict[str, Any]:
    """Return a worker pool's entry of ``batch_pools``; ``node`` is the Slurm controller.

    ``nodes`` is the prefix of the workers' host names, and ``number`` their maximum count. They
    reach the controller at its static address on their network, if it has one. ``paced`` means that
    b2ct's dispatcher releases their VMs to OpenNebula's scheduler.
    """
    network = _worker_network(site, pool)
    node_addresses = (link.ipv4 or link.ipv6 for link in node.links if link.network_name == network)
    static_address = next(
        (
            candidate
            for candidate in node_addresses
            if candidate is not None and not isinstance(candidate, str)
        ),
        None,
    )
    return {
        "name": name,
        # Underscores are not allowed in host names.
        "nodes": name.replace("_", "-"),
        "number": pool.number,
        "cpus": pool.size.cpu,
        "memory": pool.size.memory >> 20,
        "lifetime_hours": pool.lifetime_hours,
        "controller": str(static_address.ip) if static_address is not None else node.address,
    } | ({"paced": True} if name in paced_workers(site) else {})


def _worker_network(site: Site, pool: Workers) -> str:
    """Return the name of the site network that a pool's workers are connected to.

    ``pool.network`` names an OpenNebula virtual network. If that does not name an underlying site
    network, its own name is returned.
    """
    virtual_network = virtual_networks(site).get(pool.network)
    return (virtual_network.network if virtual_network is not None else None) or pool.network


def worker_addresses(site: Site) -> list[str]:
    """Return the subnets that cover all addresses that the Slurm workers can have.

    Normally these are the address ranges of each pool's virtual network. If OpenNebula does not
    know the addresses, which ``b2ct check`` refuses, the site network's whole subnets are used, or
    else all of the site's subnets without NAT.
    """
    subnets: list[str] = []
    # The controller cannot connect to a VM behind NAT, so no such VM is a worker.
    behind_nat = {
        str(site_network.ipv4.subnet)
        for site_network in site.networks.values()
        if site_network.nat and site_network.ipv4
    }
    routed_subnets = [subnet for subnet in site.subnets if subnet not in behind_nat]
    for pool in batch_workers(site).values():
        network = site.networks.get(_worker_network(site, pool))
        ip_configs = (network.ipv4, network.ipv6) if network is not None else ()
        whole_subnets = [
            ip_config.subnet for ip_config in ip_configs if ip_config is not None
        ] or routed_subnets
        subnets += map(str, lease_subnets(site, pool.network) or whole_subnets)
    return list(dict.fromkeys(subnets))
