"""The directories and mount points in which a node stores VM disks."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import PurePosixPath
from typing import Final

from b2ct.derived.once import cache_per_site
from b2ct.model import Role, Site, VolumePurpose
from b2ct.model.clusters.san import SanDriver
from b2ct.model.paths import DATASTORES

#: Directories with operating system files, which b2ct never hands over to OpenNebula.
_SYSTEM_DIRS: Final = ("/boot", "/home", "/opt", "/root", "/tmp", "/usr", "/var")  # noqa: S108 - names


def datastore_location(site: Site) -> str:
    """Return ``DATASTORE_LOCATION``, the directory with one subdirectory per datastore."""
    return str(PurePosixPath(str(site.opennebula.settings.get("DATASTORE_LOCATION", DATASTORES))))


def is_inside(path: str, folder: str) -> bool:
    """Return whether ``path`` is ``folder`` or lies below it."""
    return PurePosixPath(path).is_relative_to(folder)


def paths_overlap(first: str, second: str) -> bool:
    """Return whether two directories are the same, or one contains the other."""
    return is_inside(first, second) or is_inside(second, first)


@cache_per_site
def nfs_mounts(site: Site) -> Mapping[str, Mapping[str, str]]:
    """Return the mount points from the ``nfs`` section, by node and by entry name.

    By default, an export is mounted at ``DATASTORE_LOCATION`` on all control nodes and hypervisors.
    """
    mounts: dict[str, dict[str, str]] = {node_name: {} for node_name in site.nodes}
    for entry_name, export in site.nfs.items():
        for node in export.nodes or site.with_role(Role.CONTROL, Role.HYPERVISOR):
            mounts.get(node, {})[entry_name] = export.mount or datastore_location(site)
    return mounts


def gfs2_mounts(site: Site, node_name: str) -> list[str]:
    """Return a list with the SAN's GFS2 mount point if the node mounts it; else empty."""
    if site.san and site.san.driver is SanDriver.GFS2 and node_name in site.cluster_nodes:
        return [site.san.filesystem.mount]
    return []


def replicated_mounts(site: Site, node_name: str) -> list[str]:
    """Return the mount points that a node has while it is the active node of the HA pair."""
    if site.ha and node_name in site.ha_nodes:
        return [volume.mount for volume in site.ha.volumes.values()]
    return []


def datastore_root_mount(site: Site, node_name: str) -> str:
    """Return the mount point of the node's volume that contains ``DATASTORE_LOCATION``."""
    mounts = (volume.mount for volume in site.resolved[node_name].volumes.values() if volume.mount)
    return max(
        (mount for mount in mounts if is_inside(datastore_location(site), mount)),
        key=len,
        default="",
    )


def outside_volume_mounts(site: Site, node_name: str) -> dict[str, str]:
    """Map a node's datastore volumes outside ``DATASTORE_LOCATION`` to their mount points.

    The volume that contains ``DATASTORE_LOCATION`` does not count as outside.
    """
    datastore_root = datastore_location(site)
    volumes = site.resolved[node_name].volumes
    mounts = {volume_name: volume.mount for volume_name, volume in volumes.items() if volume.mount}
    root_mount = datastore_root_mount(site, node_name)
    return {
        volume_name: mount
        for volume_name, mount in mounts.items()
        if volumes[volume_name].purpose is VolumePurpose.DATASTORE
        and mount != root_mount
        and not is_inside(mount, datastore_root)
    }


def linked_volume(site: Site, node_name: str) -> str | None:
    """Return the mount point to which a node's ``DATASTORE_LOCATION`` is a symbolic link.

    There is such a link only if the node has exactly one datastore volume, mounted elsewhere, and
    no local, shared or replicated storage is mounted at that location. Otherwise return None.
    """
    datastore_root = datastore_location(site)
    volumes = site.resolved[node_name].volumes.values()
    outside_mounts = list(outside_volume_mounts(site, node_name).values())
    if (
        len(outside_mounts) != 1
        or sum(volume.purpose is VolumePurpose.DATASTORE for volume in volumes) > 1
    ):
        return None
    shared_mounts = [*nfs_mounts(site)[node_name].values(), *gfs2_mounts(site, node_name)]
    overlaps_shared = any(
        paths_overlap(mount, datastore_root)
        for mount in (*shared_mounts, *replicated_mounts(site, node_name))
    )
    has_volume_below = any(
        volume.mount and is_inside(volume.mount, datastore_root) for volume in volumes
    )
    return None if overlaps_shared or has_volume_below else outside_mounts[0]


def datastore_dirs(site: Site, node_name: str) -> list[str]:
    """Return the directories of a node that are dedicated to datastores.

    These are ``DATASTORE_LOCATION`` and the mount points of datastore volumes and GFS2. A mount
    point that may also hold system files, such as /var, is left out.
    """
    datastore_root = datastore_location(site)
    mounts = [
        volume.mount
        for volume in site.resolved[node_name].volumes.values()
        if volume.mount and volume.purpose is VolumePurpose.DATASTORE
    ]
    extra_dirs = []
    for mount in (*mounts, *gfs2_mounts(site, node_name)):
        is_system = mount in {"/", "/srv"} or any(
            is_inside(mount, folder) for folder in _SYSTEM_DIRS
        )
        if is_inside(mount, datastore_root) or not is_system:
            extra_dirs.append(mount)
    return list(dict.fromkeys([datastore_root, *extra_dirs]))
