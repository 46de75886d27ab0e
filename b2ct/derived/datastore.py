"""An OpenNebula datastore, with the defaults filled in for everything that site.yml omits."""

from __future__ import annotations

from dataclasses import dataclass

from b2ct.model.opennebula.cloud import CloudDatastore, DatastoreType
from b2ct.shared.node.storage_drivers import LVM_DRIVERS


@dataclass(frozen=True)
class Datastore:
    """A datastore as a first deployment creates it."""

    type: DatastoreType
    ds_mad: str | None
    tm_mad: str
    #: True if site.yml sets no transfer driver (``tm_mad``) for the datastore.
    keeps_tm_mad: bool
    clusters: tuple[str, ...]
    #: The datastore's settings, plus the attributes derived from the ``ceph`` and ``san`` sections.
    section: CloudDatastore
    #: The ID that the datastore gets in a new OpenNebula installation.
    number: int
    folder: str
    #: The hypervisors in the datastore's clusters.
    hosts: tuple[str, ...]
    #: True if the ``san`` section determined the transfer driver.
    follows_san: bool = False
    #: True if the datastore is on NFS, and took the transfer driver of its system datastore.
    follows_nfs: bool = False
    #: The names of the attributes derived from the ``san`` section.
    san_attributes: tuple[str, ...] = ()

    @property
    def bridges(self) -> list[str]:
        """The hosts (``BRIDGE_LIST``) that access the storage; none if the front-end does."""
        return str(self.section.attributes.get("BRIDGE_LIST", "")).split()

    @property
    def mounts_nfs(self) -> bool:
        """Whether OpenNebula itself mounts an NFS export on the datastore's directory."""
        return self.is_enabled("NFS_AUTO_ENABLE")

    @property
    def has_image_files(self) -> bool:
        """Whether the datastore holds disk images as files."""
        return self.type is DatastoreType.IMAGE and self.ds_mad == "fs"

    @property
    def has_volumes(self) -> bool:
        """Whether the datastore holds LVM logical volumes.

        With the ``fs_lvm`` drivers, only system datastores do, because the images are files.
        """
        return self.tm_mad == "lvm" or (
            self.tm_mad in LVM_DRIVERS and self.type is DatastoreType.SYSTEM
        )

    @property
    def volume_group(self) -> str:
        """The volume group name that the LVM drivers derive from the datastore's ID."""
        return f"vg-one-{self.number}"

    def is_enabled(self, attribute: str) -> bool:
        """Return whether a datastore attribute is set to YES or TRUE."""
        return str(self.section.attributes.get(attribute)).upper() in ("YES", "TRUE")
