"""Where a node keeps the disks of virtual machines."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import PurePosixPath
from typing import Final

from b2ct.derived.once import once
from b2ct.model import Role, Site, VolumePurpose
from b2ct.model.clusters.san import SanDriver
from b2ct.model.paths import DATASTORES

#: Folders with files of the system: b2ct does not give them to OpenNebula.
_OF_SYSTEM: Final = ("/boot", "/home", "/opt", "/root", "/tmp", "/usr", "/var")  # noqa: S108 - names


def location(site: Site) -> str:
    """Return the folder in which OpenNebula has a folder for each datastore."""
    return str(PurePosixPath(str(site.opennebula.settings.get("DATASTORE_LOCATION", DATASTORES))))


def inside(path: str, folder: str) -> bool:
    """Return whether a path is a folder, or below it."""
    return PurePosixPath(path).is_relative_to(folder)


def nested(one: str, other: str) -> bool:
    """Return whether one of two folders holds the other."""
    return inside(one, other) or inside(other, one)


@once
def nfs_mounts(site: Site) -> Mapping[str, Mapping[str, str]]:
    """Return the mount points of the section ``nfs``, by node and by the name of the entry."""
    found: dict[str, dict[str, str]] = {name: {} for name in site.nodes}
    for name, one in site.nfs.items():
        for node in one.nodes or site.with_role(Role.CONTROL, Role.HYPERVISOR):
            found.get(node, {})[name] = one.mount or location(site)
    return found


def gfs2_mounts(site: Site, name: str) -> list[str]:
    """Return the mount point of the SAN's file system, if a node has it."""
    if site.san and site.san.driver is SanDriver.GFS2 and name in site.cluster_nodes:
        return [site.san.filesystem.mount]
    return []


def replicated_mounts(site: Site, name: str) -> list[str]:
    """Return the mount points that a node has while it is the active one of the failover pair."""
    if site.ha and name in site.ha_nodes:
        return [volume.mount for volume in site.ha.volumes.values()]
    return []


def holding_mount(site: Site, name: str) -> str:
    """Return the mount point of the node's volume on which OpenNebula's folder is."""
    mounts = (volume.mount for volume in site.resolved[name].volumes.values() if volume.mount)
    return max((one for one in mounts if inside(location(site), one)), key=len, default="")


def volumes_elsewhere(site: Site, name: str) -> dict[str, str]:
    """Return the mount points of a node's volumes for datastores outside OpenNebula's folder."""
    place = location(site)
    volumes = site.resolved[name].volumes
    mounts = {key: volume.mount for key, volume in volumes.items() if volume.mount}
    holder = holding_mount(site, name)
    return {
        key: mount
        for key, mount in mounts.items()
        if volumes[key].purpose is VolumePurpose.DATASTORE
        and mount != holder
        and not inside(mount, place)
    }


def linked_volume(site: Site, name: str) -> str | None:
    """Return the mount point of the volume to which a node's folder of datastores is a link.

    None unless that volume is the only storage that the node has for datastores.
    """
    place = location(site)
    volumes = site.resolved[name].volumes.values()
    elsewhere = list(volumes_elsewhere(site, name).values())
    if len(elsewhere) != 1 or sum(one.purpose is VolumePurpose.DATASTORE for one in volumes) > 1:
        return None
    shared = [*nfs_mounts(site)[name].values(), *gfs2_mounts(site, name)]
    taken = any(nested(one, place) for one in (*shared, *replicated_mounts(site, name)))
    below = any(one.mount and inside(one.mount, place) for one in volumes)
    return None if taken or below else elsewhere[0]


def folders(site: Site, name: str) -> list[str]:
    """Return the folders of a node that hold nothing but datastores, or are meant for them."""
    place = location(site)
    mounts = [
        volume.mount
        for volume in site.resolved[name].volumes.values()
        if volume.mount and volume.purpose is VolumePurpose.DATASTORE
    ]
    others = []
    for mount in (*mounts, *gfs2_mounts(site, name)):
        is_system = mount in {"/", "/srv"} or any(inside(mount, folder) for folder in _OF_SYSTEM)
        if inside(mount, place) or not is_system:
            others.append(mount)
    return list(dict.fromkeys([place, *others]))
