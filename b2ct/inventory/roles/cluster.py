"""The role ``cluster``: the members of a cluster, and how they are fenced."""

from __future__ import annotations

from dataclasses import dataclass
from ipaddress import IPv4Interface
from typing import Any

from b2ct.derived.once import cache_per_site
from b2ct.derived.pair import FENCE_DELAY_S, pair_of
from b2ct.inventory.facts import fence_levels
from b2ct.inventory.roles.fence import fence_passwords
from b2ct.inventory.shared import shared_list, shared_mapping
from b2ct.model import HaEngine, ResolvedNode, SanDriver, Site
from b2ct.model.ports import COROSYNC_PORT, DLM_PORT
from b2ct.model.service import Ports
from b2ct.shared.rules.cluster import TOKEN


def cluster_members(site: Site) -> tuple[str, ...]:
    """Return the nodes of the group ``cluster``."""
    return site.cluster_nodes if site.cluster is not None else ()


@dataclass(frozen=True)
class _CorosyncCluster:
    """A Corosync cluster. ``token`` is its timeout in ms; ``locks`` is whether it uses dlm."""

    name: str
    members: tuple[str, ...]
    links: tuple[str, ...]
    token: int
    locks: bool
    #: Whether the active member of a pair wins the fencing race in a split brain.
    priority: bool = False


def _cluster_of(site: Site, node: ResolvedNode) -> _CorosyncCluster | None:
    """Return the cluster that a node belongs to: the hypervisors' or the HA pair's."""
    if site.cluster is not None and node.name in cluster_members(site):
        uses_dlm = site.san is not None and site.san.driver is SanDriver.GFS2
        section = site.cluster
        return _CorosyncCluster(
            section.name, site.cluster_nodes, site.cluster_links, section.token, uses_dlm
        )
    ha_pair = pair_of(site, node)
    if ha_pair is None or ha_pair.engine is not HaEngine.PACEMAKER:
        return None
    members = tuple(member.name for member in ha_pair.nodes)
    # Corosync tells Pacemaker of a lost node after 2.2 times the token timeout, and Pacemaker then
    # delays fencing the active node. deadtime is the sum of both.
    detection_s = max(ha_pair.section.deadtime - FENCE_DELAY_S, 2)
    token_ms = max(detection_s * 1000 * 10 // 22, TOKEN.least)
    name = f"{site.site.name[:12].rstrip('-')}-ha"
    return _CorosyncCluster(name, members, ha_pair.links, token_ms, locks=False, priority=True)


def ports(site: Site, node: ResolvedNode) -> tuple[Ports, ...]:
    """Return the ports on which a member listens, open for the other members."""
    cluster = _cluster_of(site, node)
    if cluster is None:
        return ()
    peer_addresses = shared_list(
        "cluster_addresses", _all_member_addresses(site, cluster), _link_addresses(cluster, node)
    )
    link_count = len(cluster.links)
    last_port = COROSYNC_PORT + link_count - 1
    port_range = f"{COROSYNC_PORT}-{last_port}" if link_count > 1 else COROSYNC_PORT
    corosync = Ports("Corosync", (port_range,), peer_addresses, "udp")
    if not cluster.locks:
        return (corosync,)
    # Open both protocols: dlm keeps the one it started with, even if the links have changed.
    return (
        corosync,
        *(Ports("dlm", (DLM_PORT,), peer_addresses, protocol) for protocol in ("tcp", "sctp")),
    )


@cache_per_site
def _all_member_addresses(site: Site, cluster: _CorosyncCluster) -> list[str]:
    return [
        address
        for name in cluster.members
        for address in _link_addresses(cluster, site.resolved[name])
    ]


def host_variables(site: Site, node: ResolvedNode) -> dict[str, Any]:
    """Return the variables of a member: the cluster, its members and their fencing devices."""
    cluster = _cluster_of(site, node)
    return {} if cluster is None else _cluster_variables(site, cluster)


@cache_per_site
def _cluster_variables(site: Site, cluster: _CorosyncCluster) -> dict[str, Any]:
    """Return the role variables that all members of a Corosync cluster share.

    ``cluster.priority`` marks the HA pair. There, resource priority decides who wins a fencing
    race, so no fixed delay is set. SBD and an arbitrator apply only to the hypervisors' cluster.
    """
    nodes = [site.resolved[name] for name in cluster.members]
    fencing = {node.name: fence_levels(node) for node in nodes if node.fence}
    members = {
        node.name: {
            "id": member_id(site, cluster.links, node),
            "addresses": _link_addresses(cluster, node),
        }
        for node in nodes
    }
    return {
        "cluster_name": cluster.name,
        "cluster_members": shared_mapping("cluster_members", members),
        "cluster_token": cluster.token,
        "cluster_locks": cluster.locks,
        "cluster_fencing": shared_mapping("cluster_fencing", fencing),
        **(
            {"cluster_fence_delay": 0}
            if cluster.priority
            else _sbd_variables(site) | _arbitrator_variables(site)
        ),
        "cluster_fence_passwords": fence_passwords(nodes),
    }


def _arbitrator_variables(site: Site) -> dict[str, str]:
    """Return the address of the cluster's quorum arbitrator (qnetd), if it has one."""
    name = site.cluster_arbitrator
    return {"cluster_arbitrator_address": site.resolved[name].address} if name else {}


def sbd_members(site: Site) -> tuple[str, ...]:
    """Return the nodes of the group ``sbd``."""
    return cluster_members(site) if site.sbd is not None else ()


def _sbd_variables(site: Site) -> dict[str, Any]:
    """Return the SBD variables (poison-pill disks, watchdog) of the hypervisors' cluster."""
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


def _link_addresses(cluster: _CorosyncCluster, node: ResolvedNode) -> list[str]:
    """Return a node's static address on each Corosync link, the preferred link first."""
    links = (node.link_on(network) for network in cluster.links)
    return [link.fixed[0] for link in links if link is not None and link.fixed]


def member_id(site: Site, links: tuple[str, ...], node: ResolvedNode) -> int:
    """Return a member's node ID: the host part of its IPv4 address on a cluster link.

    That ID does not depend on the other members. Without a static IPv4 address, the node's position
    in site.yml is used.
    """
    for network in links:
        link = node.link_on(network)
        ipv4 = link.ipv4 if link is not None else None
        if isinstance(ipv4, IPv4Interface):
            return int(ipv4.ip) - int(ipv4.network.network_address)
    return list(site.nodes).index(node.name) + 1
