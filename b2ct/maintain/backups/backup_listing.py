"""Which images and stored VMs oned has, and in which part of a backup each belongs."""

from __future__ import annotations

import re
from collections import defaultdict
from dataclasses import dataclass, field
from typing import Final
from xml.etree.ElementTree import Element

from b2ct.derived.datastore_folders import gfs2_mounts, is_inside
from b2ct.derived.storage import placements
from b2ct.maintain.backups.stores import IMAGES, SAN, VOLUMES
from b2ct.maintain.site import RunningSite
from b2ct.model import Role, SanDriver, Site
from b2ct.node.storage_drivers import LVM, SHARED_FOLDER, system_driver
from b2ct.node.user_text import number_of, text_of
from b2ct.node.vms import ALL, Machine
from b2ct.opennebula.vms.state import STORED

#: States of an image whose file is whole, and does not change (include/Image.h).
_RESTING: Final = {"1", "2", "3", "6"}
_DELETED = "7"
_USED_PERSISTENT = "8"
#: With these transfer drivers, the disks of a machine are in its folder.
_OF_FILES: Final = {"local", "ssh", *SHARED_FOLDER}


@dataclass
class Listing:
    """What oned has for one part. Paths are written as in an archive."""

    #: The image or machine of each path.
    owners: dict[str, str] = field(default_factory=dict)
    #: Why some of the paths cannot be read now.
    unfit: dict[str, str] = field(default_factory=dict)
    #: The stored VM that would write to a path in place if it were resumed.
    writers: dict[str, Machine] = field(default_factory=dict)
    #: The image of each volume that no VM writes to now.
    resting: dict[str, Element] = field(default_factory=dict)
    #: A sentence for each thing that has no path there.
    elsewhere: list[str] = field(default_factory=list)

    def add(self, path: str, owner: str, unfit: str = "", writer: Machine | None = None) -> None:
        """Add a path as oned writes it, with double slashes."""
        path = re.sub("/+", "/", path).strip("/")
        self.owners[path] = owner
        if unfit:
            self.unfit[path] = unfit
        if writer:
            self.writers[path] = writer

    def left_out(self) -> list[str]:
        """Return a sentence for each thing that will not be read."""
        unfit = (f"{self.owners[path]} is not saved: {why}" for path, why in self.unfit.items())
        return [*unfit, *self.elsewhere]


def listing(running: RunningSite, part: str) -> Listing:
    """Ask oned for the images and stored VMs of a part."""
    parts: dict[str, Listing] = defaultdict(Listing)
    elsewhere = parts[VOLUMES if part == VOLUMES else IMAGES].elsewhere
    # The short description of a VM lacks the drivers of its disks.
    method = "one.vmpool.infoextended" if part == VOLUMES else "one.vmpool.info"

    def leave_out(_number: int, why: str) -> None:
        elsewhere.append(why)

    with running.oned() as oned:
        images = oned.pool("one.imagepool.info", leave_out)
        pools = [oned.pool(method, leave_out, state=state) for state in STORED]
        stores = {store.findtext("ID"): store for store in oned.info("one.datastorepool.info")}
    stored = {vm.number: vm for pool in pools for vm in map(Machine, pool)}
    for image in images:
        store = stores.get(image.findtext("DATASTORE_ID"))
        if store is not None and image.findtext("STATE") != _DELETED:
            _add_image(parts, running.site, store, image, stored)
    for vm in stored.values():
        store = stores.get(vm.last.findtext("DS_ID"))
        if store is None:
            elsewhere.append(f"{vm} is not saved: its datastore does not exist")
        else:
            _add_vm(parts, running.site, store, vm)
    elsewhere[:] = dict.fromkeys(elsewhere)
    return parts[part]


def is_still_stored(running: RunningSite, vm: Machine) -> bool:
    """Return whether a stored VM has not run since it was listed; each start adds a record."""
    with running.oned() as oned:
        pool = oned.info("one.vmpool.info", ALL, vm.number, vm.number, vm.state)
    sequence = number_of(vm.last, "SEQ")
    return any(number_of(Machine(now).last, "SEQ") == sequence for now in pool)


def is_unchanged(running: RunningSite, image: Element) -> bool:
    """Return whether no VM can have written to an image since it was listed."""
    number = number_of(image, "ID")
    with running.oned() as oned:
        now = oned.info("one.imagepool.info", ALL, number, number).find("IMAGE")
    if now is None or text_of(now, "STATE") not in _RESTING:
        return False
    # oned sets MODTIME when a VM releases a persistent image.
    return all(text_of(now, key) == text_of(image, key) for key in ("PERSISTENT", "MODTIME"))


