"""Rules about datastores on shared storage: which nodes need it, and which drivers are safe."""

from __future__ import annotations

from typing import Final

from b2ct.check.opennebula.datastores import listed_datastores
from b2ct.check.report import Report, short_list
from b2ct.derived.datastore import Datastore
from b2ct.derived.datastore_folders import datastore_location, gfs2_mounts, is_inside, nfs_mounts
from b2ct.derived.datastores import datastores
from b2ct.derived.san_datastores import SAFE_LVM_DRIVER, has_nfs, san_hosts
from b2ct.derived.storage import placements
from b2ct.documents.yaml_path import YamlPath
from b2ct.model import Role, Site
from b2ct.model.clusters.san import SanDriver
from b2ct.model.opennebula.cloud import DatastoreType
from b2ct.model.paths import DATASTORES
from b2ct.shared.node.storage_drivers import (
    DISK_CLEARS_FOLDER,
    LVM_DRIVERS,
    NEED_SHARED_FS_DRIVERS,
    SHARED_FS_DRIVERS,
    SYSTEM_CLEARS_FOLDER,
)
from b2ct.shared.suggest import did_you_mean

_OPENNEBULA_SECTION: Final = "opennebula"
_STORAGE_PATHS: Final = [(_OPENNEBULA_SECTION,), ("nfs",), ("san",), ("cluster",), ("nodes",)]
#: The transfer drivers that use each kind of SAN.
TM_MADS_BY_SAN_DRIVER: Final = {SanDriver.GFS2: SHARED_FS_DRIVERS, SanDriver.LVM: LVM_DRIVERS}


def check_hosts_have_storage(report: Report) -> None:
    """Check that each host of a datastore has the shared storage that its driver needs.

    With GFS2, the datastore's directory must also be inside the shared file system.
    """
    site = report.site
    for path, name, store in listed_datastores(site):
        needs_shared_fs = store.tm_mad in SHARED_FS_DRIVERS
        if hosts := _hosts_without_storage(site, store):
            storage_text = (
                "one shared file system" if needs_shared_fs else "one shared volume group"
            )
            nfs_hint = "or a section nfs, " if needs_shared_fs else ""
            report.note(
                (*path, "tm_mad"),
                f"{store.tm_mad!r} needs {storage_text} on all of its hosts, and the site gives"
                f" {short_list(hosts)} none",
                f"add a san with driver: {'gfs2' if needs_shared_fs else 'lvm'}, {nfs_hint}or set"
                " it up yourself (docs/core/set-up-the-san.md)",
                depends_on=[("san",), ("nfs",), ("cluster",), (_OPENNEBULA_SECTION, "hosts"), path],
            )
        sharing_nodes = placements(site)[name].sharing
        unshared_hosts = [
            host for host in store.hosts if gfs2_mounts(site, host) and host not in sharing_nodes
        ]
        if needs_shared_fs and unshared_hosts:
            report.fault(
                ("san", "filesystem", "mount"),
                f"the datastore {name!r} is in {store.folder}, outside the shared file system, so"
                f" {short_list(unshared_hosts)} would keep its files on local disks",
                f"write mount: {datastore_location(site)}, or set DATASTORE_LOCATION in"
                f" {_OPENNEBULA_SECTION}.settings",
                depends_on=_STORAGE_PATHS,
            )


def _hosts_without_storage(site: Site, store: Datastore) -> list[str]:
    """Return the hosts of a datastore that lack the shared storage which its driver needs.

    LVM drivers need the SAN. Drivers for a shared file system need GFS2 or NFS, unless OpenNebula
    mounts the export itself, or the front-end is the only host.
    """
    san_driver = next(
        (driver for driver, tm_mads in TM_MADS_BY_SAN_DRIVER.items() if store.tm_mad in tm_mads),
        None,
    )
    is_single_node = len({*store.hosts, *site.with_role(Role.CONTROL)}) == 1
    if san_driver is None or (
        san_driver is SanDriver.GFS2 and (store.mounts_nfs or is_single_node)
    ):
        return []
    san_members = (
        site.cluster_nodes if site.san is not None and site.san.driver is san_driver else ()
    )
    hosts = [host for host in store.hosts if host not in san_members]
    return [host for host in hosts if san_driver is SanDriver.LVM or not has_nfs(site, host, store)]


def check_frontend_mounts(report: Report) -> None:
    """Check that front-ends mount each NFS datastore where they import or delete files.

    A datastore with a BRIDGE_LIST (``bridges``) is exempt, because those hosts do that work.
    """
    site = report.site
    for name, placement in placements(site).items():
        store = placement.store
        if store.tm_mad not in NEED_SHARED_FS_DRIVERS or store.bridges or not placement.on_nfs:
            continue
        lacking_nodes = [
            node for node in site.with_role(Role.CONTROL) if node not in placement.sharing
        ]
        if lacking_nodes:
            mounts = nfs_mounts(site)[placement.on_nfs[0]]
            export_name = next(
                key for key, mount in mounts.items() if is_inside(store.folder, mount)
            )
            report.fault(
                ("nfs", export_name, "nodes"),
                f"without this mount, {short_list(lacking_nodes)} would use a local disk for the"
                f" datastore {name!r}",
                "add the control nodes, or remove nodes",
                depends_on=_STORAGE_PATHS,
            )


