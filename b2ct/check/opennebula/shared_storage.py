"""Rules about datastores on shared storage: who must reach it, and which drivers may touch it."""

from __future__ import annotations

from typing import Final

from b2ct.check.opennebula.datastores import listed
from b2ct.check.report import Report, short_list
from b2ct.derived.datastore import Datastore
from b2ct.derived.datastore_folders import gfs2_mounts, inside, location, nfs_mounts
from b2ct.derived.datastores import datastores
from b2ct.derived.san_datastores import SAFE_LVM_DRIVER, has_nfs, san_hosts
from b2ct.derived.storage import placements
from b2ct.documents.yaml_path import YamlPath
from b2ct.model import Role, Site
from b2ct.model.clusters.san import SanDriver
from b2ct.model.opennebula.cloud import DatastoreType
from b2ct.model.paths import DATASTORES
from b2ct.node.storage_drivers import (
    DISK_CLEARS_FOLDER,
    LVM,
    NEED_SHARED_FOLDER,
    SHARED_FOLDER,
    SYSTEM_CLEARS_FOLDER,
)
from b2ct.text.suggest import did_you_mean

_CLOUD: Final = "opennebula"
_STORAGE: Final = [(_CLOUD,), ("nfs",), ("san",), ("cluster",), ("nodes",)]
#: The transfer drivers that use each kind of SAN.
ON_SAN: Final = {SanDriver.GFS2: SHARED_FOLDER, SanDriver.LVM: LVM}


def reachable(report: Report) -> None:
    """Each host of a datastore has the shared storage that its driver needs."""
    site = report.site
    for path, name, store in listed(site):
        is_folder = store.tm_mad in SHARED_FOLDER
        if hosts := _without_storage(site, store):
            what = "one shared file system" if is_folder else "one shared volume group"
            other = "or a section nfs, " if is_folder else ""
            report.note(
                (*path, "tm_mad"),
                f"{store.tm_mad!r} needs {what} on all of its hosts, and the site gives"
                f" {short_list(hosts)} none",
                f"add a san with driver: {'gfs2' if is_folder else 'lvm'}, {other}or set it up"
                " yourself (docs/core/set-up-the-san.md)",
                depends_on=[("san",), ("nfs",), ("cluster",), (_CLOUD, "hosts"), path],
            )
        sharing = placements(site)[name].sharing
        unshared = [host for host in store.hosts if gfs2_mounts(site, host) and host not in sharing]
        if is_folder and unshared:
            report.fault(
                ("san", "filesystem", "mount"),
                f"the datastore {name!r} is in {store.folder}, outside the shared file system, so"
                f" {short_list(unshared)} would keep its files on local disks",
                f"write mount: {location(site)}, or set DATASTORE_LOCATION in {_CLOUD}.settings",
                depends_on=_STORAGE,
            )


def _without_storage(site: Site, store: Datastore) -> list[str]:
    """Return the hosts of a datastore that lack the shared storage which its driver needs."""
    kind = next((driver for driver, tm_mads in ON_SAN.items() if store.tm_mad in tm_mads), None)
    alone = len({*store.hosts, *site.with_role(Role.CONTROL)}) == 1
    if kind is None or (kind is SanDriver.GFS2 and (store.mounts_nfs or alone)):
        return []
    members = site.cluster_nodes if site.san is not None and site.san.driver is kind else ()
    hosts = [host for host in store.hosts if host not in members]
    return [host for host in hosts if kind is SanDriver.LVM or not has_nfs(site, host, store)]


def front_end_mounts(report: Report) -> None:
    """The front-end has each NFS folder in which it imports images or deletes a VM's files."""
    site = report.site
    for name, placement in placements(site).items():
        store = placement.store
        if store.tm_mad not in NEED_SHARED_FOLDER or store.bridges or not placement.on_nfs:
            continue
        lacking = [node for node in site.with_role(Role.CONTROL) if node not in placement.sharing]
        if lacking:
            mounts = nfs_mounts(site)[placement.on_nfs[0]]
            entry = next(key for key, mount in mounts.items() if inside(store.folder, mount))
            report.fault(
                ("nfs", entry, "nodes"),
                f"without this mount, {short_list(lacking)} would use a local disk for the"
                f" datastore {name!r}",
                "add the control nodes, or remove nodes",
                depends_on=_STORAGE,
            )


