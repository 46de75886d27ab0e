"""OpenNebula's datastores, the built-in ones included, with their types and drivers filled in."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any, Final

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


@dataclass(frozen=True)
class Datastore:
    """A datastore as a first deployment makes it.

    ``keeps_tm_mad``: nothing in site.yml decides the transfer driver, so an existing datastore
    keeps its own. ``section`` is what site.yml says, with the attributes that follow from the
    section ``ceph``; it is empty for an unlisted built-in one.
    """

    type: DatastoreType
    ds_mad: str | None
    tm_mad: str
    keeps_tm_mad: bool
    clusters: tuple[str, ...]
    section: CloudDatastore


def datastores(site: Site) -> dict[str, Datastore]:
    """Return all datastores by name, the built-in ones first."""
    sections = dict.fromkeys(BUILT_IN, CloudDatastore.model_validate({}))
    return {
        name: _resolved(site, name, section)
        for name, section in (sections | site.opennebula.datastores).items()
    }


def _resolved(site: Site, name: str, section: CloudDatastore) -> Datastore:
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
    return Datastore(
        type=kind,
        ds_mad=ds_mad,
        tm_mad=tm_mad or site.opennebula.line.default_tm_mad,
        keeps_tm_mad=tm_mad is None,
        clusters=(DEFAULT_CLUSTER,) if section.clusters is None else section.clusters,
        section=section,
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