def check_copying_drivers(report: Report) -> None:
    """Check that no system datastore with a copying driver is in a shared directory.

    Before they copy a VM's directory to another host, these drivers delete it on the target, and on
    shared storage that is the only copy.
    """
    for name, placement in placements(report.site).items():
        store = placement.store
        is_system = store.type is DatastoreType.SYSTEM
        if not (is_system and store.hosts and store.tm_mad in SYSTEM_CLEARS_FOLDER):
            continue
        has_disk_files = store.tm_mad in ("local", "ssh")
        remedy = (
            f"write {name}: {{tm_mad: qcow2}} under opennebula.datastores, and the same driver for"
            " its image datastores"
            if has_disk_files
            else "use one mount for each datastore that needs the shared file system"
            " (see docs/optional/use-nfs-or-ceph.md, Together with Ceph or LVM)"
        )
        sharing_nodes = max(placement.on_nfs, placement.on_gfs2, key=len)
        is_on_export = has_disk_files and sharing_nodes == placement.on_nfs and not store.mounts_nfs
        report_finding = report.problem if is_on_export else report.fault
        if len(sharing_nodes) > 1:
            report_finding(
                (_OPENNEBULA_SECTION, "datastores", name),
                f"{short_list(sharing_nodes)} share {store.folder}, so the driver"
                f" {store.tm_mad!r} would delete the {'disks' if has_disk_files else 'files'} of"
                " a VM when it moves them",
                remedy,
                depends_on=_STORAGE_PATHS,
            )


def check_mixed_drivers(report: Report) -> None:
    """Check that no image datastore's driver would delete a VM's shared directory.

    Some transfer drivers clear the VM's directory on the target of a live migration. On a shared
    system datastore, that directory holds the only copy of the VM's disks.
    """
    stores = datastores(report.site)
    shared_system_stores = {
        name: store
        for name, store in stores.items()
        if store.type is DatastoreType.SYSTEM and store.tm_mad in SHARED_FS_DRIVERS
    }
    for name, store in stores.items():
        if store.type is not DatastoreType.IMAGE or store.tm_mad not in DISK_CLEARS_FOLDER:
            continue
        for system_name, system_store in shared_system_stores.items():
            if len(set(store.hosts) & set(system_store.hosts)) > 1:
                report.fault(
                    (_OPENNEBULA_SECTION, "datastores", name),
                    f"its driver {store.tm_mad!r} does not fit the shared system datastore"
                    f" {system_name!r}: a VM there with one of its images cannot be migrated live,"
                    " because that would delete all disks of the VM",
                    f"write tm_mad: {system_store.tm_mad} for {name!r}, or put the two datastores"
                    " into different clusters",
                    depends_on=_STORAGE_PATHS,
                )
                break


def check_bridge_lists(report: Report) -> None:
    """Check that a SAN datastore's ``BRIDGE_LIST`` suits its driver, and names SAN members."""
    site = report.site
    for path, name, store in listed_datastores(site):
        if "BRIDGE_LIST" not in site.opennebula.datastores[name].attributes:
            continue
        bridge_list_path = (*path, "attributes", "BRIDGE_LIST")
        if store.tm_mad == SAFE_LVM_DRIVER and store.type is DatastoreType.IMAGE and store.bridges:
            report.fault(
                bridge_list_path,
                f"{store.tm_mad!r} reads its images on the front-end, and would not find them",
                "remove it; only the system datastore needs it",
            )
        elif san_hosts(site, store) and store.tm_mad in (*SHARED_FS_DRIVERS, *LVM_DRIVERS):
            _check_bridge_members(report, bridge_list_path, store)


def _check_bridge_members(report: Report, bridge_list_path: YamlPath, store: Datastore) -> None:
    """Check that ``BRIDGE_LIST`` names only SAN members, and is not empty if one is needed.

    The list (``store.bridges``) names the hosts through which OpenNebula reaches the storage. If it
    is empty, the front-end does that itself, and needs access to the SAN.
    """
    site = report.site
    members = [site.resolved[name] for name in site.cluster_nodes if name in site.resolved]
    member_names = {
        identifier for node in members for identifier in (node.name, node.fqdn, node.address)
    }
    for bridge in store.bridges:
        if bridge not in member_names:
            suggestion = did_you_mean(bridge, site.cluster_nodes)
            report.fault(
                bridge_list_path,
                f"{bridge!r} is not a member of the SAN's cluster",
                f"remove BRIDGE_LIST to use all members; {suggestion}",
                depends_on=_STORAGE_PATHS,
            )
    needs_member = store.has_volumes or store.tm_mad in SHARED_FS_DRIVERS
    if (
        needs_member
        and not store.bridges
        and not member_names.issuperset(site.with_role(Role.CONTROL))
    ):
        report.fault(
            bridge_list_path,
            "it is empty, and the front-end has no access to the SAN",
            "remove BRIDGE_LIST to use all members",
            depends_on=_STORAGE_PATHS,
        )


