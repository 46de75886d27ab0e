"""Rules about OpenNebula's datastores: their types and drivers, and what they hold."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import product
from typing import Final

from b2ct.check.report import Report
from b2ct.derived.datastore import Datastore
from b2ct.derived.datastores import (
    BACKUP_DRIVERS,
    BUILT_IN,
    NO_DRIVER,
    PAIRED_DRIVERS,
    ceph_datastores,
    datastores,
)
from b2ct.derived.oneadmin_logins import datastore_logins, is_managed
from b2ct.documents.yaml_path import YamlPath
from b2ct.model import Site
from b2ct.model.clusters.ceph import OWN_ACCESS
from b2ct.model.opennebula.cloud import DatastoreType
from b2ct.node.storage_drivers import stays_compressed
from b2ct.text.suggest import did_you_mean

_CLOUD: Final = "opennebula"
_VERSION: Final = [(_CLOUD, "version")]
_FILES: Final = ("kernel", "ramdisk", "context")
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


def listed(site: Site) -> Iterator[tuple[YamlPath, str, Datastore]]:
    """Yield the path, name and description of each datastore that site.yml lists."""
    for name, store in datastores(site).items():
        if name in site.opennebula.datastores:
            yield (_CLOUD, "datastores", name), name, store


def types(report: Report) -> None:
    """A datastore has the drivers of its type, and a built-in one keeps its type."""
    for path, name, store in listed(report.site):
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
    for path, name, store in listed(report.site):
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
        if store.tm_mad in line.subscription_drivers:
            _subscription_driver(report, path, store)
        needed = line.ds_mads.get(store.ds_mad or "", "").split()
        if missing := [key for key in needed if key not in store.section.attributes]:
            report.note(
                path,
                f"oned refuses {name!r} without {', '.join(missing)}",
                "add that to attributes, unless the datastore exists and has it",
                depends_on=[*_VERSION, (*path, "attributes")],
            )


def _subscription_driver(report: Report, path: YamlPath, store: Datastore) -> None:
    cloud = report.site.opennebula
    say = report.note if cloud.has_own_repository else report.fault
    say(
        (*path, "tm_mad" if store.section.tm_mad else "ds_mad"),
        f"the public packages of OpenNebula {cloud.version} lack the driver {store.tm_mad!r}, and"
        " those of the subscription do not lock the volume group",
        "use tm_mad: fs_lvm_ssh with ds_mad: fs, or OpenNebula 7.4 (docs/core/set-up-the-san.md)",
        depends_on=[*_VERSION, (_CLOUD, "repository")],
    )


def images(report: Report) -> None:
    """Each image is in a datastore for its type, whose driver can read its file."""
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
        elif stays_compressed(store.ds_mad, image.path or ""):
            report.fault(
                (_CLOUD, "images", name, "path"),
                f"the driver {store.ds_mad!r} of {image.datastore!r} does not decompress images,"
                " so no VM could use this one",
                "name a decompressed file, or a datastore with ds_mad: fs",
                depends_on=[(_CLOUD,)],
            )


def _has_managed_server(site: Site, store: Datastore) -> bool:
    logins = list(datastore_logins(store.section.attributes))
    return bool(logins) and all(is_managed(site, login) for login in logins)


def storage(report: Report) -> None:
    """Say where a driver needs storage or programs on the hypervisors that b2ct does not set up."""
    site = report.site
    for path, name, store in listed(site):
        driver = store.ds_mad if store.type is DatastoreType.BACKUP else store.tm_mad
        if name in ceph_datastores(site):
            continue
        if driver in BACKUP_DRIVERS and _has_managed_server(site, store):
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


def data_pools(report: Report) -> None:
    """VM disks get the erasure-coded pool of their images. Ceph's clone reads it at the target."""
    stores = [
        (store_path, name, store)
        for store_path, name, store in listed(report.site)
        if store.tm_mad == "ceph"
    ]
    for (_, image_name, image_store), (path, _, system_store) in product(stores, stores):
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
