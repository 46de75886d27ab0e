"""The role ``cluster``: the members of a cluster, and how they are fenced."""

from __future__ import annotations

from dataclasses import dataclass
from ipaddress import IPv4Interface
from typing import Any

from b2ct.derived.once import cache_per_site
from b2ct.derived.pair import FENCE_DELAY_S, pair_of
from b2ct.inventory.facts import fence_levels
from b2ct.inventory.roles.fence import passwords
from b2ct.inventory.shared import shared_list, shared_mapping
from b2ct.model import HaEngine, ResolvedNode, SanDriver, Site
from b2ct.model.ports import COROSYNC_PORT, DLM_PORT
from b2ct.model.service import Ports


def cluster_members(site: Site) -> tuple[str, ...]:
    """Return the nodes of the group ``cluster``."""
    return site.cluster_nodes if site.cluster is not None else ()


@dataclass(frozen=True)
class _Cluster:
    """The cluster of a node."""

    name: str
    members: tuple[str, ...]
    links: tuple[str, ...]
    token: int
    locks: bool
    #: Whether the active one of two members survives when they lose each other.
    priority: bool = False


def _cluster_of(site: Site, node: ResolvedNode) -> _Cluster | None:
    """Return the cluster of a node: that of the hypervisors, or that of the failover pair."""
    if site.cluster is not None and node.name in cluster_members(site):
        locks = site.san is not None and site.san.driver is SanDriver.GFS2
        section = site.cluster
        return _Cluster(section.name, site.cluster_nodes, site.cluster_links, section.token, locks)
    found = pair_of(site, node)
    if found is None or found.engine is not HaEngine.PACEMAKER:
        return None
    members = tuple(one.name for one in found.nodes)
    # After the token timeout Corosync waits for another 1.2 times as long before Pacemaker hears
    # of it, and Pacemaker delays the fencing of the active node: deadtime is the sum.
    silence = max(found.section.deadtime - FENCE_DELAY_S, 2)
    token = silence * 1000 * 10 // 22
    name = f"{site.site.name[:12].rstrip('-')}-ha"
    return _Cluster(name, members, found.links, token, locks=False, priority=True)


def ports(site: Site, node: ResolvedNode) -> tuple[Ports, ...]:
    """Return the ports on which a member listens, open for the other members."""
    cluster = _cluster_of(site, node)
    if cluster is None:
        return ()
    others = shared_list(
        "cluster_addresses", _every_address(site, cluster), _addresses(cluster, node)
    )
    links = len(cluster.links)
    last = COROSYNC_PORT + links - 1
    port_range = f"{COROSYNC_PORT}-{last}" if links > 1 else COROSYNC_PORT
    corosync = Ports("Corosync", (port_range,), others, "udp")
    if not cluster.locks:
        return (corosync,)
    # Both: dlm keeps the protocol with which it began, whatever the links are now.
    return (corosync, *(Ports("dlm", (DLM_PORT,), others, kind) for kind in ("tcp", "sctp")))


@cache_per_site
def _every_address(site: Site, cluster: _Cluster) -> list[str]:
    return [one for name in cluster.members for one in _addresses(cluster, site.resolved[name])]


def host_variables(site: Site, node: ResolvedNode) -> dict[str, Any]:
    """Return the variables of a member: the cluster, its members and their fencing devices."""
    cluster = _cluster_of(site, node)
    return {} if cluster is None else _variables(site, cluster)


@cache_per_site
def _variables(site: Site, cluster: _Cluster) -> dict[str, Any]:
    nodes = [site.resolved[name] for name in cluster.members]
    fencing = {one.name: fence_levels(one) for one in nodes if one.fence}
    members = {
        one.name: {"id": member_id(site, cluster.links, one), "addresses": _addresses(cluster, one)}
        for one in nodes
    }
    return {
        "cluster_name": cluster.name,
        "cluster_members": shared_mapping("cluster_members", members),
        "cluster_token": cluster.token,
        "cluster_locks": cluster.locks,
        "cluster_fencing": shared_mapping("cluster_fencing", fencing),
        **({"cluster_fence_delay": 0} if cluster.priority else _sbd(site) | _arbitrator(site)),
        "cluster_fence_passwords": passwords(nodes),
    }


def _arbitrator(site: Site) -> dict[str, str]:
    name = site.cluster_arbitrator
    return {"cluster_arbitrator_address": site.resolved[name].address} if name else {}


def sbd_members(site: Site) -> tuple[str, ...]:
    """Return the nodes of the group ``sbd``."""
    return cluster_members(site) if site.sbd is not None else ()


def _sbd(site: Site) -> dict[str, Any]:
    """Return the variables for SBD, the disks for poison pills of the hypervisors' cluster."""
    sbd = site.sbd
    if sbd is None:
        return {}
    times = site.sbd_times
    return {
        "cluster_sbd_disks": sbd.model_dump(mode="json")["disks"],
        "cluster_sbd_erase": dict(sbd.erase),
        "cluster_sbd_watchdog": sbd.watchdog,
        "cluster_sbd_watchdog_module": sbd.watchdog_module or "",
        "cluster_sbd_watchdog_timeout": times.watchdog,
        "cluster_sbd_msgwait": times.msgwait,
        "cluster_fence_timeout": times.fence,
    }


def _addresses(cluster: _Cluster, node: ResolvedNode) -> list[str]:
    """Return the fixed address of a node on each link, the preferred link first."""
    links = (node.link_on(network) for network in cluster.links)
    return [link.fixed[0] for link in links if link is not None and link.fixed]


def member_id(site: Site, links: tuple[str, ...], node: ResolvedNode) -> int:
    """Return a number for a member that does not depend on the others: its host address."""
    for network in links:
        link = node.link_on(network)
        side = link.ipv4 if link is not None else None
        if isinstance(side, IPv4Interface):
            return int(side.ip) - int(side.network.network_address)
    return list(site.nodes).index(node.name) + 1
