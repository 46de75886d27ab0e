"""List oned's images and stored VMs, and assign each to a part of the backup."""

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
from b2ct.node.storage_drivers import LVM_DRIVERS, SHARED_FS_DRIVERS, system_driver
from b2ct.node.user_text import number_of, text_of
from b2ct.node.vms import ALL, Vm
from b2ct.opennebula.vms.state import STORED

#: Image states in which the file is complete and does not change (include/Image.h).
_STABLE_IMAGE_STATES: Final = {"1", "2", "3", "6"}
_DELETED = "7"
_USED_PERSISTENT = "8"
#: With these transfer drivers, a VM's disks are files in its folder.
_FILE_DRIVERS: Final = {"local", "ssh", *SHARED_FS_DRIVERS}


@dataclass
class PartListing:
    """The paths of one backup part according to oned, written as in a tar archive."""

    #: For each path, a description of the image or VM that owns it.
    owners: dict[str, str] = field(default_factory=dict)
    #: For each path that cannot be read now, the reason.
    unreadable: dict[str, str] = field(default_factory=dict)
    #: The stored VM that would write to a path in place if it were resumed.
    writers: dict[str, Vm] = field(default_factory=dict)
    #: For each logical volume that no VM writes to now, its image.
    idle_images: dict[str, Element] = field(default_factory=dict)
    #: A message for each item that has no path in this part, and so is not saved.
    unsaved_notes: list[str] = field(default_factory=list)

    def add(self, path: str, owner: str, skip_reason: str = "", writer: Vm | None = None) -> None:
        """Add a path and its owner, normalizing the double slashes that oned writes.

        A ``skip_reason`` marks the path as unreadable for now. ``writer`` is the stopped or
        undeployed VM that would write to the path if it were resumed.
        """
        path = re.sub("/+", "/", path).strip("/")
        self.owners[path] = owner
        if skip_reason:
            self.unreadable[path] = skip_reason
        if writer:
            self.writers[path] = writer

    def left_out(self) -> list[str]:
        """Return a message for each item that will not be saved."""
        messages = (
            f"{self.owners[path]} is not saved: {reason}"
            for path, reason in self.unreadable.items()
        )
        return [*messages, *self.unsaved_notes]


def list_part(running: RunningSite, part: str) -> PartListing:
    """Ask oned for the images and stored VMs that belong to one part of the backup.

    A stored VM is a stopped or undeployed one. ``part`` is ``images`` (files on the front-end),
    ``san`` (files on GFS2) or ``volumes`` (logical volumes).
    """
    parts: dict[str, PartListing] = defaultdict(PartListing)
    unsaved_notes = parts[VOLUMES if part == VOLUMES else IMAGES].unsaved_notes
    # The short description of a VM lacks the drivers of its disks.
    method = "one.vmpool.infoextended" if part == VOLUMES else "one.vmpool.info"

    def leave_out(_object_id: int, reason: str) -> None:
        """Record why an object of a pool is not saved."""
        unsaved_notes.append(reason)

    with running.oned() as oned:
        images = oned.pool("one.imagepool.info", leave_out)
        vm_pools = [oned.pool(method, leave_out, state=state) for state in STORED]
        datastores = {
            datastore.findtext("ID"): datastore for datastore in oned.info("one.datastorepool.info")
        }
    stored_vms = {vm.vm_id: vm for pool in vm_pools for vm in map(Vm, pool)}
    for image in images:
        datastore = datastores.get(image.findtext("DATASTORE_ID"))
        if datastore is not None and image.findtext("STATE") != _DELETED:
            _add_image(parts, running.site, datastore, image, stored_vms)
    for vm in stored_vms.values():
        datastore = datastores.get(vm.last.findtext("DS_ID"))
        if datastore is None:
            unsaved_notes.append(f"{vm} is not saved: its datastore does not exist")
        else:
            _add_vm(parts, running.site, datastore, vm)
    unsaved_notes[:] = dict.fromkeys(unsaved_notes)
    return parts[part]


def is_still_stored(running: RunningSite, vm: Vm) -> bool:
    """Return whether a stopped or undeployed VM has not run since it was listed.

    Each start adds a history record with a new sequence number.
    """
    with running.oned() as oned:
        pool = oned.info("one.vmpool.info", ALL, vm.vm_id, vm.vm_id, vm.state)
    sequence = number_of(vm.last, "SEQ")
    return any(number_of(Vm(element).last, "SEQ") == sequence for element in pool)


def is_unchanged(running: RunningSite, image: Element) -> bool:
    """Return whether no VM can have written to an image since it was listed."""
    image_id = number_of(image, "ID")
    with running.oned() as oned:
        current = oned.info("one.imagepool.info", ALL, image_id, image_id).find("IMAGE")
    if current is None or text_of(current, "STATE") not in _STABLE_IMAGE_STATES:
        return False
    # oned sets MODTIME when a VM releases a persistent image.
    return all(text_of(current, key) == text_of(image, key) for key in ("PERSISTENT", "MODTIME"))


