"""The sites with local, NFS and Ceph datastores, as the how-to pages set them up."""

from __future__ import annotations

import copy
from functools import partial

from b2ct.model.paths import DATASTORES
from tests.lab.cloud.variants import GATEWAY, TEMPLATE, SiteData, Variant

#: Only guests are sure to have NFS in their kernel. This one is shut down last.
NFS_NODE = "node2"
NFS_ADDRESS = "10.20.0.22"
EXPORT = "/export/one"
FSID = "3f0c6f0e-7b0a-4c55-9d3e-0b2c70000001"
#: The name of the image in Ceph, and of its template.
ON_CEPH = "on-ceph"
_FOLDERS = {"system": 0, "default": 1, "data": 100}


def _change(site: SiteData, *, nfs: bool = False, ceph: bool = False) -> None:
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
    site["ceph"] = {"monitors": [GATEWAY], "fsid": FSID}
    cloud = site["opennebula"]
    cloud["datastores"]["ceph_images"] = {"ds_mad": "ceph"}
    cloud["datastores"]["ceph_system"] = {"type": "system", "tm_mad": "ceph"}
    for kind in ("images", "templates"):
        cloud[kind][ON_CEPH] = copy.deepcopy(cloud[kind][TEMPLATE])
    cloud["images"][ON_CEPH]["datastore"] = "ceph_images"
    attributes = cloud["templates"][ON_CEPH]["attributes"]
    attributes["DISK"][0]["IMAGE"] = ON_CEPH
    attributes["TM_MAD_SYSTEM"] = "ceph"


def _add_nfs(site: SiteData) -> None:
    source = f"{NFS_ADDRESS}:{EXPORT}"
    separate = {
        name: {"source": f"{source}/{number}", "mount": f"{DATASTORES}/{number}"}
        for name, number in _FOLDERS.items()
    }
    site["nfs"] = separate if "ceph" in site else {"datastores": {"source": source}}
    for name in ("system", "default"):
        site["opennebula"]["datastores"][name] = {"tm_mad": "qcow2"}


def _use_fs_lvm(site: SiteData) -> None:
    """The built-in datastores have their files on NFS, and the VMs' disks on the SAN."""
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
    return Variant(partial(_change, **storage), ("deploy", *stages, "verify"))


_MOVE = ("save_vm", "copy_to_nfs", "deploy_nfs", "recreate_vm")
#: Without a power cut, which could hit the NFS server.
_ON_SAN = ("boot", "live_migration", "persistent_disk", "no_old_data", "restore_volumes")
VARIANTS = {
    "fs_lvm": Variant(_use_fs_lvm, ("deploy", *_ON_SAN, "terminate_undeployed", "no_leftovers")),
    "local": _variant("local", *_MOVE, "nfs"),
    "nfs": _variant("nfs", nfs=True),
    "ceph": _variant("local", "ceph", *_MOVE, "nfs", "ceph_beside_nfs", ceph=True),
    "nfs_ceph": _variant("nfs", "ceph_beside_nfs", nfs=True, ceph=True),
}
#: The variant whose site each one has after the stage copy_to_nfs.
MOVED = {"local": "nfs", "ceph": "nfs_ceph"}
