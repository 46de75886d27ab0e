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
from b2ct.inventory.roles.opennebula_objects import PASSWORDS
from b2ct.inventory.roles.workers_vpn import relays
from b2ct.inventory.secrets import CLOUDS
from b2ct.model import ResolvedNode, Site
from b2ct.model.ports import (
    NFS_PORT,
    ONED_PORT,
    SIGN_OF_LIFE_PORT,
    SLURMCTLD_PORT,
    SRUN_PORTS,
    TUNNEL_ECHO_PORT,
)
from b2ct.model.service import Ports, Secret
from b2ct.model.services.workers import Workers


def batch_members(site: Site) -> tuple[str, ...]:
    """Return the node of the controller, if Slurm starts workers."""
    node = batch_node(site)
    return (node,) if node is not None else ()


def ports(site: Site, node: ResolvedNode) -> tuple[Ports, ...]:
    """Return the ports of the controller, for its workers."""
    if node.name != batch_node(site):
        return ()
    workers = tuple(worker_addresses(site))
    return (
        Ports("Slurm", (SLURMCTLD_PORT, SRUN_PORTS), workers),
        Ports("homes of the batch queue", (NFS_PORT,), workers),
    )


def host_variables(site: Site, node: ResolvedNode) -> dict[str, Any]:
    """Return the variables of the controller."""
    if node.name != batch_node(site):
        return {}
    workers = batch_workers(site)
    return {
        "batch_endpoint": _endpoint(site, node),
        "batch_pools": [_pool(site, node, name, one) for name, one in workers.items()],
        "batch_passwords": Secret(PASSWORDS, keys=tuple(workers)),
        "batch_networks": worker_addresses(site),
        "batch_users": [
            {"name": one.name, "comment": one.full_name, "ssh_keys": list(one.ssh_keys)}
            for one in site.batch.users
        ],
        "batch_shares": dict(site.batch.shares),
        "batch_user_groups": _user_groups(site),
        "batch_idle_minutes": site.batch.idle_minutes,
        "batch_settings": dict(site.batch.settings),
    } | _overflow(site)


def _user_groups(site: Site) -> dict[str, str]:
    groups = {user.name: user.group for user in site.batch.users if user.group}
    accounts = site.grid.accounts if site.grid else ()
    return groups | {account.login: account.share for account in accounts if account.share}


def _overflow(site: Site) -> dict[str, Any]:
    if site.vpn is None or not site.clouds:
        return {}
    tunnel = site.vpn.workers
    return {
        "batch_clouds": [cloud_settings(site, name) for name in site.clouds],
        "batch_cloud_passwords": Secret(CLOUDS, keys=tuple(site.clouds)),
        "batch_networks": [*worker_addresses(site), str(tunnel.subnet)],
        "batch_tunnel": {
            "device": WORKERS_DEVICE,
            "endpoint": host_and_port(tunnel.endpoint or site.vpn.endpoint, tunnel.port),
            "mtu": site.vpn.mtu,
            "subnet": str(tunnel.subnet),
            "address": str(tunnel.subnet.network_address + 1),
            "port": SIGN_OF_LIFE_PORT,
            "echo_port": TUNNEL_ECHO_PORT,
            "caches": relays(site),
        },
    }


def cloud_settings(site: Site, name: str) -> dict[str, Any]:
    """Return a cloud as the controller's program reads it, without the password."""
    one = site.clouds[name]
    # The rules that refuse other names may not have run yet.
    home = site.workers.get(one.overflow_of) or next(iter(batch_workers(site).values()))
    same = {"kind", "user", "type", "parameters", "overflow_of", "hours_per_month"}
    return one.model_dump(mode="json", include=same) | {
        "region": one.signing_region,
        "name": name,
        "nodes": name.replace("_", "-"),
        "number": one.number,
        "cpus": one.cpu or home.size.cpu,
        "memory": (one.memory or home.size.memory) >> 20,
        "lifetime_hours": home.lifetime_hours,
        "mark": ownership_tag(site, name),
        "endpoint": f"{one.endpoint}/" if one.kind == "ec2" else one.endpoint,
        "authority": one.authority or "",
        "image": one.image or "",
    }


def _endpoint(site: Site, node: ResolvedNode) -> str:
    """Return the address of oned, which moves with the failover pair."""
    front = control_nodes(site)[0]
    found = front_end_pair(site)
    host = front.address
    if found is not None:
        host = str(found.address.ip)
    elif front.name == node.name:
        return f"http://127.0.0.1:{ONED_PORT}/RPC2"
    if "opennebula" in site.tls.certificates and site.opennebula.names:
        host = site.opennebula.names[0]  # a public authority certifies no private address
    if ":" in host:
        host = f"[{host}]"
    return f"https://{host}/RPC2"


def _pool(site: Site, node: ResolvedNode, name: str, one: Workers) -> dict[str, Any]:
    network = _network(site, one)
    own = (link.ipv4 or link.ipv6 for link in node.links if link.network_name == network)
    address = next((side for side in own if side is not None and not isinstance(side, str)), None)
    return {
        "name": name,
        # Underscores are not allowed in host names.
        "nodes": name.replace("_", "-"),
        "number": one.number,
        "cpus": one.size.cpu,
        "memory": one.size.memory >> 20,
        "lifetime_hours": one.lifetime_hours,
        "controller": str(address.ip) if address is not None else node.address,
    } | ({"paced": True} if name in paced_workers(site) else {})


def _network(site: Site, one: Workers) -> str:
    """Return the site's network to which workers are connected."""
    virtual = virtual_networks(site).get(one.network)
    return (virtual.network if virtual is not None else None) or one.network


def worker_addresses(site: Site) -> list[str]:
    """Return the addresses that the workers can have, as subnets.

    Where OpenNebula does not know them, which ``b2ct check`` refuses, these are whole subnets.
    """
    found: list[str] = []
    # The controller cannot connect to a machine behind NAT, so none of them is a worker.
    behind_nat = {str(one.ipv4.subnet) for one in site.networks.values() if one.nat and one.ipv4}
    routed = [subnet for subnet in site.subnets if subnet not in behind_nat]
    for one in batch_workers(site).values():
        network = site.networks.get(_network(site, one))
        sides = (network.ipv4, network.ipv6) if network is not None else ()
        whole = [side.subnet for side in sides if side is not None] or routed
        found += map(str, lease_subnets(site, one.network) or whole)
    return list(dict.fromkeys(found))
