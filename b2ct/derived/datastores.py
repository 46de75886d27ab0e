"""OpenNebula's datastores, the built-in ones included, with their types and drivers filled in."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import replace
from itertools import count
from typing import Any, Final

from b2ct.derived.datastore import Datastore
from b2ct.derived.datastore_folders import datastore_location
from b2ct.derived.once import cache_per_site
from b2ct.derived.san_datastores import has_nfs, with_san
from b2ct.model.clusters.ceph import ACCESS_ATTRIBUTES, CONFIGURATION
from b2ct.model.opennebula.cloud import CloudDatastore, DatastoreType
from b2ct.model.site import Site
from b2ct.model.types import Role
from b2ct.shared.node.storage_drivers import BLOCK_ONLY_DRIVERS, SHARED_FS_DRIVERS

#: The datastores that oned creates at its first start (see its DatastorePool).
BUILT_IN_DATASTORES: Final = {
    "system": DatastoreType.SYSTEM,
    "default": DatastoreType.IMAGE,
    "files": DatastoreType.FILE,
}
#: The cluster of each host, datastore and network that is created without one.
DEFAULT_CLUSTER: Final = "default"
BACKUP_DRIVERS: Final = ("restic", "rsync", "interactive")
#: According to OpenNebula's storage guides, each of these is both datastore and transfer driver.
PAIRED_DRIVERS: Final = ("ceph", "dev", "iscsi_libvirt", "lvm", "netapp", "purefa", "virtiofs")
#: The transfer driver of a backup datastore.
NO_DRIVER: Final = "-"
_FIRST_CUSTOM_ID: Final = 100


@cache_per_site
def datastores(site: Site) -> dict[str, Datastore]:
    """Return all datastores by name, the built-in ones first."""
    sections = dict.fromkeys(BUILT_IN_DATASTORES, CloudDatastore.model_validate({}))
    custom_names = [name for name in site.opennebula.datastores if name not in BUILT_IN_DATASTORES]
    datastore_ids = dict(zip(BUILT_IN_DATASTORES, count())) | dict(
        zip(custom_names, count(_FIRST_CUSTOM_ID))
    )
    declared = {
        name: _resolve_datastore(site, name, section, datastore_ids[name])
        for name, section in (sections | site.opennebula.datastores).items()
    }
    stores = with_san(site, declared)
    stores = {
        name: _with_nfs_driver(site, store, stores.values()) for name, store in stores.items()
    }
    return {name: _with_staging_dir(site, name, store) for name, store in stores.items()}


def _cluster_system_drivers(store: Datastore, stores: Iterable[Datastore]) -> set[str]:
    """Return the transfer drivers of the system datastores in a datastore's clusters."""
    return {
        other.tm_mad
        for other in stores
        if other.type is DatastoreType.SYSTEM and set(other.clusters) & set(store.clusters)
    }


def _with_nfs_driver(site: Site, store: Datastore, stores: Iterable[Datastore]) -> Datastore:
    """Return an image datastore on NFS with the transfer driver of its system datastore.

    This applies if a system datastore in its clusters has a shared file system driver, and none has
    the datastore's current driver. A driver that site.yml or the SAN has set is kept. Any other
    datastore is returned unchanged.
    """
    if not store.has_image_files or not store.keeps_tm_mad or store.follows_san:
        return store
    system_tm_mads = _cluster_system_drivers(store, stores)
    shared_tm_mads = system_tm_mads.intersection(SHARED_FS_DRIVERS)
    if not shared_tm_mads or store.tm_mad in system_tm_mads:
        return store
    nodes = (*store.hosts, *site.with_role(Role.CONTROL))
    if store.mounts_nfs or all(has_nfs(site, node, store) for node in nodes):
        return replace(store, tm_mad=min(shared_tm_mads), follows_nfs=True)
    return store


def _with_staging_dir(site: Site, name: str, store: Datastore) -> Datastore:
    """Return a datastore with ``STAGING_DIR`` on the hypervisors' datastore volume.

    Image imports would otherwise pass through their small /var/tmp. This applies only if all hosts
    in ``BRIDGE_LIST`` are hypervisors, and a value from site.yml takes precedence.
    """
    is_ceph = store.ds_mad == "ceph" and name in ceph_datastores(site)
    uses_staging = store.has_image_files or is_ceph or store.ds_mad == "lvm"
    if not uses_staging or not store.bridges:
        return store
    if not set(store.bridges) <= set(site.with_role(Role.HYPERVISOR)):
        return store
    attributes = {"STAGING_DIR": datastore_location(site)} | store.section.attributes
    return replace(store, section=store.section.model_copy(update={"attributes": attributes}))


def excluded_system_drivers(site: Site, name: str) -> list[str]:
    """Return the drivers of the system datastores that ``COMPATIBLE_SYS_DS`` should leave out.

    Only file-based datastores get that list. oned never migrates a VM whose disks have disjoint
    lists, so a list on a Ceph datastore too would pin each VM with an attached Ceph disk to its
    host.
    """
    stores = datastores(site)
    store = stores[name]
    if not store.has_image_files or "COMPATIBLE_SYS_DS" in store.section.attributes:
        return []
    block_only_drivers = _cluster_system_drivers(store, stores.values()).intersection(
        BLOCK_ONLY_DRIVERS
    )
    return sorted(
        block_only_drivers.difference(
            compatible_system_drivers(site, store), _forced_drivers(site, name)
        )
    )


