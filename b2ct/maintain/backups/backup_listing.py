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
from b2ct.opennebula.vms.state import STORED
from b2ct.shared.node.persistent_disks import has_booted, is_copied
from b2ct.shared.node.storage_drivers import LVM_DRIVERS, SHARED_FS_DRIVERS, system_driver
from b2ct.shared.node.user_text import number_of, printable, text_of
from b2ct.shared.node.vms import ALL, HOLD, PENDING, POWEROFF, SUSPENDED, Vm

#: Image states in which the file is complete and does not change (include/Image.h).
_STABLE_IMAGE_STATES: Final = {"1", "2", "3", "6"}
#: oned gives a persistent image this state if its VM was deleted. Its data are still there.
_ERROR = "5"
_DELETED = "7"
_USED_PERSISTENT = "8"
#: The image type of OpenNebula's own backups, which it marks as persistent.
_BACKUP_TYPE = "6"
#: States in which a VM is on its host, but does not run.
OFF_STATES: Final = (POWEROFF, SUSPENDED)
_IDLE_STATES: Final = (*OFF_STATES, PENDING, HOLD)
#: The short description of a VM lacks the drivers of its disks.
_VM_POOL: Final = "one.vmpool.infoextended"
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
    #: For each path that a VM would write to in place, but that none uses now, its image.
    idle_images: dict[str, Element] = field(default_factory=dict)
    #: A message for each item that has no path in this part, and so is not saved.
    unsaved_notes: list[str] = field(default_factory=list)
    #: For each path of a persistent image that a VM has, that image.
    attached: dict[str, Element] = field(default_factory=dict)
    #: The paths of persistent images, and of stored VMs' copies of them.
    persistent_images: set[str] = field(default_factory=set)
    persistent_copies: set[str] = field(default_factory=set)
    #: A message for each persistent image that has no path in any part. Only ``images`` has these.
    lacking: list[str] = field(default_factory=list)

    def add(self, path: str, owner: str, skip_reason: str = "", writer: Vm | None = None) -> str:
        """Add a path and its owner; return the path without the double slashes that oned writes.

        A ``skip_reason`` marks the path as unreadable for now. ``writer`` is the VM that would
        write to the path if it were resumed.
        """
        path = re.sub("/+", "/", path).strip("/")
        self.owners[path] = owner
        if skip_reason:
            self.unreadable[path] = skip_reason
        if writer:
            self.writers[path] = writer
        return path

    def left_out(self) -> list[str]:
        """Return a message for each item that will not be saved."""
        messages = (
            f"{self.owners[path]} is not saved: {reason}"
            for path, reason in self.unreadable.items()
        )
        return [*messages, *self.lacking, *self.unsaved_notes]


def list_part(running: RunningSite, part: str) -> PartListing:
    """Ask oned for the images and stored VMs that belong to one part of the backup.

    A stored VM is a stopped or undeployed one. ``part`` is ``images`` (files on the front-end),
    ``san`` (files on GFS2) or ``volumes`` (logical volumes).
    """
    parts: dict[str, PartListing] = defaultdict(PartListing)
    unsaved_notes = parts[VOLUMES if part == VOLUMES else IMAGES].unsaved_notes

    def leave_out(_object_id: int, reason: str) -> None:
        """Record why an object of a pool is not saved."""
        unsaved_notes.append(reason)

    with running.oned() as oned:
        # An unreadable image may be persistent.
        images = oned.pool("one.imagepool.info", lambda _, text: parts[IMAGES].lacking.append(text))
        vm_pools = [oned.pool(_VM_POOL, leave_out, state=state) for state in STORED]
        idle_pools = [oned.pool(_VM_POOL, lambda *_: None, state=state) for state in _IDLE_STATES]
        datastores = {
            datastore.findtext("ID"): datastore for datastore in oned.info("one.datastorepool.info")
        }
    stored_vms = {vm.vm_id: vm for pool in vm_pools for vm in map(Vm, pool)}
    idle_vms = {vm.vm_id: vm for pool in idle_pools for vm in map(Vm, pool)}
    omitted = running.site.backup.omit_datastores if running.site.backup else ()
    for image in images:
        datastore = datastores.get(image.findtext("DATASTORE_ID"))
        if datastore is None or image.findtext("STATE") == _DELETED:
            continue
        if text_of(datastore, "NAME") not in omitted:
            writer = _resting_vm(image, stored_vms, idle_vms)
            _add_image(parts, running.site, datastore, image, writer)
    for vm in stored_vms.values():
        datastore = datastores.get(vm.last.findtext("DS_ID"))
        if datastore is None:
            unsaved_notes.append(f"{vm} is not saved: its datastore does not exist")
        else:
            _add_vm(parts, running.site, datastore, vm)
    unsaved_notes[:] = dict.fromkeys(unsaved_notes)
    return parts[part]