def _add_image(
    parts: dict[str, Listing],
    site: Site,
    store: Element,
    image: Element,
    stored: dict[int, Machine],
) -> None:
    state = text_of(image, "STATE")
    unfit = "" if state in _RESTING else "it is not ready"
    owner = f"the image {text_of(image, 'ID')}"
    source = text_of(image, "SOURCE")
    writer = None
    if state == _USED_PERSISTENT:
        users = image.findall("VMS/ID")
        writer = stored.get(number_of(users[0], ".")) if len(users) == 1 else None
        unfit = "" if writer else "a VM writes to it"
    if text_of(store, "DS_MAD") == "lvm" and _group(store) == _san_group(site):
        volumes = parts[VOLUMES]
        path = f"dev/{_group(store)}/img-one-{text_of(image, 'ID')}"
        if source:
            volumes.add(path, owner, unfit, writer)
        if source and state in _RESTING:
            volumes.resting[path] = image
        if image.find("SNAPSHOTS/SNAPSHOT") is not None:
            volumes.elsewhere.append(f"the snapshots of {owner} are not saved")
        return
    part = SAN if _has_san_bridge(site, store) else IMAGES
    if text_of(store, "DS_MAD") != "fs" or (part == IMAGES and _bridges(store)):
        name = text_of(store, "NAME")
        parts[IMAGES].elsewhere.append(f"the datastore {name} is not saved: it is elsewhere")
        return
    if source:
        parts[part].add(source, owner, unfit, writer)


def _add_vm(parts: dict[str, Listing], site: Site, store: Element, vm: Machine) -> None:
    folder = f"{text_of(store, 'BASE_PATH')}/{vm.number}"
    # A VM keeps its driver when that of its datastore changes.
    driver = system_driver(vm) or text_of(store, "TM_MAD")
    if driver in SHARED_FOLDER:
        part = SAN if _has_san_bridge(site, store) or _ran_on_san(site, store, vm) else IMAGES
        parts[part].add(folder, f"machine {vm.number}", writer=vm)
        return
    # Ceph's and LVM's drivers move the folder to the front-end, too (src/tm_mad/*/mv).
    parts[IMAGES].add(folder, f"machine {vm.number}")
    if (
        driver in LVM
        and _san_group(site)
        and (driver == "lvm" or _group(store) == _san_group(site))
    ):
        _add_volumes(parts[VOLUMES], _san_group(site), vm)
    elif not {driver, text_of(store, "TM_MAD")} <= _OF_FILES:
        parts[IMAGES].elsewhere.append(
            f"of the machines in the datastore {text_of(store, 'NAME')}, only the folders are"
            " saved: their disks are elsewhere"
        )


def _add_volumes(volumes: Listing, group: str, vm: Machine) -> None:
    for disk in vm.element.findall("TEMPLATE/DISK"):
        number = number_of(disk, "DISK_ID")
        owner = f"disk {number} of machine {vm.number}"
        driver = text_of(disk, "TM_MAD") or system_driver(vm)
        snapshot = vm.element.find(f"SNAPSHOTS[DISK_ID='{number}']/SNAPSHOT")
        if driver in LVM and snapshot is not None:
            volumes.elsewhere.append(f"the snapshots of {owner} are not saved")
        if driver == "lvm":
            # The other disks are their image's own volume (datastore_mad/remotes/lvm.rb).
            if all(text_of(disk, key).lower() != "yes" for key in ("PERSISTENT", "READONLY")):
                volumes.add(f"dev/{group}/vm-one-{vm.number}-{number}", owner, writer=vm)
        elif driver in LVM:
            volumes.add(f"dev/{group}/lv-one-{vm.number}-{number}", owner, writer=vm)
        elif driver not in _OF_FILES:
            volumes.elsewhere.append(f"{owner} is not saved: it is elsewhere")


def _group(store: Element) -> str:
    return f"vg-one-{text_of(store, 'ID')}"


def _san_group(site: Site) -> str:
    return site.san.volume_group if site.san and site.san.driver is SanDriver.LVM else ""


def _bridges(store: Element) -> list[str]:
    return text_of(store, "TEMPLATE/BRIDGE_LIST").split()


def _has_san_bridge(site: Site, store: Element) -> bool:
    mounts = (mount for bridge in _bridges(store) for mount in gfs2_mounts(site, bridge))
    return any(is_inside(text_of(store, "BASE_PATH"), mount) for mount in mounts)


def _ran_on_san(site: Site, store: Element, vm: Machine) -> bool:
    """Return whether only the members have a VM's folder. Earlier releases set no bridges."""
    placement = placements(site).get(text_of(store, "NAME"))
    if placement is None or set(site.with_role(Role.CONTROL)) <= set(placement.sharing):
        return False
    return text_of(vm.last, "HOSTNAME") in placement.on_gfs2
