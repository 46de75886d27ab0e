"""Compare the contents of shared storage with oned's records: disks, images and capacity."""

from __future__ import annotations

import re
import shlex
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import PurePosixPath
from typing import Any, Final
from xml.etree.ElementTree import Element

from b2ct.errors import B2ctError
from b2ct.opennebula.oned import Oned
from b2ct.opennebula.shared_datastores import volume_groups
from b2ct.remote.hosts import RemoteHosts
from b2ct.shared.node.storage_drivers import LVM_DRIVERS, SHARED_FS_DRIVERS
from b2ct.shared.node.user_text import number_of, text_of

#: Both scripts print the size in MiB, then the names of the contents. The drivers create a
#: datastore's folder only on first use. A mount point without its file system is not writable.
_LIST_FOLDER: Final = """cd "$0" || cd "${0%/*}" || exit
test -w . && df -B1M --output=size . | tail -n 1 && { test ! -e "$0" || ls; }"""
_LIST_GROUP: Final = (
    'vgs --noheadings --nosuffix --units m -o vg_size "$0" && lvs --noheadings -o lv_name "$0"'
)
#: How the drivers name the directories and volumes of VMs and images (src/tm_mad,
#: src/datastore_mad).
_VM_ENTRY: Final = re.compile(r"(\d+)|(?:lv|vm)-one-(\d+)-.+")
_IMAGE_VOLUME: Final = re.compile(r"img-one-(\d+)(?:[-_].+)?")
_IMAGE_FILE: Final = re.compile(r"([0-9a-f]{32})(?:\.snap)?")
#: States of an image that must have its file: READY, USED, DISABLED and USED_PERS.
_STATES_WITH_FILE: Final = (1, 2, 3, 8)
#: The relative size difference to accept, because the drivers round differently.
_SIZE_TOLERANCE: Final = 0.01


@dataclass(frozen=True)
class SharedStorage:
    """A datastore's folder or volume group (``location``), and the nodes that should see it."""

    datastore: int
    name: str
    location: str
    nodes: tuple[str, ...]

    @property
    def is_folder(self) -> bool:
        """Whether ``location`` is a folder rather than a volume group."""
        return self.location.startswith("/")


@dataclass(frozen=True)
class StorageContents:
    """The size of a shared storage and the names in it, as seen from one node."""

    node: str
    size_mib: int
    names: frozenset[str]


def shared_storages(datastores: Sequence[Mapping[str, Any]]) -> Iterator[SharedStorage]:
    """Yield the shared folder or volume group of each datastore that has one.

    ``datastores`` is the output of ``DATASTORES_SCRIPT``. Folders that OpenNebula mounts on demand
    are skipped.
    """
    for datastore in datastores:
        datastore_id = int(datastore["id"])
        if datastore["driver"] in LVM_DRIVERS:
            for volume_group, hosts in volume_groups([datastore]).items():
                yield SharedStorage(datastore_id, datastore["name"], volume_group, tuple(hosts))
        elif (
            datastore["driver"] in SHARED_FS_DRIVERS
            and datastore["hosts"]
            and not datastore["on_demand"]
        ):
            # Do not ask the front-end: an image that exists only there is missing for the hosts.
            folder = str(PurePosixPath(datastore["folder"]))
            nodes = tuple(dict.fromkeys([*datastore["bridges"], *datastore["hosts"]]))
            yield SharedStorage(datastore_id, datastore["name"], folder, nodes)


def read_contents(hosts: RemoteHosts, storage: SharedStorage) -> StorageContents:
    """Return the size and contents of a storage, from the first node that can read it."""
    command = shlex.join(["sh", "-c", _LIST_GROUP, storage.location])
    if storage.is_folder:
        argv = ["runuser", "-u", "oneadmin", "--", "sh", "-c", _LIST_FOLDER, storage.location]
        command = shlex.join(argv)
    for node in storage.nodes:
        if node not in hosts.connections:
            continue
        result = hosts.run_each({node: f"{command} 2>/dev/null"})[node]
        if result.code == 0:
            size, *names = result.text.split()
            return StorageContents(node, int(float(size)), frozenset(names))
    raise B2ctError(f"no host of the datastore {storage.name} can read {storage.location}")


def capacity_mismatch(oned: Oned, storage: SharedStorage, contents: StorageContents) -> str:
    """Return a message if oned's size of a datastore differs from the measured size, else ""."""
    reported_mib = number_of(oned.info("one.datastore.info", storage.datastore), "TOTAL_MB")
    if abs(reported_mib - contents.size_mib) <= contents.size_mib * _SIZE_TOLERANCE:
        return ""
    return (
        f"{storage.name}: OpenNebula reports {reported_mib} MiB, and {contents.node} measures"
        f" {contents.size_mib} MiB in {storage.location}"
    )


def find_orphans_and_missing(
    oned: Oned, hosts: RemoteHosts, storage: SharedStorage
) -> tuple[list[str], list[str]]:
    """Compare a storage with oned's records, and return ``(orphan names, missing image IDs)``.

    An orphan is a file or volume named after a VM or image that oned does not have. The storage is
    listed both before and after oned is queried, to ignore what users change meanwhile.
    """
    before = read_contents(hosts, storage)
    unreadable_ids: set[int] = set()
    pool = oned.pool("one.vmpool.info", lambda object_id, _: unreadable_ids.add(object_id))
    vm_ids = {number_of(vm, "ID") for vm in pool}
    pool = oned.pool("one.imagepool.info", lambda object_id, _: unreadable_ids.add(object_id))
    images = [image for image in pool if number_of(image, "DATASTORE_ID") == storage.datastore]
    after = read_contents(hosts, storage)
    orphans = [name for name in before.names & after.names if _is_orphan(name, vm_ids, images)]
    missing_ids = [
        text_of(image, "ID")
        for image in images
        if number_of(image, "STATE") in _STATES_WITH_FILE
        and _source_name(image) not in before.names | after.names
    ]
    # An object that is too large to read may own any of the apparent orphans.
    if unreadable_ids:
        return [], missing_ids
    return sorted(orphans), missing_ids


def _source_name(image: Element) -> str:
    """Return the name of an image's file or volume; empty if it has no ``SOURCE`` yet."""
    return PurePosixPath(text_of(image, "SOURCE")).name


def _is_orphan(name: str, vm_ids: set[int], images: Sequence[Element]) -> bool:
    """Return whether a file or volume is named after a VM or image that oned does not have."""
    if match := _IMAGE_FILE.fullmatch(name):
        # An image that is being imported has no source yet, so it could own any file.
        return {_source_name(image) for image in images}.isdisjoint({match[1], ""})
    if match := _IMAGE_VOLUME.fullmatch(name):
        return match[1] not in (text_of(image, "ID") for image in images)
    if match := _VM_ENTRY.fullmatch(name):
        return int(match[1] or match[2]) not in vm_ids
    return False
