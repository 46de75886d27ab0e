"""Find users' stored images that refer to other files. They predate b2ct's check of imports."""

from __future__ import annotations

import json
import shlex
from collections.abc import Iterable, Mapping
from typing import Final, NamedTuple

from b2ct.opennebula.oned import Oned
from b2ct.remote.hosts import RemoteHosts
from b2ct.shared.node import packing
from b2ct.shared.node.user_text import number_of, text_of

#: ``TYPE`` of an image that becomes a disk: OS, CDROM and DATABLOCK.
_DISK_TYPES: Final = ("0", "1", "2")
_ADMIN_GROUP: Final = 0
_UNREADABLE: Final = "no node can read its file"


class StoredImage(NamedTuple):
    """An image's ID, and the format that oned has recorded for its file."""

    number: int
    format: str


def users_files(oned: Oned) -> dict[str, StoredImage]:
    """Return non-admins' disk images by their paths. A raw image is only its bytes."""
    members = oned.info("one.group.info", _ADMIN_GROUP).findall("USERS/ID")
    admin_ids = {number_of(member, ".") for member in members}
    datastores = oned.info("one.datastorepool.info").findall("DATASTORE[DS_MAD='fs']")
    datastore_ids = {number_of(datastore, "ID") for datastore in datastores}
    images = {}
    for image in oned.pool("one.imagepool.info"):
        source = text_of(image, "SOURCE")
        is_file = bool(source) and number_of(image, "DATASTORE_ID") in datastore_ids
        disk_format = text_of(image, "FORMAT").lower()
        has_header = text_of(image, "TYPE") in _DISK_TYPES and disk_format != "raw"
        if is_file and has_header and number_of(image, "UID") not in admin_ids:
            images[source] = StoredImage(number_of(image, "ID"), disk_format)
    return images


def find_dependent(
    hosts: RemoteHosts, nodes: Iterable[str], images: Mapping[str, StoredImage]
) -> dict[str, list[int]]:
    """Return the IDs of the images that refer to other files, or cannot be read, by the reason.

    Each file is read on the first of the nodes that has it.
    """
    script = packing.script("dependent_images")
    command = shlex.join(["runuser", "-u", "oneadmin", "--", "python3", "-c", script])
    reasons: dict[str, str] = {}
    for node in nodes:
        unread = {source: image.format for source, image in images.items() if source not in reasons}
        if not unread:
            break
        result = hosts.run_each({node: f"cd / && {command}"}, feed=json.dumps(unread))[node]
        if result.code == 0:
            reasons.update(json.loads(result.text))
    dependent: dict[str, list[int]] = {}
    for source, image in images.items():
        if reason := reasons.get(source, _UNREADABLE):
            dependent.setdefault(reason, []).append(image.number)
    return dependent
