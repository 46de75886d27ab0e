"""OpenNebula's datastores, the built-in ones included, with their types and drivers filled in."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import replace
from itertools import count
from typing import Any, Final

from b2ct.derived.datastore import Datastore
from b2ct.derived.datastore_folders import location
from b2ct.derived.once import once
from b2ct.derived.san_datastores import has_nfs, with_san
from b2ct.model.clusters.ceph import CONFIGURATION, OWN_ACCESS
from b2ct.model.opennebula.cloud import CloudDatastore, DatastoreType
from b2ct.model.site import Site
from b2ct.model.types import Role
from b2ct.node.storage_drivers import BLOCK_ONLY, SHARED_FOLDER

#: What oned creates at its first start (its DatastorePool).
BUILT_IN: Final = {
    "system": DatastoreType.SYSTEM,
    "default": DatastoreType.IMAGE,
    "files": DatastoreType.FILE,
}
#: The cluster of each host, datastore and network that is created without one.
DEFAULT_CLUSTER: Final = "default"
BACKUP_DRIVERS: Final = ("restic", "rsync", "interactive")
#: By the vendor's pages on storage, each of these is both the datastore and the transfer driver.
PAIRED_DRIVERS: Final = ("ceph", "dev", "iscsi_libvirt", "lvm", "netapp", "purefa", "virtiofs")
#: The transfer driver of a backup datastore.
NO_DRIVER: Final = "-"
_FIRST_OWN_ID: Final = 100


@once
def datastores(site: Site) -> dict[str, Datastore]:
    """Return all datastores by name, the built-in ones first."""
    sections = dict.fromkeys(BUILT_IN, CloudDatastore.model_validate({}))
    own = [name for name in site.opennebula.datastores if name not in BUILT_IN]
    numbers = dict(zip(BUILT_IN, count())) | dict(zip(own, count(_FIRST_OWN_ID)))
    declared = {
        name: _resolved(site, name, section, numbers[name])
        for name, section in (sections | site.opennebula.datastores).items()
    }
    stores = with_san(site, declared)
    stores = {name: _with_nfs(site, store, stores.values()) for name, store in stores.items()}
    return {name: _with_staging(site, name, store) for name, store in stores.items()}


def _drivers_beside(store: Datastore, stores: Iterable[Datastore]) -> set[str]:
    """Return the drivers of the system datastores in a datastore's clusters."""
    return {
        other.tm_mad
        for other in stores
        if other.type is DatastoreType.SYSTEM and set(other.clusters) & set(store.clusters)
    }


def _with_nfs(site: Site, store: Datastore, stores: Iterable[Datastore]) -> Datastore:
    """Give images on NFS the driver of their shared system datastore, if no other takes them."""
    if not store.has_image_files or not store.keeps_tm_mad or store.follows_san:
        return store
    systems = _drivers_beside(store, stores)
    shared = systems.intersection(SHARED_FOLDER)
    if not shared or store.tm_mad in systems:
        return store
    nodes = (*store.hosts, *site.with_role(Role.CONTROL))
    if store.mounts_nfs or all(has_nfs(site, node, store) for node in nodes):
        return replace(store, tm_mad=min(shared), follows_nfs=True)
    return store


def _with_staging(site: Site, name: str, store: Datastore) -> Datastore:
    """Let imports pass through a hypervisor's datastore volume, and not its small /var/tmp."""
    is_ceph = store.ds_mad == "ceph" and name in ceph_datastores(site)
    stages = store.has_image_files or is_ceph or store.ds_mad == "lvm"
    if not stages or not store.bridges:
        return store
    if not set(store.bridges) <= set(site.with_role(Role.HYPERVISOR)):
        return store
    attributes = {"STAGING_DIR": location(site)} | store.section.attributes
    return replace(store, section=store.section.model_copy(update={"attributes": attributes}))


def excluded_system_drivers(site: Site, name: str) -> list[str]:
    """Return the drivers of the system datastores that ``COMPATIBLE_SYS_DS`` should leave out.

    Only datastores of files get that list: oned never migrates a VM whose disks have lists with
    nothing in common, so a second one would pin each VM with an attached Ceph disk to its host.
    """
    stores = datastores(site)
    store = stores[name]
    if not store.has_image_files or "COMPATIBLE_SYS_DS" in store.section.attributes:
        return []
    unfit = _drivers_beside(store, stores.values()).intersection(BLOCK_ONLY)
    return sorted(unfit.difference(system_drivers(site, store), _forced_drivers(site, name)))


