"""Finds the changes of a datastore that would strand its VMs or images. oned accepts them."""

from __future__ import annotations

import socket
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any
from xml.etree.ElementTree import Element

from ..node.lists import numbered
from ..node.storage_drivers import (
    IMAGES_AS_FILES,
    LVM_DRIVERS,
    NEED_SHARED_FS_DRIVERS,
    system_driver,
)
from ..node.user_text import number_of, text_of
from ..node.vms import Vm

#: The types of datastores, in the order of oned's numbers.
DATASTORE_TYPES = ("image", "system", "file", "backup")
#: The attributes that say where the data is, each with the drivers' default if there is one.
LOCATION_DEFAULTS = {
    "POOL_NAME": "one",
    "NFS_AUTO_ENABLE": "NO",
    "NFS_AUTO_HOST": "",
    "NFS_AUTO_PATH": "",
    "ISCSI_HOST": "",
    "GLUSTER_VOLUME": "",
    "RSYNC_HOST": "",
    "RESTIC_BACKEND": "SFTP",
    "RESTIC_SFTP_SERVER": "",
    "RESTIC_S3_BUCKET": "",
    "RESTIC_S3_ENDPOINT": "",
}
#: Once there are images, oned refuses any change of this key, even from unset to NO. Each VM disk
#: has its own copy of the value.
_THIN_KEY = "LVM_THIN_ENABLE"
_BLOCK_DISK_TYPE = 2
_SERVER_KEYS = ("NFS_AUTO_HOST", "ISCSI_HOST", "RSYNC_HOST", "RESTIC_SFTP_SERVER")
_CASE_INSENSITIVE_KEYS = ("TYPE", "NFS_AUTO_ENABLE", "RESTIC_BACKEND")


@dataclass(frozen=True)
class BreakingChange:
    """A change of one attribute, and the IDs of the VMs and images that need the old value."""

    key: str
    old: str
    new: str
    vms: tuple[int, ...]
    images: tuple[int, ...]

    def __str__(self) -> str:
        return f"changing {self.key} from {self.old} to {self.new} would strand {self.users}"

    @property
    def users(self) -> str:
        """The VMs and images that need the old value, such as ``VM 3 and image 0``."""
        kinds = (("VM", self.vms), ("image", self.images))
        return " and ".join(numbered(noun, ids) for noun, ids in kinds if ids)

    @property
    def procedure(self) -> str:
        """Advice on what the admin can do instead."""
        return (
            f"keep {self.old}, and add another datastore"
            " (see docs/reference/storage-guard.md, Change a datastore that is in use)"
        )


def type_of(datastore: Element) -> str:
    """Return a datastore's type as its template names it, such as ``IMAGE_DS``."""
    return f"{DATASTORE_TYPES[number_of(datastore, 'TYPE', 0)].upper()}_DS"


def has_disk_from(vm: Vm, datastore: Element) -> bool:
    """Return whether a VM has a disk from a datastore."""
    return (
        vm.element.find(f"TEMPLATE/DISK[DATASTORE_ID='{number_of(datastore, 'ID')}']") is not None
    )


def guarded_changes(datastore: Element, requested: Mapping[str, Any]) -> dict[str, tuple[str, str]]:
    """Return {key: (old, new)} for each changed attribute that stored data can depend on.

    Setting an attribute that had no value does not count, nor does another name for the same
    server.

    :param datastore: the datastore's XML from oned, with its whole template.

    :param requested: its new attributes, including ``TYPE``, ``DS_MAD`` and ``TM_MAD`` if they are
    to be set. Callers omit a driver whose option ``update_tm_mad`` is not ``always``, and the
    ``BRIDGE_LIST`` that follows from a SAN (option ``only_registered_bridges``).
    """
    current = {"TYPE": type_of(datastore)}
    current.update({key: text_of(datastore, key) for key in ("DS_MAD", "TM_MAD")})
    for key, default in LOCATION_DEFAULTS.items():
        current[key] = text_of(datastore, f"TEMPLATE/{key}") or default
    current[_THIN_KEY] = datastore.findtext(f"TEMPLATE/{_THIN_KEY}", "none")
    changes = {}
    for key, value in current.items():
        old = _as_stored(key, value)
        new = _as_stored(key, requested.get(key, value))
        if old in (new, "", "-"):
            continue
        is_same_server = key in _SERVER_KEYS and _resolve_addresses(old) & _resolve_addresses(new)
        if not is_same_server:
            changes[key] = (old, new)
    return {**changes, **_bridge_list_change(datastore, requested)}