def _forced_drivers(site: Site, name: str) -> set[str]:
    """Return the system datastore drivers that templates force for a datastore's images.

    A VM template forces one with ``TM_MAD_SYSTEM``.
    """
    images = [
        image_name
        for image_name, image in site.opennebula.images.items()
        if image.datastore == name
    ]
    drivers = set()
    for template in site.opennebula.templates.values():
        if not _image_names(template.attributes).isdisjoint(images):
            drivers.add(str(template.attributes.get("TM_MAD_SYSTEM", "")).strip())
    return drivers


def _image_names(template: Mapping[str, Any]) -> set[str]:
    """Return the names of the images in a VM template's ``DISK`` attributes."""
    disk_attribute = template.get("DISK")
    disks = disk_attribute if isinstance(disk_attribute, list) else [disk_attribute]
    return {str(disk.get("IMAGE")) for disk in disks if isinstance(disk, dict)}


def required_system_drivers(site: Site, template: Mapping[str, Any]) -> list[str]:
    """Return the system datastore drivers that suit a template's Ceph or LVM images.

    The list is empty if all available drivers suit them, or if the template makes its own choice.
    """
    if template.keys() & {"TM_MAD_SYSTEM", "SCHED_DS_REQUIREMENTS"}:
        return []
    stores = datastores(site)
    images = map(site.opennebula.images.get, _image_names(template))
    datastore_names = {image.datastore for image in images if image and image.has_known_datastore}
    image_stores = [store for name, store in stores.items() if name in datastore_names]
    if not any(store.tm_mad in BLOCK_ONLY_DRIVERS for store in image_stores):
        return []
    available = _cluster_system_drivers(image_stores[0], stores.values())
    compatible = available.intersection(
        *(compatible_system_drivers(site, store) for store in image_stores)
    )
    return [] if compatible == available else sorted(compatible)


def cluster_of(site: Site, host: str) -> str:
    """Return the OpenNebula cluster that a first deployment puts a hypervisor into."""
    settings = site.opennebula.hosts.get(host)
    return (settings.cluster if settings else None) or DEFAULT_CLUSTER


def _resolve_datastore(
    site: Site, name: str, section: CloudDatastore, datastore_id: int
) -> Datastore:
    """Return a datastore with defaults for its type, drivers, clusters and directory."""
    default_type = DatastoreType.BACKUP if section.ds_mad in BACKUP_DRIVERS else DatastoreType.IMAGE
    # oned never changes the type of datastore 0.
    store_type = (section.type if name != "system" else None) or BUILT_IN_DATASTORES.get(
        name, default_type
    )
    ds_mad = section.ds_mad or ("fs" if name in BUILT_IN_DATASTORES else None)
    if store_type is DatastoreType.SYSTEM:
        ds_mad = None
    tm_mad = section.tm_mad or (ds_mad if ds_mad in PAIRED_DRIVERS else None)
    if store_type is DatastoreType.BACKUP:
        tm_mad = NO_DRIVER
    if ceph_attributes := ceph_datastores(site).get(name):
        section = section.model_copy(update={"attributes": ceph_attributes})
    clusters = (DEFAULT_CLUSTER,) if section.clusters is None else section.clusters
    hypervisors = site.with_role(Role.HYPERVISOR)
    return Datastore(
        type=store_type,
        ds_mad=ds_mad,
        tm_mad=tm_mad or site.opennebula.line.default_tm_mad,
        keeps_tm_mad=tm_mad is None,
        clusters=clusters,
        section=section,
        number=datastore_id,
        folder=f"{datastore_location(site)}/{datastore_id}",
        hosts=tuple(host for host in hypervisors if cluster_of(site, host) in clusters),
    )


def ceph_datastores(site: Site) -> dict[str, dict[str, Any]]:
    """Return, by name, all attributes of the datastores on the site's Ceph cluster.

    The ``ceph`` section of site.yml supplies the defaults. A Ceph datastore that has access
    attributes of its own does not use that section, and is left out.
    """
    if site.ceph is None:
        return {}
    ceph_defaults = {
        "DISK_TYPE": "RBD",
        "POOL_NAME": site.ceph.pool,
        "BRIDGE_LIST": " ".join(site.with_role(Role.HYPERVISOR)),
        "CEPH_HOST": " ".join(site.ceph.monitors),
        "CEPH_USER": site.ceph.user,
        "CEPH_SECRET": site.ceph.secret,
        "CEPH_CONF": CONFIGURATION,
    }
    return {
        name: ceph_defaults | section.attributes
        for name, section in site.opennebula.datastores.items()
        if (section.tm_mad or section.ds_mad) == "ceph"
        and section.attributes.keys().isdisjoint(ACCESS_ATTRIBUTES)
    }


def compatible_system_drivers(site: Site, store: Datastore) -> tuple[str, ...]:
    """Return the transfer drivers of system datastores that can run a datastore's images.

    oned accepts the same driver, and those for which the datastore has attributes such as
    ``CLONE_TARGET_SSH`` (its VirtualMachineDisks::check_tm_mad). Most of these come from oned.conf.
    """
    clone_target_drivers = [
        key.removeprefix("CLONE_TARGET_").lower()
        for key in store.section.attributes
        if key.startswith("CLONE_TARGET_")
    ]
    configured_drivers = site.opennebula.line.tm_mads.get(store.tm_mad, "").split()
    return tuple(dict.fromkeys((store.tm_mad, *configured_drivers, *clone_target_drivers)))
