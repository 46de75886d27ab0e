"""The roles ``nfs_client`` and ``ceph_client``: storage on servers that b2ct does not run."""

from __future__ import annotations

from typing import Any

from b2ct.derived.datastore_folders import datastore_location, nfs_mounts, paths_overlap
from b2ct.derived.datastores import ceph_datastores
from b2ct.model import ResolvedNode, Role, Site
from b2ct.model.service import Secret


def nfs_members(site: Site) -> tuple[str, ...]:
    """Return the nodes that mount an NFS export."""
    return tuple(name for name, mounts in nfs_mounts(site).items() if mounts)


def ceph_members(site: Site) -> tuple[str, ...]:
    """Return the nodes that use Ceph: the hypervisors. The front-end never accesses it."""
    return site.with_role(Role.HYPERVISOR) if site.ceph else ()


def host_variables(site: Site, node: ResolvedNode) -> dict[str, Any]:
    """Return a node's NFS mounts, and a hypervisor's Ceph settings and credentials."""
    variables: dict[str, Any] = {}
    if mounts := nfs_mounts(site)[node.name]:
        variables["nfs_client_mounts"] = [
            {
                "source": site.nfs[name].source,
                "path": path,
                "options": list(site.nfs[name].options),
                "datastore": paths_overlap(path, datastore_location(site)),
            }
            for name, path in mounts.items()
        ]
    if site.ceph and Role.HYPERVISOR in node.roles:
        pools = (str(attributes["POOL_NAME"]) for attributes in ceph_datastores(site).values())
        variables |= {
            "ceph_client_monitors": list(site.ceph.monitors),
            "ceph_client_fsid": site.ceph.fsid,
            "ceph_client_user": site.ceph.user,
            "ceph_client_pools": list(dict.fromkeys(pools)) or [site.ceph.pool],
            "ceph_client_libvirt_uuid": site.ceph.secret,
            "ceph_client_key": Secret("vault_ceph_key"),
        }
    return variables