def is_still_stored(running: RunningSite, vm: Vm) -> bool:
    """Return whether a VM that was not running has not run since it was listed.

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
    if current is None or text_of(current, "STATE") not in (*_STABLE_IMAGE_STATES, _ERROR):
        return False
    # oned sets MODTIME when a VM releases a persistent image.
    return all(text_of(current, key) == text_of(image, key) for key in ("PERSISTENT", "MODTIME"))


def _resting_vm(image: Element, stored_vms: dict[int, Vm], idle_vms: dict[int, Vm]) -> Vm | None:
    """Return the VM that has a persistent image, unless its data must be read from the VM's host.

    A stored VM's copy of the image is saved with its folder or volumes.
    """
    if text_of(image, "STATE") != _USED_PERSISTENT:
        return None
    vm_id = number_of(image, "VMS/ID")
    vm = idle_vms.get(vm_id)
    if vm is None:
        return stored_vms.get(vm_id)
    disks = vm.element.findall(f"TEMPLATE/DISK[IMAGE_ID='{number_of(image, 'ID')}']")
    return None if has_booted(vm) and any(map(is_copied, disks)) else vm


def _add_image(
    parts: dict[str, PartListing], site: Site, datastore: Element, image: Element, writer: Vm | None
) -> None:
    """Add an image's file or logical volume to its part, or note why it is not saved.

    ``writer`` is the VM that has the image, if that is persistent and can be read where it is.
    Datastores that are neither on the front-end nor on the site's SAN are not saved.
    """
    state = text_of(image, "STATE")
    source = text_of(image, "SOURCE")
    is_persistent = text_of(image, "PERSISTENT") == "1" and text_of(image, "TYPE") != _BACKUP_TYPE
    owner = f"the image {text_of(image, 'ID')}"
    if is_persistent:
        owner += f" ({printable(text_of(image, 'NAME'))})"
    is_idle = state in _STABLE_IMAGE_STATES or (is_persistent and state == _ERROR)
    part = _part_of(site, datastore)
    if not part:
        name = text_of(datastore, "NAME")
        parts[IMAGES].unsaved_notes.append(f"the datastore {name} is not saved: it is elsewhere")
        if is_persistent and source:
            parts[IMAGES].lacking.append(
                f"{owner} is not saved: b2ct cannot read the datastore {name}; back it up in"
                " another way, and add it to backup.omit_datastores"
            )
        return
    if not source:
        return
    listing = parts[part]
    if part == VOLUMES:
        source = f"dev/{_volume_group(datastore)}/img-one-{text_of(image, 'ID')}"
    skip_reason = "" if is_idle or state == _USED_PERSISTENT else "it is not ready"
    path = listing.add(source, owner, skip_reason, writer)
    if is_persistent:
        listing.persistent_images.add(path)
    if state == _USED_PERSISTENT:
        listing.attached[path] = image
    is_shared = is_persistent and text_of(datastore, "TM_MAD") in SHARED_FS_DRIVERS
    if is_idle and (part == VOLUMES or is_shared):
        listing.idle_images[path] = image
    is_flattened = part == VOLUMES or (state == _USED_PERSISTENT and not writer)
    if is_flattened and image.find("SNAPSHOTS/SNAPSHOT") is not None:
        listing.unsaved_notes.append(f"the snapshots of {owner} are not saved")


def _part_of(site: Site, datastore: Element) -> str:
    """Return the part of the backup that has a datastore's images, or "" if none has."""
    driver = text_of(datastore, "DS_MAD")
    if driver == "lvm" and _volume_group(datastore) == _san_volume_group(site):
        return VOLUMES
    if driver != "fs":
        return ""
    if _has_san_bridge(site, datastore):
        return SAN
    return "" if _bridge_hosts(datastore) else IMAGES


def _add_vm(parts: dict[str, PartListing], site: Site, datastore: Element, vm: Vm) -> None:
    """Add a stopped or undeployed VM's folder and logical volumes to their backup parts."""
    folder = f"{text_of(datastore, 'BASE_PATH')}/{vm.vm_id}"
    # A VM keeps its driver when that of its datastore changes.
    driver = system_driver(vm) or text_of(datastore, "TM_MAD")
    copies = list(filter(is_copied, vm.element.findall("TEMPLATE/DISK[SAVE='YES']")))
    volume_copies = [disk for disk in copies if text_of(disk, "TM_MAD") in LVM_DRIVERS]
    if driver in SHARED_FS_DRIVERS:
        part = (
            SAN if _has_san_bridge(site, datastore) or _ran_on_san(site, datastore, vm) else IMAGES
        )
        path = parts[part].add(folder, f"machine {vm.vm_id}", writer=vm)
        if copies:
            parts[part].persistent_copies.add(path)
        return
    # Ceph's and LVM's drivers move the folder to the front-end, too (src/tm_mad/*/mv).
    path = parts[IMAGES].add(folder, f"machine {vm.vm_id}")
    if copies != volume_copies:
        parts[IMAGES].persistent_copies.add(path)
    if (
        driver in LVM_DRIVERS
        and _san_volume_group(site)
        and (driver == "lvm" or _volume_group(datastore) == _san_volume_group(site))
    ):
        _add_volumes(parts[VOLUMES], _san_volume_group(site), vm)
    elif volume_copies:
        parts[IMAGES].lacking.append(
            f"the persistent disks of machine {vm.vm_id} are not saved: they are not on the SAN"
        )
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
            path = volumes.add(f"dev/{volume_group}/lv-one-{vm.vm_id}-{disk_id}", owner, writer=vm)
            if text_of(disk, "SAVE") == "YES":
                volumes.persistent_copies.add(path)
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
