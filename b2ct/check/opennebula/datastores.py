"""Rules about OpenNebula's datastores: their types, their drivers and their images."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import product
from typing import Final

from b2ct.check.report import Report
from b2ct.derived.datastore import Datastore
from b2ct.derived.datastores import (
    BACKUP_DRIVERS,
    BUILT_IN_DATASTORES,
    NO_DRIVER,
    PAIRED_DRIVERS,
    ceph_datastores,
    datastores,
)
from b2ct.derived.oneadmin_logins import datastore_logins, is_managed
from b2ct.documents.yaml_path import YamlPath
from b2ct.model import Site
from b2ct.model.clusters.ceph import ACCESS_ATTRIBUTES
from b2ct.model.opennebula.cloud import DatastoreType
from b2ct.shared.node.storage_drivers import stays_compressed
from b2ct.shared.suggest import did_you_mean

_OPENNEBULA_SECTION: Final = "opennebula"
_VERSION_PATHS: Final = [(_OPENNEBULA_SECTION, "version")]
_FILE_IMAGE_TYPES: Final = ("kernel", "ramdisk", "context")
#: What the hypervisors need for each driver, according to OpenNebula's documentation.
_MANUAL_SETUP_BY_DRIVER: Final = {
    "ceph": "Ceph's client, its key and libvirt's secret",
    "dev": "the devices",
    "iscsi_libvirt": "libvirt's access to the iSCSI target",
    "netapp": "iSCSI and multipath for the array",
    "purefa": "iSCSI and multipath for the array",
    "virtiofs": "virtiofsd and the shared folders",
    "restic": "ssh logins of oneadmin to the backup server",
    "rsync": "ssh logins of oneadmin to the backup server",
}


def listed_datastores(site: Site) -> Iterator[tuple[YamlPath, str, Datastore]]:
    """Yield the path, name and ``Datastore`` of each datastore that site.yml lists."""
    for name, store in datastores(site).items():
        if name in site.opennebula.datastores:
            yield (_OPENNEBULA_SECTION, "datastores", name), name, store


def check_types(report: Report) -> None:
    """Check that each datastore has the drivers that its type needs, and no others.

    Also note a datastore that has the name of one of OpenNebula's built-in ones, but another type.
    """
    for path, name, store in listed_datastores(report.site):
        section = store.section
        if name in BUILT_IN_DATASTORES and section.type not in (None, BUILT_IN_DATASTORES[name]):
            effect = "keeps that type" if name == "system" else "would lose that type"
            report.note(
                (*path, "type"),
                f"OpenNebula's own {BUILT_IN_DATASTORES[name]} datastore has this name,"
                f" and {effect}",
                "remove type, or choose another name",
            )
        if store.type is DatastoreType.SYSTEM and section.ds_mad is not None:
            report_finding = report.problem if section.type is DatastoreType.SYSTEM else report.note
            report_finding((*path, "ds_mad"), "a system datastore has no such driver", "remove it")
        elif store.type is not DatastoreType.SYSTEM and store.ds_mad is None:
            example = "restic" if store.type is DatastoreType.BACKUP else "fs"
            report.problem(path, "ds_mad is missing", f"write for example ds_mad: {example}")
        elif store.type is DatastoreType.BACKUP and section.tm_mad not in (None, NO_DRIVER):
            report.note((*path, "tm_mad"), "a backup datastore has no such driver", "remove it")
        elif store.ds_mad is not None:
            _check_driver_pair(report, path, store)


def _check_driver_pair(report: Report, path: YamlPath, store: Datastore) -> None:
    """Check that a datastore's ``ds_mad`` suits both its type and its ``tm_mad``."""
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


def check_drivers(report: Report) -> None:
    """Check that the OpenNebula release has each driver, and required attributes are set."""
    cloud = report.site.opennebula
    release_line = cloud.line
    for path, name, store in listed_datastores(report.site):
        if store.tm_mad == "local" and "local" not in release_line.tm_mads:
            report.problem(
                (*path, "tm_mad"),
                f"OpenNebula {cloud.version} calls it {release_line.default_tm_mad!r}",
                f"write tm_mad: {release_line.default_tm_mad}, or remove the line",
                depends_on=_VERSION_PATHS,
            )
            continue
        for key, known_drivers in (
            ("ds_mad", release_line.ds_mads),
            ("tm_mad", release_line.tm_mads),
        ):
            driver = getattr(store, key)
            is_explicit = getattr(store.section, key) == driver
            if is_explicit and driver not in (None, NO_DRIVER, *known_drivers):
                report.note(
                    (*path, key),
                    f"OpenNebula {cloud.version} has no driver {driver!r}, unless you added it",
                    did_you_mean(driver, known_drivers, at_most=20),
                    depends_on=_VERSION_PATHS,
                )
        if store.tm_mad in release_line.subscription_drivers:
            _report_subscription_driver(report, path, store)
        required_attributes = release_line.ds_mads.get(store.ds_mad or "", "").split()
        if missing := [key for key in required_attributes if key not in store.section.attributes]:
            report.note(
                path,
                f"oned refuses {name!r} without {', '.join(missing)}",
                "add that to attributes, unless the datastore exists and has it",
                depends_on=[*_VERSION_PATHS, (*path, "attributes")],
            )


