"""Rules about OpenNebula's datastores: drivers, what they hold, and the storage behind them."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from b2ct.check.opennebula.placement import cluster_of
from b2ct.check.report import Report, short_list
from b2ct.derived.datastore_folders import gfs2_mounts, inside, location, nested, nfs_mounts
from b2ct.derived.datastores import (
    BACKUP_DRIVERS,
    BUILT_IN,
    NO_DRIVER,
    PAIRED_DRIVERS,
    Datastore,
    ceph_datastores,
    datastores,
)
from b2ct.documents.yaml_path import YamlPath
from b2ct.model import Role, Site
from b2ct.model.clusters.ceph import OWN_ACCESS
from b2ct.model.clusters.san import SanDriver
from b2ct.model.opennebula.cloud import DatastoreType
from b2ct.text.suggest import did_you_mean

_CLOUD: Final = "opennebula"
_VERSION: Final = [(_CLOUD, "version")]
_FILES: Final = ("kernel", "ramdisk", "context")
#: The transfer drivers that use each kind of SAN.
ON_SAN: Final = {
    SanDriver.GFS2: ("shared", "qcow2"),
    SanDriver.LVM: ("fs_lvm", "fs_lvm_ssh", "lvm"),
}
#: What the hypervisors need for a driver, by the vendor's page about it.
_BY_HAND: Final = {
    "ceph": "Ceph's client, its key and libvirt's secret",
    "dev": "the devices",
    "iscsi_libvirt": "libvirt's access to the iSCSI target",
    "netapp": "iSCSI and multipath for the array",
    "purefa": "iSCSI and multipath for the array",
    "virtiofs": "virtiofsd and the shared folders",
    "restic": "ssh logins of oneadmin to the backup server",
    "rsync": "ssh logins of oneadmin to the backup server",
}


def _listed(site: Site) -> Iterator[tuple[YamlPath, str, Datastore]]:
    for name, store in datastores(site).items():
        if name in site.opennebula.datastores:
            yield (_CLOUD, "datastores", name), name, store


def types(report: Report) -> None:
    """A datastore has the drivers of its type, and a built-in one keeps its type."""
    for path, name, store in _listed(report.site):
        section = store.section
        if name in BUILT_IN and section.type not in (None, BUILT_IN[name]):
            effect = "keeps that type" if name == "system" else "would lose that type"
            report.note(
                (*path, "type"),
                f"OpenNebula's own {BUILT_IN[name]} datastore has this name, and {effect}",
                "remove type, or choose another name",
            )
        if store.type is DatastoreType.SYSTEM and section.ds_mad is not None:
            say = report.problem if section.type is DatastoreType.SYSTEM else report.note
            say((*path, "ds_mad"), "a system datastore has no such driver", "remove it")
        elif store.type is not DatastoreType.SYSTEM and store.ds_mad is None:
            example = "restic" if store.type is DatastoreType.BACKUP else "fs"
            report.problem(path, "ds_mad is missing", f"write for example ds_mad: {example}")
        elif store.type is DatastoreType.BACKUP and section.tm_mad not in (None, NO_DRIVER):
            report.note((*path, "tm_mad"), "a backup datastore has no such driver", "remove it")
        elif store.ds_mad is not None:
            _pair(report, path, store)


def _pair(report: Report, path: YamlPath, store: Datastore) -> None:
    if store.ds_mad == "dummy" or store.ds_mad not in report.site.opennebula.line.ds_mads:
        return
    if (store.type is DatastoreType.BACKUP) != (store.ds_mad in BACKUP_DRIVERS):
        report.fault(
            (*path, "ds_mad"),
            f"{store.ds_mad!r} is not a driver for a datastore of type {store.type}",
            "backups need type: backup with ds_mad: restic or rsync",
            depends_on=[(*path, "type")],
        )
    elif store.ds_mad != store.tm_mad and {store.ds_mad, store.tm_mad} & set(PAIRED_DRIVERS):
        paired = store.ds_mad if store.ds_mad in PAIRED_DRIVERS else store.tm_mad
        report.fault(
            (*path, "tm_mad"),
            f"{store.tm_mad!r} cannot use the images of ds_mad {store.ds_mad!r}",
            f"write ds_mad: {paired}, and remove tm_mad",
        )


def drivers(report: Report) -> None:
    """The site's release has a datastore's drivers, and they get the attributes that they need."""
    cloud = report.site.opennebula
    line = cloud.line
    for path, name, store in _listed(report.site):
        if store.tm_mad == "local" and "local" not in line.tm_mads:
            report.problem(
                (*path, "tm_mad"),
                f"OpenNebula {cloud.version} calls it {line.default_tm_mad!r}",
                f"write tm_mad: {line.default_tm_mad}, or remove the line",
                depends_on=_VERSION,
            )
            continue
        for key, known in (("ds_mad", line.ds_mads), ("tm_mad", line.tm_mads)):
            driver = getattr(store, key)
            written = getattr(store.section, key) == driver
            if written and driver not in (None, NO_DRIVER, *known):
                report.note(
                    (*path, key),
                    f"OpenNebula {cloud.version} has no driver {driver!r}, unless you added it",
                    did_you_mean(driver, known, at_most=20),
                    depends_on=_VERSION,
                )
        needed = line.ds_mads.get(store.ds_mad or "", "").split()
        if missing := [key for key in needed if key not in store.section.attributes]:
            report.note(
                path,
                f"oned refuses {name!r} without {', '.join(missing)}",
                "add that to attributes, unless the datastore exists and has it",
                depends_on=[*_VERSION, (*path, "attributes")],
            )


def images(report: Report) -> None:
    """Each image is in a datastore for its type."""
    stores = datastores(report.site)
    for name, image in report.site.opennebula.images.items():
        path: YamlPath = (_CLOUD, "images", name, "datastore")
        store = stores.get(image.datastore)
        needed = DatastoreType.FILE if image.type in _FILES else DatastoreType.IMAGE
        if store is None:
            report.problem(
                path,
                f"unknown datastore {image.datastore!r}",
                did_you_mean(image.datastore, stores),
                depends_on=[(_CLOUD,)],
            )
        elif store.type is not needed and image.has_known_datastore:
            fitting = [other for other, one in stores.items() if one.type is needed]
            report.fault(
                path,
                f"{image.datastore!r} is of type {store.type}, and oned puts an image of type"
                f" {image.type} only into one of type {needed}",
                f"write for example datastore: {fitting[0]}" if fitting else "add such a datastore",
                depends_on=[(_CLOUD,)],
            )


def storage(report: Report) -> None:
    """Say where a driver needs storage or programs on the hypervisors that b2ct does not set up."""
    site = report.site
    for path, name, store in _listed(site):
        driver = store.ds_mad if store.type is DatastoreType.BACKUP else store.tm_mad
        if name in ceph_datastores(site):
            continue
        if driver in _BY_HAND:
            hint = f"do that on each hypervisor, by OpenNebula's guide for the driver {driver}"
            if driver == "ceph":
                own = [key for key in OWN_ACCESS if key in store.section.attributes]
                without = f", without {', '.join(own)} here" if own else ""
                hint = f"describe the cluster in the section ceph{without}; or {hint}"
            report.note(
                path,
                f"b2ct creates this datastore, but does not set up {_BY_HAND[driver]}",
                hint,
                depends_on=[("ceph",)],
            )
        elif hosts := _without_storage(site, store):
            shared = driver in ON_SAN[SanDriver.GFS2]
            what = "one shared file system" if shared else "one shared volume group"
            other = "or a section nfs, " if shared else ""
            report.note(
                (*path, "tm_mad"),
                f"{driver!r} needs {what} on all of its hosts, and the site gives"
                f" {short_list(hosts)} none",
                f"add a san with driver: {'gfs2' if shared else 'lvm'}, {other}or set it up"
                " yourself (docs/explanation/shared-storage.md)",
                depends_on=[("san",), ("nfs",), ("cluster",), (_CLOUD, "hosts"), path],
            )


def _without_storage(site: Site, store: Datastore) -> list[str]:
    """Return the hosts of a datastore that lack the shared storage which its driver needs."""
    kind = next((kind for kind, names in ON_SAN.items() if store.tm_mad in names), None)
    hosts = _hosts(site, store)
    mounted = str(store.section.attributes.get("NFS_AUTO_ENABLE")).upper() in ("YES", "TRUE")
    alone = len({*hosts, *site.with_role(Role.CONTROL)}) == 1
    if kind is None or (kind is SanDriver.GFS2 and (mounted or alone)):
        return []
    members = site.cluster_nodes if site.san is not None and site.san.driver is kind else ()
    if kind is SanDriver.GFS2:
        hosts = [name for name in hosts if not _has_nfs(site, name)]
    return [name for name in hosts if name not in members]


def _hosts(site: Site, store: Datastore) -> list[str]:
    hypervisors = site.with_role(Role.HYPERVISOR)
    return [name for name in hypervisors if cluster_of(site, name) in store.clusters]


def _has_nfs(site: Site, node: str) -> bool:
    return any(nested(mount, location(site)) for mount in nfs_mounts(site)[node].values())


def _numbers(site: Site) -> dict[str, int]:
    """Return the IDs that the datastores get in a new OpenNebula."""
    own = [name for name in site.opennebula.datastores if name not in BUILT_IN]
    return {
        name: n
        for names, first in ((BUILT_IN, 0), (own, 100))
        for n, name in enumerate(names, first)
    }


def moving_drivers(report: Report) -> None:
    """No system datastore that moves disks between hosts is in a folder that these share.

    The scripts ``mv`` of these drivers begin with ``rm -rf`` of the destination.
    """
    site = report.site
    if not site.nfs and not site.san:
        return
    for name, store in datastores(site).items():
        if store.type is not DatastoreType.SYSTEM or store.tm_mad not in ("ssh", "local"):
            continue
        hosts, folder = _hosts(site, store), f"{location(site)}/{_numbers(site)[name]}"
        # Undeploying moves the disks to the front-end.
        nodes = dict.fromkeys([*hosts, *site.with_role(Role.CONTROL)] if hosts else ())
        over_nfs = [
            n for n in nodes if any(inside(folder, m) for m in nfs_mounts(site)[n].values())
        ]
        on_san = [n for n in nodes if any(inside(folder, m) for m in gfs2_mounts(site, n))]
        for say, sharing in ((report.problem, over_nfs), (report.note, on_san)):
            if len(sharing) > 1:
                say(
                    (_CLOUD, "datastores", name),
                    f"{short_list(sharing)} share {folder}, so the driver {store.tm_mad!r} would"
                    " delete the disks of a virtual machine when it moves them",
                    f"write {name}: {{tm_mad: qcow2}} under opennebula.datastores, and the same"
                    " driver for its image datastores",
                    depends_on=[(_CLOUD,), ("nfs",), ("san",), ("cluster",), ("nodes",)],
                )


def lvm(report: Report) -> None:
    """The datastores on the SAN's volume group have what OpenNebula's LVM drivers expect."""
    site = report.site
    if site.san is None or site.san.driver is not SanDriver.LVM:
        return
    needs = [("san",), ("nfs",), ("cluster",), ("nodes",), (_CLOUD,)]
    for path, name, store in _listed(site):
        if store.tm_mad not in ON_SAN[SanDriver.LVM] or _without_storage(site, store):
            continue
        hosts = _hosts(site, store)
        unshared = [host for host in hosts if not _has_nfs(site, host)]
        if store.tm_mad == "fs_lvm" and unshared and len(site.nodes) > 1:
            report.note(
                (*path, "tm_mad"),
                "'fs_lvm' also needs a shared file system, for images and for migrations, and the"
                f" site gives {short_list(unshared)} none",
                "write tm_mad: fs_lvm_ssh, or add a section nfs",
                depends_on=needs,
            )
        if store.type is not (
            DatastoreType.IMAGE if store.tm_mad == "lvm" else DatastoreType.SYSTEM
        ):
            continue
        group = f"vg-one-{_numbers(site)[name]}"
        if group != site.san.volume_group:
            report.note(
                path,
                f"in a new OpenNebula, its driver looks for the volume group {group}, and the SAN"
                f" has {site.san.volume_group}",
                "compare with the ID in 'onedatastore list', and correct san.volume_group",
                depends_on=needs,
            )
        outside = set(site.with_role(Role.CONTROL)) - set(site.cluster_nodes)
        if outside and hosts and "BRIDGE_LIST" not in store.section.attributes:
            report.note(
                path,
                "without BRIDGE_LIST, OpenNebula looks for the volume group on the front-end, which"
                " does not have the SAN",
                f"write attributes: {{BRIDGE_LIST: {' '.join(hosts[:3])}}}",
                depends_on=needs,
            )
