"""Finds the changes of a datastore that would strand its VMs or images. oned accepts them."""

from __future__ import annotations

import socket
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any
from xml.etree.ElementTree import Element

from ansible_collections.b2ct.cloud.plugins.module_utils.node.lists import numbered
from ansible_collections.b2ct.cloud.plugins.module_utils.node.storage_drivers import (
    IMAGES_AS_FILES,
    LVM,
    NEED_SHARED_FOLDER,
    system_driver,
)
from ansible_collections.b2ct.cloud.plugins.module_utils.node.user_text import number_of, text_of
from ansible_collections.b2ct.cloud.plugins.module_utils.node.vms import Vm

#: The types of datastores, in the order of oned's numbers.
TYPES = ("image", "system", "file", "backup")
#: The attributes that say where the data is, each with the drivers' default if there is one.
LOCATIONS = {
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
#: With images, oned refuses any other text for it, even NO for none. Each VM disk has a copy.
_THIN = "LVM_THIN_ENABLE"
_BLOCK = 2
_SERVERS = ("NFS_AUTO_HOST", "ISCSI_HOST", "RSYNC_HOST", "RESTIC_SFTP_SERVER")
_ANY_CASE = ("TYPE", "NFS_AUTO_ENABLE", "RESTIC_BACKEND")


@dataclass(frozen=True)
class Stranding:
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
        """What needs the old value, such as ``VM 3 and image 0``."""
        kinds = (("VM", self.vms), ("image", self.images))
        return " and ".join(numbered(noun, numbers) for noun, numbers in kinds if numbers)

    @property
    def procedure(self) -> str:
        """What the admin can do instead."""
        return (
            f"keep {self.old}, and add another datastore"
            " (see docs/reference/storage-guard.md, Change a datastore that is in use)"
        )


def type_of(store: Element) -> str:
    """Return a datastore's type as its template names it, such as ``IMAGE_DS``."""
    return f"{TYPES[number_of(store, 'TYPE', 0)].upper()}_DS"


def has_disk_from(vm: Vm, store: Element) -> bool:
    """Return whether a VM has a disk from a datastore."""
    return vm.element.find(f"TEMPLATE/DISK[DATASTORE_ID='{number_of(store, 'ID')}']") is not None


def guarded_changes(store: Element, requested: Mapping[str, Any]) -> dict[str, tuple[str, str]]:
    """Return the old and new value of each changed attribute that data can depend on.

    :param store: the datastore as oned describes it, with its whole template.
    :param requested: its new attributes, including ``TYPE``, ``DS_MAD`` and ``TM_MAD`` if they are
        to be set. A driver with ``update_tm_mad`` other than ``always`` does not belong here,
        nor does the ``BRIDGE_LIST`` that follows from a SAN (``only_registered_bridges``).
    """
    present = {"TYPE": type_of(store)}
    present.update({key: text_of(store, key) for key in ("DS_MAD", "TM_MAD")})
    for key, default in LOCATIONS.items():
        present[key] = text_of(store, f"TEMPLATE/{key}") or default
    present[_THIN] = store.findtext(f"TEMPLATE/{_THIN}", "none")
    changes = {}
    for key, value in present.items():
        old = _as_stored(key, value)
        new = _as_stored(key, requested.get(key, value))
        if old in (new, "", "-"):
            continue
        is_same_server = key in _SERVERS and _addresses(old) & _addresses(new)
        if not is_same_server:
            changes[key] = (old, new)
    return {**changes, **_moved_bridges(store, requested)}


def _moved_bridges(store: Element, requested: Mapping[str, Any]) -> dict[str, tuple[str, str]]:
    """The driver fs keeps images on the hosts of BRIDGE_LIST, or else on the front-end."""
    if text_of(store, "DS_MAD") != "fs" or "BRIDGE_LIST" not in requested:
        return {}
    old = text_of(store, "TEMPLATE/BRIDGE_LIST").split()
    new = str(requested["BRIDGE_LIST"]).split()
    has_same_files = text_of(store, "TM_MAD") in NEED_SHARED_FOLDER or set(new) <= set(old)
    if bool(old) == bool(new) and has_same_files:
        return {}
    return {"BRIDGE_LIST": (" ".join(old) or "none", " ".join(new) or "none")}


def _addresses(server: str) -> set[str]:
    try:
        return {str(address[0]) for *_, address in socket.getaddrinfo(server, None)}
    except (OSError, UnicodeError):
        return set()


def _as_stored(key: str, value: object) -> str:
    if isinstance(value, bool):
        return "YES" if value else "NO"
    text = str(value).strip()
    return text.upper() if key in _ANY_CASE else text


def can_use_images(driver: str, store: Element) -> bool:
    """Return whether another transfer driver can use the images of a datastore."""
    present = text_of(store, "TM_MAD")
    if present not in IMAGES_AS_FILES or driver not in IMAGES_AS_FILES:
        return False
    if (present in LVM) == (driver in LVM):
        return True
    # Each image has a copy of the disk type, which oned does not change with the driver.
    return (number_of(store, "DISK_TYPE") == _BLOCK) == (driver in LVM)


def strandings(store: Element, requested: Mapping[str, Any], vms: Sequence[Vm]) -> list[Stranding]:
    """Return those of the :func:`guarded_changes` that must be refused.

    :param vms: all VMs that are not terminated; oned's short descriptions are enough.
    """
    number = number_of(store, "ID")
    stored_images = sorted(int(image.text or 0) for image in store.findall("IMAGES/ID"))
    residents = [vm for vm in vms if number_of(vm.last, "DS_ID") == number]
    with_disks = [vm for vm in vms if has_disk_from(vm, store)]
    refused = []
    for key, (old, new) in guarded_changes(store, requested).items():
        stranded = [] if key == _THIN else residents + with_disks
        images = stored_images
        if key == "TM_MAD":
            # Each VM records its drivers. A change to the one that it runs with is a repair.
            stranded = [vm for vm in residents if system_driver(vm) != new]
            stranded += [vm for vm in with_disks if system_driver(vm) in (old, "")]
            if can_use_images(new, store):
                images = []
        if stranded or images:
            numbers = sorted({vm.vm_id for vm in stranded})
            refused.append(Stranding(key, old, new, tuple(numbers), tuple(images)))
    return refused
