"""Which nodes share each datastore's directory, and on which storage its files are."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass

from b2ct.derived.datastore import Datastore
from b2ct.derived.datastore_folders import gfs2_mounts, is_inside
from b2ct.derived.datastores import datastores
from b2ct.derived.once import cache_per_site
from b2ct.derived.san_datastores import has_nfs
from b2ct.model import Role, Site
from b2ct.model.opennebula.cloud import DatastoreType
from b2ct.shared.node.storage_drivers import SHARED_FS_DRIVERS


@dataclass(frozen=True)
class DatastorePlacement:
    """The storage behind a datastore's directory, on its hosts and on the control nodes."""

    store: Datastore
    #: The nodes that have the folder on NFS, and those that have it on the SAN's GFS2.
    on_nfs: tuple[str, ...]
    on_gfs2: tuple[str, ...]
    #: Whether the front-end's local disk holds its files: images, or directories of undeployed VMs.
    on_front_end: bool

    @property
    def folder(self) -> str:
        """The datastore's folder; it is the same path on each node."""
        return self.store.folder

    @property
    def sharing(self) -> tuple[str, ...]:
        """The nodes that have the folder on a shared file system."""
        return (*self.on_nfs, *self.on_gfs2)


@cache_per_site
def placements(site: Site) -> Mapping[str, DatastorePlacement]:
    """Return the placement of each datastore, by name."""
    return {name: placement_of(site, store) for name, store in datastores(site).items()}


def placement_of(site: Site, store: Datastore) -> DatastorePlacement:
    """Return which nodes have a datastore on NFS or GFS2, and if the front-end stores it."""
    front_ends = site.with_role(Role.CONTROL)
    nodes = dict.fromkeys([*store.hosts, *front_ends])
    on_nfs = tuple(node for node in nodes if store.mounts_nfs or has_nfs(site, node, store))
    on_gfs2 = tuple(
        node
        for node in nodes
        if node not in on_nfs
        and any(is_inside(store.folder, mount) for mount in gfs2_mounts(site, node))
    )
    is_mounted = set(front_ends) <= {*on_nfs, *on_gfs2}
    return DatastorePlacement(
        store, on_nfs, on_gfs2, _writes_to_front_end(store) and not is_mounted
    )


def _writes_to_front_end(store: Datastore) -> bool:
    """Return whether OpenNebula writes a datastore's files to its directory on the front-end.

    A system datastore without a shared file system keeps undeployed VMs there. A file-based one
    keeps its images there, unless ``BRIDGE_LIST`` names other hosts for that.
    """
    if store.type is DatastoreType.SYSTEM:
        return bool(store.hosts) and store.tm_mad not in SHARED_FS_DRIVERS
    return store.ds_mad == "fs" and not store.bridges
