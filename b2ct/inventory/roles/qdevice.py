"""The role ``qdevice``: the cluster's arbitrator, and the members that ask for its vote."""

from __future__ import annotations

from typing import Any

from b2ct.model import ResolvedNode, Site
from b2ct.model.ports import QNETD_PORT
from b2ct.model.service import Ports


def group_members(site: Site) -> tuple[str, ...]:
    """Return the cluster's members and their arbitrator, if they have one."""
    return (*site.cluster_nodes, site.cluster_arbitrator) if site.cluster_arbitrator else ()


def host_variables(site: Site, node: ResolvedNode) -> dict[str, Any]:
    """Return the names of the cluster and of its arbitrator."""
    if site.cluster is None or node.name not in group_members(site):
        return {}
    return {"qdevice_cluster": site.cluster.name, "qdevice_arbitrator": site.cluster.arbitrator}


def ports(site: Site, node: ResolvedNode) -> tuple[Ports, ...]:
    """Return the arbitrator's port, open for the members."""
    if node.name != site.cluster_arbitrator:
        return ()
    links = (site.resolved[name].service_link for name in site.cluster_nodes)
    sources = [address for link in links if link for address in link.fixed]
    return (Ports("corosync-qnetd", (QNETD_PORT,), sources),)
