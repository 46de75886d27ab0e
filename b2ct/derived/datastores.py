"""OpenNebula's datastores, the built-in ones included, with their types and drivers filled in."""

from __future__ import annotations

from itertools import count
from typing import Any, Final

from b2ct.derived.datastore import Datastore
from b2ct.derived.datastore_folders import location
from b2ct.derived.once import once
from b2ct.derived.san_datastores import with_san
from b2ct.model.clusters.ceph import CONFIGURATION, OWN_ACCESS
from b2ct.model.opennebula.cloud import CloudDatastore, DatastoreType
from b2ct.model.site import Site
from b2ct.model.types import Role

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
    return with_san(site, declared)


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
