"""The transfer drivers and attributes that datastores get from the section ``san``."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from typing import Final

from b2ct.derived.datastore import Datastore
from b2ct.derived.datastore_folders import datastore_location, is_inside, nfs_mounts
from b2ct.model import Role, Site
from b2ct.model.clusters.san import SanDriver
from b2ct.model.opennebula.cloud import DatastoreType
from b2ct.shared.node.storage_drivers import LVM_DRIVERS, SHARED_FS_DRIVERS

#: This driver's volumes are thick, so VMs can live-migrate, and it needs no shared file system.
SAFE_LVM_DRIVER: Final = "fs_lvm_ssh"
#: Limits BRIDGE_LIST: the datastores are in every node's variables, which must not grow with the
#: site.
_MAX_BRIDGE_HOSTS: Final = 32


def with_san(site: Site, stores: Mapping[str, Datastore]) -> dict[str, Datastore]:
    """Return the datastores with the SAN's drivers and attributes, unless set explicitly."""
    updated = dict(stores)
    # System datastores first: an image datastore's driver depends on those in its clusters.
    for store_type in (DatastoreType.SYSTEM, DatastoreType.IMAGE):
        for name, store in stores.items():
            if store.type is store_type and (driver := _san_driver(site, store, updated)):
                updated[name] = replace(store, tm_mad=driver, follows_san=True)
    return {name: _with_san_attributes(site, store) for name, store in updated.items()}


def san_hosts(site: Site, store: Datastore) -> tuple[str, ...]:
    """Return the hosts on which a datastore's files or volumes are on the SAN."""
    if site.san is None:
        return ()
    members = tuple(host for host in store.hosts if host in site.cluster_nodes)
    if site.san.driver is SanDriver.LVM:
        return members if store.tm_mad in LVM_DRIVERS else ()
    if store.mounts_nfs or not is_inside(store.folder, site.san.filesystem.mount):
        return ()
    return tuple(host for host in members if not has_nfs(site, host, store))


def has_nfs(site: Site, node: str, store: Datastore) -> bool:
    """Return whether a datastore's directory is on one of the node's ``nfs`` mounts."""
    return any(is_inside(store.folder, mount) for mount in nfs_mounts(site)[node].values())


def _san_driver(site: Site, store: Datastore, stores: Mapping[str, Datastore]) -> str | None:
    """Return the transfer driver that a datastore gets because it is on the SAN, or None.

    This applies only if site.yml sets no driver, and all its hosts are cluster members. On GFS2, it
    gets the shared file system driver of a datastore on the same hosts, by default qcow2. On LVM,
    the system datastore of the SAN's volume group gets ``SAFE_LVM_DRIVER``, and so does an image
    datastore whose system datastores all have that driver.
    """
    if site.san is None or not store.keeps_tm_mad or store.ds_mad not in (None, "fs"):
        return None
    if not store.hosts or not set(store.hosts) <= set(site.cluster_nodes):
        return None
    neighbours = [other for other in stores.values() if set(other.hosts) & set(store.hosts)]
    if site.san.driver is SanDriver.GFS2:
        if san_hosts(site, store) != store.hosts:
            return None
        shared_drivers = (other.tm_mad for other in neighbours if other.tm_mad in SHARED_FS_DRIVERS)
        return next(shared_drivers, "qcow2")
    if store.type is DatastoreType.SYSTEM:
        return SAFE_LVM_DRIVER if site.san.volume_group == store.volume_group else None
    system_tm_mads = {other.tm_mad for other in neighbours if other.type is DatastoreType.SYSTEM}
    return SAFE_LVM_DRIVER if system_tm_mads == {SAFE_LVM_DRIVER} else None


def _with_san_attributes(site: Site, store: Datastore) -> Datastore:
    """Return the datastore with the SAN's attributes added, except those that site.yml sets."""
    explicit = store.section.attributes
    derived = {
        key: value for key, value in _san_attributes(site, store).items() if key not in explicit
    }
    if not derived:
        return store
    section = store.section.model_copy(update={"attributes": derived | explicit})
    return replace(store, section=section, san_attributes=tuple(derived))


def _san_attributes(site: Site, store: Datastore) -> dict[str, str]:
    """Return the attributes that a datastore needs because it is on the SAN.

    ``BRIDGE_LIST`` names the cluster members that access the storage for the front-end. It is
    needed for logical volumes, and for a shared file system that the front-end does not mount.
    """
    members = san_hosts(site, store)
    # A file datastore needs none: the front-end itself reads the files for a VM's context.
    if site.san is None or not members or store.type is DatastoreType.FILE:
        return {}
    bridge_list = {"BRIDGE_LIST": " ".join(members[:_MAX_BRIDGE_HOSTS])}
    if store.has_volumes:
        return bridge_list | {"DISK_TYPE": "BLOCK"}
    if store.tm_mad in LVM_DRIVERS:
        # Each image copies DISK_TYPE. oned derives it only for a new datastore, not for a built-in
        # one.
        return {"DISK_TYPE": "BLOCK"}
    front_end_is_member = set(site.with_role(Role.CONTROL)) <= set(site.cluster_nodes)
    if store.tm_mad not in SHARED_FS_DRIVERS or front_end_is_member:
        return {}
    if store.type is DatastoreType.IMAGE and is_inside(
        datastore_location(site), site.san.filesystem.mount
    ):
        # By default, an import passes through /var/tmp of a hypervisor, which is small.
        return bridge_list | {"STAGING_DIR": datastore_location(site)}
    return bridge_list