def _report_subscription_driver(report: Report, path: YamlPath, store: Datastore) -> None:
    """Report a driver that only OpenNebula's subscription packages contain.

    It is only a note if the site has its own repository, which may hold those packages.
    """
    cloud = report.site.opennebula
    report_finding = report.note if cloud.has_own_repository else report.fault
    report_finding(
        (*path, "tm_mad" if store.section.tm_mad else "ds_mad"),
        f"the public packages of OpenNebula {cloud.version} lack the driver {store.tm_mad!r}, and"
        " those of the subscription do not lock the volume group",
        "use tm_mad: fs_lvm_ssh with ds_mad: fs, or OpenNebula 7.4 (docs/core/set-up-the-san.md)",
        depends_on=[*_VERSION_PATHS, (_OPENNEBULA_SECTION, "repository")],
    )


def check_image_datastores(report: Report) -> None:
    """Check that each image is in a datastore of the right type that can read its file."""
    stores = datastores(report.site)
    for name, image in report.site.opennebula.images.items():
        path: YamlPath = (_OPENNEBULA_SECTION, "images", name, "datastore")
        store = stores.get(image.datastore)
        required_type = (
            DatastoreType.FILE if image.type in _FILE_IMAGE_TYPES else DatastoreType.IMAGE
        )
        if store is None:
            report.problem(
                path,
                f"unknown datastore {image.datastore!r}",
                did_you_mean(image.datastore, stores),
                depends_on=[(_OPENNEBULA_SECTION,)],
            )
        elif store.type is not required_type and image.has_known_datastore:
            suitable_stores = [
                other_name
                for other_name, other_store in stores.items()
                if other_store.type is required_type
            ]
            report.fault(
                path,
                f"{image.datastore!r} is of type {store.type}, and oned puts an image of type"
                f" {image.type} only into one of type {required_type}",
                f"write for example datastore: {suitable_stores[0]}"
                if suitable_stores
                else "add such a datastore",
                depends_on=[(_OPENNEBULA_SECTION,)],
            )
        elif stays_compressed(store.ds_mad, image.path or ""):
            report.fault(
                (_OPENNEBULA_SECTION, "images", name, "path"),
                f"the driver {store.ds_mad!r} of {image.datastore!r} does not decompress images,"
                " so no VM could use this one",
                "name a decompressed file, or a datastore with ds_mad: fs",
                depends_on=[(_OPENNEBULA_SECTION,)],
            )


def _has_managed_server(site: Site, store: Datastore) -> bool:
    """Return whether b2ct sets up all of a datastore's SSH logins to its backup servers.

    That means that b2ct itself authorizes oneadmin's key there. Return False if the datastore has
    no such login.
    """
    logins = list(datastore_logins(store.section.attributes))
    return bool(logins) and all(is_managed(site, login) for login in logins)


def check_manual_setup(report: Report) -> None:
    """Note drivers that need storage or programs that b2ct does not set up on hypervisors."""
    site = report.site
    for path, name, store in listed_datastores(site):
        driver = store.ds_mad if store.type is DatastoreType.BACKUP else store.tm_mad
        if name in ceph_datastores(site):
            continue
        if driver in BACKUP_DRIVERS and _has_managed_server(site, store):
            continue
        if driver in _MANUAL_SETUP_BY_DRIVER:
            hint = f"do that on each hypervisor, by OpenNebula's guide for the driver {driver}"
            if driver == "ceph":
                access_attributes = [
                    key for key in ACCESS_ATTRIBUTES if key in store.section.attributes
                ]
                without_text = (
                    f", without {', '.join(access_attributes)} here" if access_attributes else ""
                )
                hint = f"describe the cluster in the section ceph{without_text}; or {hint}"
            report.note(
                path,
                "b2ct creates this datastore, but does not set up"
                f" {_MANUAL_SETUP_BY_DRIVER[driver]}",
                hint,
                depends_on=[("ceph",)],
            )


def check_ceph_ec_pools(report: Report) -> None:
    """Note a Ceph system datastore whose EC_POOL_NAME differs from its image datastore's.

    Ceph's clone driver reads the erasure-coded pool from the target datastore.
    """
    ceph_stores = [
        (store_path, name, store)
        for store_path, name, store in listed_datastores(report.site)
        if store.tm_mad == "ceph"
    ]
    for (_, image_name, image_store), (path, _, system_store) in product(ceph_stores, ceph_stores):
        pool = image_store.section.attributes.get("EC_POOL_NAME")
        if (
            (image_store.type, system_store.type) == (DatastoreType.IMAGE, DatastoreType.SYSTEM)
            and set(image_store.clusters) & set(system_store.clusters)
            and pool != system_store.section.attributes.get("EC_POOL_NAME")
        ):
            report.note(
                path,
                f"its EC_POOL_NAME differs from that of {image_name!r}, so VM disks are stored in"
                " another pool than their images",
                "write the same EC_POOL_NAME in both, unless you intend that",
            )