def moving_drivers(report: Report) -> None:
    """No system datastore that copies a VM's folder between hosts is in a folder that they share.

    These drivers first delete the folder on the target, which is then the only copy.
    """
    for name, placement in placements(report.site).items():
        store = placement.store
        is_system = store.type is DatastoreType.SYSTEM
        if not (is_system and store.hosts and store.tm_mad in SYSTEM_CLEARS_FOLDER):
            continue
        has_files = store.tm_mad in ("local", "ssh")
        remedy = (
            f"write {name}: {{tm_mad: qcow2}} under opennebula.datastores, and the same driver for"
            " its image datastores"
            if has_files
            else "use one mount for each datastore that needs the shared file system"
            " (see docs/optional/use-nfs-or-ceph.md, Together with Ceph or LVM)"
        )
        sharing = max(placement.on_nfs, placement.on_gfs2, key=len)
        is_on_export = has_files and sharing == placement.on_nfs and not store.mounts_nfs
        say = report.problem if is_on_export else report.fault
        if len(sharing) > 1:
            say(
                (_CLOUD, "datastores", name),
                f"{short_list(sharing)} share {store.folder}, so the driver {store.tm_mad!r} would"
                f" delete the {'disks' if has_files else 'files'} of a VM when it moves them",
                remedy,
                depends_on=_STORAGE,
            )


def mixed_drivers(report: Report) -> None:
    """No VM on a shared file system can get a disk whose driver would delete the VM's folder."""
    stores = datastores(report.site)
    shared = {
        name: store
        for name, store in stores.items()
        if store.type is DatastoreType.SYSTEM and store.tm_mad in SHARED_FOLDER
    }
    for name, store in stores.items():
        if store.type is not DatastoreType.IMAGE or store.tm_mad not in DISK_CLEARS_FOLDER:
            continue
        for system_name, system in shared.items():
            if len(set(store.hosts) & set(system.hosts)) > 1:
                report.fault(
                    (_CLOUD, "datastores", name),
                    f"its driver {store.tm_mad!r} does not fit the shared system datastore"
                    f" {system_name!r}: a VM there with one of its images cannot be migrated live,"
                    " because that would delete all disks of the VM",
                    f"write tm_mad: {system.tm_mad} for {name!r}, or put the two datastores into"
                    " different clusters",
                    depends_on=_STORAGE,
                )
                break


def bridges(report: Report) -> None:
    """A ``BRIDGE_LIST`` of a datastore on the SAN names members, where its driver can use one."""
    site = report.site
    for path, name, store in listed(site):
        if "BRIDGE_LIST" not in site.opennebula.datastores[name].attributes:
            continue
        where = (*path, "attributes", "BRIDGE_LIST")
        if store.tm_mad == SAFE_LVM_DRIVER and store.type is DatastoreType.IMAGE and store.bridges:
            report.fault(
                where,
                f"{store.tm_mad!r} reads its images on the front-end, and would not find them",
                "remove it; only the system datastore needs it",
            )
        elif san_hosts(site, store) and store.tm_mad in (*SHARED_FOLDER, *LVM):
            _bridges_are_members(report, where, store)


def _bridges_are_members(report: Report, where: YamlPath, store: Datastore) -> None:
    site = report.site
    members = [site.resolved[name] for name in site.cluster_nodes if name in site.resolved]
    known = {word for node in members for word in (node.name, node.fqdn, node.address)}
    for bridge in store.bridges:
        if bridge not in known:
            suggestion = did_you_mean(bridge, site.cluster_nodes)
            report.fault(
                where,
                f"{bridge!r} is not a member of the SAN's cluster",
                f"remove BRIDGE_LIST to use all members; {suggestion}",
                depends_on=_STORAGE,
            )
    needs_member = store.has_volumes or store.tm_mad in SHARED_FOLDER
    if needs_member and not store.bridges and not known.issuperset(site.with_role(Role.CONTROL)):
        report.fault(
            where,
            "it is empty, and the front-end has no access to the SAN",
            "remove BRIDGE_LIST to use all members",
            depends_on=_STORAGE,
        )