def _bridge_list_change(
    datastore: Element, requested: Mapping[str, Any]
) -> dict[str, tuple[str, str]]:
    """Return the change of ``BRIDGE_LIST``, if it would move where images are kept.

    The ``fs`` driver keeps images on the hosts of ``BRIDGE_LIST``, or else on the front-end. So the
    list must not become empty or stop being empty. It may gain a host only on a shared file system.
    """
    if text_of(datastore, "DS_MAD") != "fs" or "BRIDGE_LIST" not in requested:
        return {}
    old = text_of(datastore, "TEMPLATE/BRIDGE_LIST").split()
    new = str(requested["BRIDGE_LIST"]).split()
    has_same_files = text_of(datastore, "TM_MAD") in NEED_SHARED_FS_DRIVERS or set(new) <= set(old)
    if bool(old) == bool(new) and has_same_files:
        return {}
    return {"BRIDGE_LIST": (" ".join(old) or "none", " ".join(new) or "none")}


def _resolve_addresses(server: str) -> set[str]:
    try:
        return {str(address[0]) for *_, address in socket.getaddrinfo(server, None)}
    except (OSError, UnicodeError):
        return set()


def _as_stored(key: str, value: object) -> str:
    """Return an attribute's value as oned stores it, so that values can be compared."""
    if isinstance(value, bool):
        return "YES" if value else "NO"
    text = str(value).strip()
    return text.upper() if key in _CASE_INSENSITIVE_KEYS else text


def can_use_images(driver: str, datastore: Element) -> bool:
    """Return whether another transfer driver can use the images of a datastore."""
    current_driver = text_of(datastore, "TM_MAD")
    if current_driver not in IMAGES_AS_FILES or driver not in IMAGES_AS_FILES:
        return False
    if (current_driver in LVM_DRIVERS) == (driver in LVM_DRIVERS):
        return True
    # Each image has a copy of the disk type, which oned does not change with the driver.
    return (number_of(datastore, "DISK_TYPE") == _BLOCK_DISK_TYPE) == (driver in LVM_DRIVERS)


def breaking_changes(
    datastore: Element, requested: Mapping[str, Any], vms: Sequence[Vm]
) -> list[BreakingChange]:
    """Return the :func:`guarded_changes` that would cut off VMs or images from their data.

    :param vms: all VMs that are not terminated; oned's short descriptions are enough.
    """
    datastore_id = number_of(datastore, "ID")
    stored_images = sorted(int(image.text or 0) for image in datastore.findall("IMAGES/ID"))
    hosted_vms = [vm for vm in vms if number_of(vm.last, "DS_ID") == datastore_id]
    vms_with_disks = [vm for vm in vms if has_disk_from(vm, datastore)]
    refused = []
    for key, (old, new) in guarded_changes(datastore, requested).items():
        stranded = [] if key == _THIN_KEY else hosted_vms + vms_with_disks
        images = stored_images
        if key == "TM_MAD":
            # Each VM records its drivers. Changing back to the driver that a VM runs with is a
            # repair.
            stranded = [vm for vm in hosted_vms if system_driver(vm) != new]
            stranded += [vm for vm in vms_with_disks if system_driver(vm) in (old, "")]
            if can_use_images(new, datastore):
                images = []
        if stranded or images:
            vm_ids = sorted({vm.vm_id for vm in stranded})
            refused.append(BreakingChange(key, old, new, tuple(vm_ids), tuple(images)))
    return refused
