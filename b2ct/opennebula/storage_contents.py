"""Compare what is on shared storage with what oned believes: disks, images and capacity."""

from __future__ import annotations

import re
import shlex
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import PurePosixPath
from typing import Any, Final
from xml.etree.ElementTree import Element

from b2ct.errors import B2ctError
from b2ct.node.storage_drivers import LVM, SHARED_FOLDER
from b2ct.node.user_text import number_of, text_of
from b2ct.opennebula.oned import Oned
from b2ct.opennebula.shared_datastores import volume_groups
from b2ct.remote.hosts import RemoteHosts

#: Each prints the size in MiB, and then the names of the contents. The drivers create a datastore's
#: folder when they first need it, and a mount point without its file system is not writable.
_LIST_FOLDER: Final = """cd "$0" || cd "${0%/*}" || exit
test -w . && df -B1M --output=size . | tail -n 1 && { test ! -e "$0" || ls; }"""
_LIST_GROUP: Final = (
    'vgs --noheadings --nosuffix --units m -o vg_size "$0" && lvs --noheadings -o lv_name "$0"'
)
#: The drivers' names for what belongs to a VM or an image (src/tm_mad, src/datastore_mad).
_OF_VM: Final = re.compile(r"(\d+)|(?:lv|vm)-one-(\d+)-.+")
_OF_IMAGE: Final = re.compile(r"img-one-(\d+)(?:[-_].+)?")
_IMAGE_FILE: Final = re.compile(r"([0-9a-f]{32})(?:\.snap)?")
#: States of an image that must have its file: READY, USED, DISABLED and USED_PERS.
_STORED: Final = (1, 2, 3, 8)
#: The drivers round differently.
_TOLERANCE: Final = 0.01


@dataclass(frozen=True)
class Storage:
    """A datastore's folder or volume group, and the nodes that should see it."""

    datastore: int
    name: str
    place: str
    nodes: tuple[str, ...]

    @property
    def is_folder(self) -> bool:
        """Whether ``place`` is a folder, and not a volume group."""
        return self.place.startswith("/")


@dataclass(frozen=True)
class Contents:
    """What a node sees of a storage."""

    node: str
    size_mib: int
    names: frozenset[str]


def storages(datastores: Sequence[Mapping[str, Any]]) -> Iterator[Storage]:
    """Yield the shared storage of the datastores that ``DATASTORES`` prints."""
    for store in datastores:
        number = int(store["id"])
        if store["driver"] in LVM:
            for group, hosts in volume_groups([store]).items():
                yield Storage(number, store["name"], group, tuple(hosts))
        elif store["driver"] in SHARED_FOLDER and store["hosts"] and not store["on_demand"]:
            # Images that are only on the front-end are missing for the hosts.
            folder = str(PurePosixPath(store["folder"]))
            nodes = tuple(dict.fromkeys([*store["bridges"], *store["hosts"]]))
            yield Storage(number, store["name"], folder, nodes)


def read(hosts: RemoteHosts, storage: Storage) -> Contents:
    """Return what the first node that has a storage sees of it."""
    command = shlex.join(["sh", "-c", _LIST_GROUP, storage.place])
    if storage.is_folder:
        words = ["runuser", "-u", "oneadmin", "--", "sh", "-c", _LIST_FOLDER, storage.place]
        command = shlex.join(words)
    for node in storage.nodes:
        if node not in hosts.connections:
            continue
        answer = hosts.run_each({node: f"{command} 2>/dev/null"})[node]
        if answer.code == 0:
            size, *names = answer.text.split()
            return Contents(node, int(float(size)), frozenset(names))
    raise B2ctError(f"no host of the datastore {storage.name} can read {storage.place}")


def wrong_capacity(oned: Oned, storage: Storage, contents: Contents) -> str:
    """Return how oned's capacity of a datastore differs from that of its storage, if it does."""
    reported = number_of(oned.info("one.datastore.info", storage.datastore), "TOTAL_MB")
    if abs(reported - contents.size_mib) <= contents.size_mib * _TOLERANCE:
        return ""
    return (
        f"{storage.name}: OpenNebula reports {reported} MiB, and {contents.node} measures"
        f" {contents.size_mib} MiB in {storage.place}"
    )


def compare(oned: Oned, hosts: RemoteHosts, storage: Storage) -> tuple[list[str], list[str]]:
    """Return the orphans on a storage, and the IDs of the images that it lacks.

    The storage is read before and after oned, so that what users change meanwhile does not count.
    """
    before = read(hosts, storage)
    unreadable: set[int] = set()
    pool = oned.pool("one.vmpool.info", lambda number, _: unreadable.add(number))
    vms = {number_of(vm, "ID") for vm in pool}
    pool = oned.pool("one.imagepool.info", lambda number, _: unreadable.add(number))
    images = [image for image in pool if number_of(image, "DATASTORE_ID") == storage.datastore]
    after = read(hosts, storage)
    orphans = [name for name in before.names & after.names if _is_orphan(name, vms, images)]
    missing = [
        text_of(image, "ID")
        for image in images
        if number_of(image, "STATE") in _STORED and _file(image) not in before.names | after.names
    ]
    # An object that is too large to read may own any of them.
    if unreadable:
        return [], missing
    return sorted(orphans), missing


def _file(image: Element) -> str:
    return PurePosixPath(text_of(image, "SOURCE")).name


def _is_orphan(name: str, vms: set[int], images: Sequence[Element]) -> bool:
    if found := _IMAGE_FILE.fullmatch(name):
        # An image that is being imported has no source yet.
        return {_file(image) for image in images}.isdisjoint({found[1], ""})
    if found := _OF_IMAGE.fullmatch(name):
        return found[1] not in (text_of(image, "ID") for image in images)
    if found := _OF_VM.fullmatch(name):
        return int(found[1] or found[2]) not in vms
    return False
