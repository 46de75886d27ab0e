"""The transfer drivers and attributes that datastores get from the section ``san``."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from typing import Final

from b2ct.derived.datastore import Datastore
from b2ct.derived.datastore_folders import inside, location, nfs_mounts
from b2ct.model import Role, Site
from b2ct.model.clusters.san import SanDriver
from b2ct.model.opennebula.cloud import DatastoreType
from b2ct.node.storage_drivers import LVM, SHARED_FOLDER

#: Its volumes are thick, so they can be migrated live, and it needs no shared file system.
SAFE_LVM_DRIVER: Final = "fs_lvm_ssh"
#: Each node gets the datastores among its variables, which must not grow with the site.
_MOST_BRIDGES: Final = 32


def with_san(site: Site, stores: Mapping[str, Datastore]) -> dict[str, Datastore]:
    """Return the datastores with what follows from the SAN. Explicit settings are kept."""
    derived = dict(stores)
    # Image datastores follow the system datastores of their clusters.
    for kind in (DatastoreType.SYSTEM, DatastoreType.IMAGE):
        for name, store in stores.items():
            if store.type is kind and (driver := _driver(site, store, derived)):
                derived[name] = replace(store, tm_mad=driver, follows_san=True)
    return {name: _with_attributes(site, store) for name, store in derived.items()}


def san_hosts(site: Site, store: Datastore) -> tuple[str, ...]:
    """Return the hosts on which a datastore's files or volumes are on the SAN."""
    if site.san is None:
        return ()
    members = tuple(host for host in store.hosts if host in site.cluster_nodes)
    if site.san.driver is SanDriver.LVM:
        return members if store.tm_mad in LVM else ()
    if store.mounts_nfs or not inside(store.folder, site.san.filesystem.mount):
        return ()
    return tuple(host for host in members if not has_nfs(site, host, store))


def has_nfs(site: Site, node: str, store: Datastore) -> bool:
    """Return whether a node has a datastore's folder on a mount of the section ``nfs``."""
    return any(inside(store.folder, mount) for mount in nfs_mounts(site)[node].values())


def _driver(site: Site, store: Datastore, stores: Mapping[str, Datastore]) -> str | None:
    """Return the driver for a datastore that has none in site.yml, if the SAN decides it."""
    if site.san is None or not store.keeps_tm_mad or store.ds_mad not in (None, "fs"):
        return None
    if not store.hosts or not set(store.hosts) <= set(site.cluster_nodes):
        return None
    neighbours = [other for other in stores.values() if set(other.hosts) & set(store.hosts)]
    if site.san.driver is SanDriver.GFS2:
        if san_hosts(site, store) != store.hosts:
            return None
        chosen = (other.tm_mad for other in neighbours if other.tm_mad in SHARED_FOLDER)
        return next(chosen, "qcow2")
    if store.type is DatastoreType.SYSTEM:
        return SAFE_LVM_DRIVER if site.san.volume_group == store.volume_group else None
    systems = {other.tm_mad for other in neighbours if other.type is DatastoreType.SYSTEM}
    return SAFE_LVM_DRIVER if systems == {SAFE_LVM_DRIVER} else None


def _with_attributes(site: Site, store: Datastore) -> Datastore:
    written = store.section.attributes
    derived = {key: value for key, value in _attributes(site, store).items() if key not in written}
    if not derived:
        return store
    section = store.section.model_copy(update={"attributes": derived | written})
    return replace(store, section=section, san_attributes=tuple(derived))


def _attributes(site: Site, store: Datastore) -> dict[str, str]:
    members = san_hosts(site, store)
    # The front-end itself reads the files for a VM's context.
    if site.san is None or not members or store.type is DatastoreType.FILE:
        return {}
    bridges = {"BRIDGE_LIST": " ".join(members[:_MOST_BRIDGES])}
    if store.has_volumes:
        return bridges | {"DISK_TYPE": "BLOCK"}
    if store.tm_mad in LVM:
        # Each image copies it. oned derives it only for a new datastore, not for a built-in one.
        return {"DISK_TYPE": "BLOCK"}
    front_end_is_member = set(site.with_role(Role.CONTROL)) <= set(site.cluster_nodes)
    if store.tm_mad not in SHARED_FOLDER or front_end_is_member:
        return {}
    if store.type is DatastoreType.IMAGE and inside(location(site), site.san.filesystem.mount):
        # By default, an import passes through /var/tmp of a hypervisor, which is small.
        return bridges | {"STAGING_DIR": location(site)}
    return bridges