def _forced_drivers(site: Site, name: str) -> set[str]:
    """Return the values of ``TM_MAD_SYSTEM`` in the templates that use a datastore's images."""
    images = [key for key, image in site.opennebula.images.items() if image.datastore == name]
    forced = set()
    for template in site.opennebula.templates.values():
        if not _images_of(template.attributes).isdisjoint(images):
            forced.add(str(template.attributes.get("TM_MAD_SYSTEM", "")).strip())
    return forced


def _images_of(template: Mapping[str, Any]) -> set[str]:
    written = template.get("DISK")
    disks = written if isinstance(written, list) else [written]
    return {str(disk.get("IMAGE")) for disk in disks if isinstance(disk, dict)}


def required_system_drivers(site: Site, template: Mapping[str, Any]) -> list[str]:
    """Return the system drivers that fit a template's Ceph or LVM images, if there are others."""
    if template.keys() & {"TM_MAD_SYSTEM", "SCHED_DS_REQUIREMENTS"}:
        return []
    stores = datastores(site)
    images = map(site.opennebula.images.get, _images_of(template))
    names = {image.datastore for image in images if image and image.has_known_datastore}
    sources = [store for name, store in stores.items() if name in names]
    if not any(store.tm_mad in BLOCK_ONLY for store in sources):
        return []
    offered = _drivers_beside(sources[0], stores.values())
    fitting = offered.intersection(*(system_drivers(site, store) for store in sources))
    return [] if fitting == offered else sorted(fitting)


def cluster_of(site: Site, host: str) -> str:
    """Return the cluster that a first deployment puts a hypervisor into."""
    settings = site.opennebula.hosts.get(host)
    return (settings.cluster if settings else None) or DEFAULT_CLUSTER


def _resolved(site: Site, name: str, section: CloudDatastore, number: int) -> Datastore:
    usual = DatastoreType.BACKUP if section.ds_mad in BACKUP_DRIVERS else DatastoreType.IMAGE
    # oned never changes the type of datastore 0.
    kind = (section.type if name != "system" else None) or BUILT_IN.get(name, usual)
    ds_mad = section.ds_mad or ("fs" if name in BUILT_IN else None)
    if kind is DatastoreType.SYSTEM:
        ds_mad = None
    tm_mad = section.tm_mad or (ds_mad if ds_mad in PAIRED_DRIVERS else None)
    if kind is DatastoreType.BACKUP:
        tm_mad = NO_DRIVER
    if derived := ceph_datastores(site).get(name):
        section = section.model_copy(update={"attributes": derived})
    clusters = (DEFAULT_CLUSTER,) if section.clusters is None else section.clusters
    hypervisors = site.with_role(Role.HYPERVISOR)
    return Datastore(
        type=kind,
        ds_mad=ds_mad,
        tm_mad=tm_mad or site.opennebula.line.default_tm_mad,
        keeps_tm_mad=tm_mad is None,
        clusters=clusters,
        section=section,
        number=number,
        folder=f"{location(site)}/{number}",
        hosts=tuple(host for host in hypervisors if cluster_of(site, host) in clusters),
    )


def ceph_datastores(site: Site) -> dict[str, dict[str, Any]]:
    """Return all attributes of the datastores that use the cluster of the section ``ceph``."""
    if site.ceph is None:
        return {}
    derived = {
        "DISK_TYPE": "RBD",
        "POOL_NAME": site.ceph.pool,
        "BRIDGE_LIST": " ".join(site.with_role(Role.HYPERVISOR)),
        "CEPH_HOST": " ".join(site.ceph.monitors),
        "CEPH_USER": site.ceph.user,
        "CEPH_SECRET": site.ceph.secret,
        "CEPH_CONF": CONFIGURATION,
    }
    return {
        name: derived | section.attributes
        for name, section in site.opennebula.datastores.items()
        if (section.tm_mad or section.ds_mad) == "ceph"
        and section.attributes.keys().isdisjoint(OWN_ACCESS)
    }


def system_drivers(site: Site, store: Datastore) -> tuple[str, ...]:
    """Return the transfer drivers of the system datastores that can take a datastore's images.

    oned accepts the same driver, and those for which the datastore has attributes such as
    ``CLONE_TARGET_SSH`` (its VirtualMachineDisks::check_tm_mad). Most of these come from oned.conf.
    """
    own = [
        key.removeprefix("CLONE_TARGET_").lower()
        for key in store.section.attributes
        if key.startswith("CLONE_TARGET_")
    ]
    modes = site.opennebula.line.tm_mads.get(store.tm_mad, "").split()
    return tuple(dict.fromkeys((store.tm_mad, *modes, *own)))