def only_members(report: Report) -> None:
    """The system datastore that the SAN's volume group names has no host without the SAN."""
    site = report.site
    if site.san is None or site.san.driver is not SanDriver.LVM:
        return
    for name, store in datastores(site).items():
        outside = [host for host in store.hosts if host not in site.cluster_nodes]
        is_named = (
            store.type is DatastoreType.SYSTEM and store.volume_group == site.san.volume_group
        )
        if is_named and store.keeps_tm_mad and 0 < len(outside) < len(store.hosts):
            report.fault(
                ("san", "volume_group"),
                f"it belongs to the datastore {name!r}, but {short_list(outside)} would use that"
                " without access to the SAN",
                "add these hosts to cluster.nodes, or move them to another OpenNebula cluster",
                depends_on=_STORAGE,
            )


def lvm(report: Report) -> None:
    """The datastores on the SAN's volume group have what OpenNebula's LVM drivers expect."""
    site = report.site
    for path, _, store in listed(site):
        if store.tm_mad not in LVM or _without_storage(site, store):
            continue
        if site.san is not None and site.san.driver is SanDriver.LVM:
            _lvm_storage(report, path, store, site.san.volume_group)
        _lvm_settings(report, path, store)


def _lvm_storage(report: Report, path: YamlPath, store: Datastore, volume_group: str) -> None:
    site = report.site
    unshared = [host for host in store.hosts if not has_nfs(site, host, store)]
    if store.tm_mad == "fs_lvm" and unshared and len(site.nodes) > 1:
        report.note(
            (*path, "tm_mad"),
            "'fs_lvm' also needs a shared file system, for images and for migrations, and the"
            f" site gives {short_list(unshared)} none",
            "write tm_mad: fs_lvm_ssh, or add a section nfs",
            depends_on=_STORAGE,
        )
    # The driver derives the volume group's name from the ID of a datastore of this type.
    names_group = DatastoreType.IMAGE if store.tm_mad == "lvm" else DatastoreType.SYSTEM
    if store.type is names_group and store.volume_group != volume_group:
        report.note(
            path,
            f"in a new OpenNebula, its driver looks for the volume group {store.volume_group}, and"
            f" the SAN has {volume_group}",
            "compare with the ID in 'onedatastore list', and correct san.volume_group",
            depends_on=_STORAGE,
        )


def _lvm_settings(report: Report, path: YamlPath, store: Datastore) -> None:
    is_image = store.type is DatastoreType.IMAGE
    if store.is_enabled("LVM_THIN_ENABLE") or (store.tm_mad == "lvm" and is_image):
        report.note(
            path,
            "its volumes are thin, so live migration is refused: it would lose writes",
            f"for live migration, use tm_mad: {SAFE_LVM_DRIVER} without LVM_THIN_ENABLE",
            depends_on=_STORAGE,
        )
    if store.tm_mad == "lvm" and is_image and location(report.site) != DATASTORES:
        report.fault(
            (_CLOUD, "settings", "DATASTORE_LOCATION"),
            f"the driver 'lvm' ignores it, and always uses {DATASTORES}",
            f"remove it, or use tm_mad: {SAFE_LVM_DRIVER}",
            depends_on=_STORAGE,
        )
    disk_type = str(store.section.attributes.get("DISK_TYPE", "BLOCK")).upper()
    if store.has_volumes and disk_type != "BLOCK":
        report.fault(
            (*path, "attributes", "DISK_TYPE"),
            f"its disks are block devices, which QEMU does not open as {disk_type}",
            "remove it",
            depends_on=_STORAGE,
        )
