"""One of OpenNebula's datastores, with everything that site.yml leaves out filled in."""

from __future__ import annotations

from dataclasses import dataclass

from b2ct.model.opennebula.cloud import CloudDatastore, DatastoreType
from b2ct.node.storage_drivers import LVM


@dataclass(frozen=True)
class Datastore:
    """A datastore as a first deployment creates it."""

    type: DatastoreType
    ds_mad: str | None
    tm_mad: str
    #: site.yml names no transfer driver for it.
    keeps_tm_mad: bool
    clusters: tuple[str, ...]
    #: Its settings, with the attributes that follow from the sections ``ceph`` and ``san``.
    section: CloudDatastore
    #: Its ID in a new OpenNebula.
    number: int
    folder: str
    #: The hypervisors of its clusters.
    hosts: tuple[str, ...]
    #: The section ``san`` has decided the transfer driver.
    follows_san: bool = False
    #: It is on NFS, and has got the transfer driver of its system datastore.
    follows_nfs: bool = False
    #: The names of the attributes that follow from the section ``san``.
    san_attributes: tuple[str, ...] = ()

    @property
    def bridges(self) -> list[str]:
        """The hosts that OpenNebula uses to reach the storage; none if the front-end does."""
        return str(self.section.attributes.get("BRIDGE_LIST", "")).split()

    @property
    def mounts_nfs(self) -> bool:
        """Whether OpenNebula itself mounts an NFS export at its folder."""
        return self.is_enabled("NFS_AUTO_ENABLE")

    @property
    def has_image_files(self) -> bool:
        """Whether it stores disk images as files."""
        return self.type is DatastoreType.IMAGE and self.ds_mad == "fs"

    @property
    def has_volumes(self) -> bool:
        """Whether it stores logical volumes. The images of ``fs_lvm`` drivers are files."""
        return self.tm_mad == "lvm" or (self.tm_mad in LVM and self.type is DatastoreType.SYSTEM)

    @property
    def volume_group(self) -> str:
        """The name that the LVM drivers derive from its ID."""
        return f"vg-one-{self.number}"

    def is_enabled(self, attribute: str) -> bool:
        """Return whether an attribute is YES."""
        return str(self.section.attributes.get(attribute)).upper() in ("YES", "TRUE")