def check_lvm_hosts_on_san(report: Report) -> None:
    """Check that the system datastore on the SAN's volume group has no host without the SAN.

    This applies if site.yml sets no transfer driver for it (``keeps_tm_mad``), and only some of its
    hosts are members of the SAN's cluster.
    """
    site = report.site
    if site.san is None or site.san.driver is not SanDriver.LVM:
        return
    for name, store in datastores(site).items():
        non_members = [host for host in store.hosts if host not in site.cluster_nodes]
        uses_san_group = (
            store.type is DatastoreType.SYSTEM and store.volume_group == site.san.volume_group
        )
        if uses_san_group and store.keeps_tm_mad and 0 < len(non_members) < len(store.hosts):
            report.fault(
                ("san", "volume_group"),
                f"it belongs to the datastore {name!r}, but {short_list(non_members)} would use"
                " that without access to the SAN",
                "add these hosts to cluster.nodes, or move them to another OpenNebula cluster",
                depends_on=_STORAGE_PATHS,
            )


def check_lvm_datastores(report: Report) -> None:
    """Check that the datastores on the SAN's volume group suit OpenNebula's LVM drivers."""
    site = report.site
    for path, _, store in listed_datastores(site):
        if store.tm_mad not in LVM_DRIVERS or _hosts_without_storage(site, store):
            continue
        if site.san is not None and site.san.driver is SanDriver.LVM:
            _check_lvm_storage(report, path, store, site.san.volume_group)
        _check_lvm_settings(report, path, store)


def _check_lvm_storage(report: Report, path: YamlPath, store: Datastore, volume_group: str) -> None:
    """Note an LVM datastore that does not fit the site's storage.

    The driver fs_lvm also needs a shared file system. And the SAN's ``volume_group`` must have the
    name that the driver looks for.
    """
    site = report.site
    hosts_without_nfs = [host for host in store.hosts if not has_nfs(site, host, store)]
    if store.tm_mad == "fs_lvm" and hosts_without_nfs and len(site.nodes) > 1:
        report.note(
            (*path, "tm_mad"),
            "'fs_lvm' also needs a shared file system, for images and for migrations, and the"
            f" site gives {short_list(hosts_without_nfs)} none",
            "write tm_mad: fs_lvm_ssh, or add a section nfs",
            depends_on=_STORAGE_PATHS,
        )
    # The driver derives the volume group's name from the ID of a datastore of this type.
    naming_type = DatastoreType.IMAGE if store.tm_mad == "lvm" else DatastoreType.SYSTEM
    if store.type is naming_type and store.volume_group != volume_group:
        report.note(
            path,
            f"in a new OpenNebula, its driver looks for the volume group {store.volume_group}, and"
            f" the SAN has {volume_group}",
            "compare with the ID in 'onedatastore list', and correct san.volume_group",
            depends_on=_STORAGE_PATHS,
        )


def _check_lvm_settings(report: Report, path: YamlPath, store: Datastore) -> None:
    """Report thin volumes, and a datastore location or DISK_TYPE that LVM cannot use."""
    is_image = store.type is DatastoreType.IMAGE
    if store.is_enabled("LVM_THIN_ENABLE") or (store.tm_mad == "lvm" and is_image):
        report.note(
            path,
            "its volumes are thin, so live migration is refused: it would lose writes",
            f"for live migration, use tm_mad: {SAFE_LVM_DRIVER} without LVM_THIN_ENABLE",
            depends_on=_STORAGE_PATHS,
        )
    if store.tm_mad == "lvm" and is_image and datastore_location(report.site) != DATASTORES:
        report.fault(
            (_OPENNEBULA_SECTION, "settings", "DATASTORE_LOCATION"),
            f"the driver 'lvm' ignores it, and always uses {DATASTORES}",
            f"remove it, or use tm_mad: {SAFE_LVM_DRIVER}",
            depends_on=_STORAGE_PATHS,
        )
    disk_type = str(store.section.attributes.get("DISK_TYPE", "BLOCK")).upper()
    if store.has_volumes and disk_type != "BLOCK":
        report.fault(
            (*path, "attributes", "DISK_TYPE"),
            f"its disks are block devices, which QEMU does not open as {disk_type}",
            "remove it",
            depends_on=_STORAGE_PATHS,
        )
