"""Where a node keeps the disks of virtual machines."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import PurePosixPath
from typing import Final

from b2ct.model import Site, Volume, VolumePurpose
from b2ct.model.paths import DATASTORES
from b2ct.model.san import SanDriver

#: Folders with files of the system: b2ct does not give them to OpenNebula.
_OF_SYSTEM: Final = ("/boot", "/home", "/opt", "/root", "/tmp", "/usr", "/var")  # noqa: S108 - names


def location(site: Site) -> str:
    """Return the folder in which OpenNebula has a folder for each datastore."""
    return str(PurePosixPath(str(site.opennebula.settings.get("DATASTORE_LOCATION", DATASTORES))))


def volumes_elsewhere(site: Site, volumes: Mapping[str, Volume]) -> dict[str, str]:
    """Return the mount points of the volumes for datastores that OpenNebula does not write to."""
    place = PurePosixPath(location(site))
    mounts = {name: volume.mount for name, volume in volumes.items() if volume.mount}
    holder = max(filter(place.is_relative_to, mounts.values()), key=len, default="")
    return {
        name: mount
        for name, mount in mounts.items()
        if volumes[name].purpose is VolumePurpose.DATASTORE
        and mount != holder
        and not PurePosixPath(mount).is_relative_to(place)
    }


def folders(site: Site, name: str) -> list[str]:
    """Return the folders of a node that hold nothing but datastores, or are meant for them."""
    place = location(site)
    mounts = [
        PurePosixPath(volume.mount)
        for volume in site.resolved[name].volumes.values()
        if volume.mount and volume.purpose is VolumePurpose.DATASTORE
    ]
    if site.san and site.san.driver is SanDriver.GFS2 and name in site.cluster_nodes:
        mounts.append(PurePosixPath(site.san.filesystem.mount))
    others = [
        str(mount)
        for mount in mounts
        if mount.is_relative_to(place)
        or not (str(mount) in {"/", "/srv"} or any(map(mount.is_relative_to, _OF_SYSTEM)))
    ]
    return list(dict.fromkeys([place, *others]))
