"""The sites with local, NFS and Ceph datastores, as the how-to pages set them up."""

from __future__ import annotations

import copy
from functools import partial

from b2ct.model.paths import DATASTORES
from tests.lab.cloud.variants import GATEWAY, TEMPLATE, SiteData, Variant

#: The NFS server is a QEMU guest, as only guests are sure to have NFS in their kernel. This node is
#: shut down last.
NFS_NODE = "node2"
NFS_ADDRESS = "10.20.0.22"
EXPORT = "/export/one"
FSID = "3f0c6f0e-7b0a-4c55-9d3e-0b2c70000001"
#: The name of the image in Ceph, and of its template.
CEPH_IMAGE_NAME = "on-ceph"
_DATASTORE_IDS = {"system": 0, "default": 1, "data": 100}


def _use_storage(site: SiteData, *, nfs: bool = False, ceph: bool = False) -> None:
    """Replace the site's SAN by local datastores, and add NFS or Ceph as requested."""
    for section in ("san", "cluster", "rocci", "squid"):
        del site[section]
    del site["hardware"]["server"]["fence"]
    site["nodes"]["control1"]["roles"] = ["control"]
    site["opennebula"]["datastores"] = {"data": {"ds_mad": "fs"}}
    if ceph:
        _add_ceph(site)
    if nfs:
        _add_nfs(site)


def _add_ceph(site: SiteData) -> None:
    """Add Ceph datastores, with a copy of the test image and of its template."""
    site["ceph"] = {"monitors": [GATEWAY], "fsid": FSID}
    opennebula = site["opennebula"]
    opennebula["datastores"]["ceph_images"] = {"ds_mad": "ceph"}
    opennebula["datastores"]["ceph_system"] = {"type": "system", "tm_mad": "ceph"}
    for kind in ("images", "templates"):
        opennebula[kind][CEPH_IMAGE_NAME] = copy.deepcopy(opennebula[kind][TEMPLATE])
    opennebula["images"][CEPH_IMAGE_NAME]["datastore"] = "ceph_images"
    attributes = opennebula["templates"][CEPH_IMAGE_NAME]["attributes"]
    attributes["DISK"][0]["IMAGE"] = CEPH_IMAGE_NAME
    attributes["TM_MAD_SYSTEM"] = "ceph"


def _add_nfs(site: SiteData) -> None:
    """Put the datastores on NFS: one mount for all, or one each if the site has Ceph."""
    source = f"{NFS_ADDRESS}:{EXPORT}"
    mount_per_datastore = {
        name: {"source": f"{source}/{datastore_id}", "mount": f"{DATASTORES}/{datastore_id}"}
        for name, datastore_id in _DATASTORE_IDS.items()
    }
    site["nfs"] = mount_per_datastore if "ceph" in site else {"datastores": {"source": source}}
    for name in ("system", "default"):
        site["opennebula"]["datastores"][name] = {"tm_mad": "qcow2"}


def _use_fs_lvm(site: SiteData) -> None:
    """Put the built-in datastores' files on NFS, and the VMs' disks on the SAN."""
    for section in ("cluster", "rocci", "squid"):
        del site[section]
    del site["san"]["filesystem"]
    site["san"] |= {"driver": "lvm", "volume_group": "vg-one-0"}
    site["nodes"]["control1"]["roles"] = ["control"]
    site["nfs"] = {"datastores": {"source": f"{NFS_ADDRESS}:{EXPORT}"}}
    site["opennebula"]["datastores"] = {
        name: {"tm_mad": "fs_lvm"} for name in ("system", "default")
    }


def _variant(*stages: str, **storage: bool) -> Variant:
    """Return a variant with this storage, whose stages run between deploy and verify."""
    return Variant(partial(_use_storage, **storage), ("deploy", *stages, "verify"))


_MOVE_TO_NFS_STAGES = ("save_vm", "copy_to_nfs", "deploy_nfs", "recreate_vm")
#: No power-cut stage, because it could hit the NFS server.
_SAN_STAGES = ("boot", "live_migration", "persistent_disk", "no_old_data", "restore_volumes")
VARIANTS = {
    "fs_lvm": Variant(
        _use_fs_lvm, ("deploy", *_SAN_STAGES, "terminate_undeployed", "no_leftovers")
    ),
    "local": _variant("local", *_MOVE_TO_NFS_STAGES, "nfs"),
    "nfs": _variant("nfs", nfs=True),
    "ceph": _variant("local", "ceph", *_MOVE_TO_NFS_STAGES, "nfs", "ceph_beside_nfs", ceph=True),
    "nfs_ceph": _variant("nfs", "ceph_beside_nfs", nfs=True, ceph=True),
}
#: For each variant, the variant whose site it uses after the stage copy_to_nfs.
VARIANT_AFTER_MOVE = {"local": "nfs", "ceph": "nfs_ceph"}