def _add_image(
    parts: dict[str, PartListing],
    site: Site,
    datastore: Element,
    image: Element,
    stored_vms: dict[int, Vm],
) -> None:
    """Add an image's file or logical volume to its part, or note why it is not saved.

    A persistent image in use can be saved only if its single VM is in ``stored_vms``, which are
    stopped or undeployed. Datastores that are neither on the front-end nor on the site's SAN are
    not saved.
    """
    state = text_of(image, "STATE")
    skip_reason = "" if state in _STABLE_IMAGE_STATES else "it is not ready"
    owner = f"the image {text_of(image, 'ID')}"
    source = text_of(image, "SOURCE")
    writer = None
    if state == _USED_PERSISTENT:
        vm_ids = image.findall("VMS/ID")
        writer = stored_vms.get(number_of(vm_ids[0], ".")) if len(vm_ids) == 1 else None
        skip_reason = "" if writer else "a VM writes to it"
    if text_of(datastore, "DS_MAD") == "lvm" and _volume_group(datastore) == _san_volume_group(
        site
    ):
        volumes = parts[VOLUMES]
        path = f"dev/{_volume_group(datastore)}/img-one-{text_of(image, 'ID')}"
        if source:
            volumes.add(path, owner, skip_reason, writer)
        if source and state in _STABLE_IMAGE_STATES:
            volumes.idle_images[path] = image
        if image.find("SNAPSHOTS/SNAPSHOT") is not None:
            volumes.unsaved_notes.append(f"the snapshots of {owner} are not saved")
        return
    part = SAN if _has_san_bridge(site, datastore) else IMAGES
    if text_of(datastore, "DS_MAD") != "fs" or (part == IMAGES and _bridge_hosts(datastore)):
        name = text_of(datastore, "NAME")
        parts[IMAGES].unsaved_notes.append(f"the datastore {name} is not saved: it is elsewhere")
        return
    if source:
        parts[part].add(source, owner, skip_reason, writer)


def _add_vm(parts: dict[str, PartListing], site: Site, datastore: Element, vm: Vm) -> None:
    """Add a stopped or undeployed VM's folder and logical volumes to their backup parts."""
    folder = f"{text_of(datastore, 'BASE_PATH')}/{vm.vm_id}"
    # A VM keeps its driver when that of its datastore changes.
    driver = system_driver(vm) or text_of(datastore, "TM_MAD")
    if driver in SHARED_FS_DRIVERS:
        part = (
            SAN if _has_san_bridge(site, datastore) or _ran_on_san(site, datastore, vm) else IMAGES
        )
        parts[part].add(folder, f"machine {vm.vm_id}", writer=vm)
        return
    # Ceph's and LVM's drivers move the folder to the front-end, too (src/tm_mad/*/mv).
    parts[IMAGES].add(folder, f"machine {vm.vm_id}")
    if (
        driver in LVM_DRIVERS
        and _san_volume_group(site)
        and (driver == "lvm" or _volume_group(datastore) == _san_volume_group(site))
    ):
        _add_volumes(parts[VOLUMES], _san_volume_group(site), vm)
    elif not {driver, text_of(datastore, "TM_MAD")} <= _FILE_DRIVERS:
        parts[IMAGES].unsaved_notes.append(
            f"of the machines in the datastore {text_of(datastore, 'NAME')}, only the folders are"
            " saved: their disks are elsewhere"
        )


def _add_volumes(volumes: PartListing, volume_group: str, vm: Vm) -> None:
    """Add the logical volumes of a VM's disks; note the disks and snapshots left out."""
    for disk in vm.element.findall("TEMPLATE/DISK"):
        disk_id = number_of(disk, "DISK_ID")
        owner = f"disk {disk_id} of machine {vm.vm_id}"
        driver = text_of(disk, "TM_MAD") or system_driver(vm)
        snapshot = vm.element.find(f"SNAPSHOTS[DISK_ID='{disk_id}']/SNAPSHOT")
        if driver in LVM_DRIVERS and snapshot is not None:
            volumes.unsaved_notes.append(f"the snapshots of {owner} are not saved")
        if driver == "lvm":
            # Persistent and read-only disks use their image's own volume
            # (datastore_mad/remotes/lvm.rb).
            if all(text_of(disk, key).lower() != "yes" for key in ("PERSISTENT", "READONLY")):
                volumes.add(f"dev/{volume_group}/vm-one-{vm.vm_id}-{disk_id}", owner, writer=vm)
        elif driver in LVM_DRIVERS:
            volumes.add(f"dev/{volume_group}/lv-one-{vm.vm_id}-{disk_id}", owner, writer=vm)
        elif driver not in _FILE_DRIVERS:
            volumes.unsaved_notes.append(f"{owner} is not saved: it is elsewhere")


def _volume_group(datastore: Element) -> str:
    """Return the name that OpenNebula's LVM drivers give a datastore's volume group."""
    return f"vg-one-{text_of(datastore, 'ID')}"


def _san_volume_group(site: Site) -> str:
    """Return the SAN's volume group, or "" if the site has no SAN with the LVM driver."""
    return site.san.volume_group if site.san and site.san.driver is SanDriver.LVM else ""


def _bridge_hosts(datastore: Element) -> list[str]:
    return text_of(datastore, "TEMPLATE/BRIDGE_LIST").split()


def _has_san_bridge(site: Site, datastore: Element) -> bool:
    """Return whether a datastore lies on a GFS2 mount of one of its bridge hosts."""
    mounts = (mount for bridge in _bridge_hosts(datastore) for mount in gfs2_mounts(site, bridge))
    return any(is_inside(text_of(datastore, "BASE_PATH"), mount) for mount in mounts)


def _ran_on_san(site: Site, datastore: Element, vm: Vm) -> bool:
    """Return whether a VM's folder is on GFS2, which only the SAN members can read.

    This fallback looks at the VM's last host, because earlier b2ct releases set no BRIDGE_LIST on
    the datastore. It does not apply if all control nodes share the datastore.
    """
    placement = placements(site).get(text_of(datastore, "NAME"))
    if placement is None or set(site.with_role(Role.CONTROL)) <= set(placement.sharing):
        return False
    return text_of(vm.last, "HOSTNAME") in placement.on_gfs2
