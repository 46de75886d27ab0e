"""Sign the disk of a user's appliance, and import it as an image for all users.

Only the disk is imported. `onemarketapp export` would apply the owner's attributes with admin
rights.
"""

from __future__ import annotations

import os
import re
import tempfile
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import IO, Any, Final
from xml.etree.ElementTree import Element

from b2ct.errors import B2ctError
from b2ct.image.desktop.disks import Disk, require_qemu_img
from b2ct.image.desktop.scratch import scratch_files, write_sparse
from b2ct.image.sharing.minisign import public_key
from b2ct.image.sharing.publish import md5_of, publish
from b2ct.image.sharing.qcow2 import prepared_disk
from b2ct.opennebula.desktop.importing import ImportRequest, upload_disk
from b2ct.opennebula.desktop.lookup import find, id_of
from b2ct.opennebula.desktop.transfer import Transfer
from b2ct.opennebula.oned import Oned
from b2ct.shared.node import appliances
from b2ct.shared.node.bans import Bans
from b2ct.shared.node.user_text import number_of, printable, text_of, write_template
from b2ct.shared.node.vms import MINE

#: `b2ct verify` recognises a revoked image by this attribute.
_SHA256_ATTRIBUTE: Final = "B2CT_SHA256"
_MERGE: Final = 1
_MODE_644: Final = (1, 1, 0, 1, 0, 0, 1, 0, 0)


@dataclass(frozen=True)
class Endorsement:
    """A request to sign an appliance with ``key``, publish it in ``folder``, and import it."""

    appliance_id: int
    name: str
    folder: Path
    key: Path
    datastore: str

    def check(self) -> None:
        """Validate the name, the key and qemu-img now, rather than after the download."""
        if not re.fullmatch(r"(?!b2ct-)(?=[a-z].{,59}$)[a-z0-9]+(-[a-z0-9]+)*", self.name):
            raise B2ctError(
                f"{self.name!r} cannot be the name of the image",
                "use up to 60 lowercase letters, digits and -, such as alma-belle; begin with a"
                " letter, and not with b2ct-",
            )
        public_key(self.key)
        require_qemu_img()


@dataclass(frozen=True)
class Endorsed:
    """The result of signing a user's appliance and importing it as an image for all users.

    ``id`` and ``name`` are those of the OpenNebula image. ``published_as`` is its name in the
    site's signed list of images.
    """

    id: int
    name: str
    author: str
    published_as: str
    sha256: str

    def as_json(self) -> dict[str, Any]:
        """Return the result for ``--json``."""
        return asdict(self)

    def as_text(self) -> str:
        """Say under which name the appliance was signed, and which image it became."""
        return (
            f"Signed the appliance of {self.author} as {self.published_as}.\n"
            f"All users can now use image {self.id}, {self.name}.\n"
        )


def endorse(transfer: Transfer, request: Endorsement, site_name: str) -> Endorsed:
    """Sign and publish a user's marketplace appliance, and import its disk for all users.

    A second run skips the steps that are already done.
    """
    oned = transfer.oned
    appliance = _endorsable_appliance(oned, request.appliance_id)
    author = text_of(appliance, "UNAME")
    datastores = oned.info("one.datastorepool.info").findall("DATASTORE[TYPE='0']")
    datastore = find(datastores, request.datastore, "datastore for images")
    with scratch_files() as scratch, tempfile.TemporaryDirectory(prefix="b2ct-") as folder:
        link = Path(folder, f"{request.name}.qcow2")
        original = _download_appliance(transfer, appliance, scratch())
        disk = original.convert(scratch(), link.name, transfer.progress)
        link.symlink_to(f"/proc/self/fd/{disk.file.fileno()}")
        created_at = number_of(appliance, "REGTIME")
        os.utime(link, (created_at, created_at))  # the date is part of the published name
        with prepared_disk(link, transfer.progress) as image:
            sha256 = image.manifest.sha256
            image_id = _existing_image_id(oned, request.name, sha256)
            # the owner may have been banned meanwhile
            _endorsable_appliance(oned, request.appliance_id)
            publisher = f"{printable(author)}, endorsed by {site_name}"
            published_as = publish(
                image, request.folder, request.key, publisher=publisher, progress=transfer.progress
            )
        if image_id is None:
            options = ImportRequest(request.name, files=(), virtio=True)
            image_id = upload_disk(transfer, disk, 1, id_of(datastore), options)
    attributes = write_template({_SHA256_ATTRIBUTE: sha256, appliances.AUTHOR: author})
    oned.call("one.image.update", image_id, attributes, _MERGE)
    oned.call("one.image.rename", image_id, request.name)
    oned.call("one.image.chmod", image_id, *_MODE_644)
    return Endorsed(image_id, request.name, printable(author), published_as, sha256)


def _endorsable_appliance(oned: Oned, appliance_id: int) -> Element:
    """Return the marketplace appliance with this ID, if it may be signed.

    :raises B2ctError: it does not exist, its owner is banned, or it is not a disk in the state
    READY.
    """
    market = appliances.find_market(oned.info)
    if market is None:
        raise B2ctError("the site has no marketplace", "add marketplace to site.yml, and deploy")
    by_id = {id_of(app): app for app in appliances.read_appliances(oned.info, market)}
    appliance = by_id.get(appliance_id)
    if appliance is None:
        raise B2ctError(
            f"the site's marketplace has no appliance {appliance_id}", "see: onemarketapp list"
        )
    if text_of(appliance, "UNAME") in Bans.read(oned.info).names():
        raise B2ctError(f"the owner of appliance {appliance_id} is banned", "see: b2ct user list")
    if text_of(appliance, "STATE") != appliances.READY or not appliances.file_name(appliance):
        raise B2ctError(
            f"appliance {appliance_id} is not a disk in the state READY",
            f"see: onemarketapp show {appliance_id}",
        )
    return appliance


def _download_appliance(transfer: Transfer, appliance: Element, file: IO[bytes]) -> Disk:
    """Download an appliance's disk into ``file``, and verify its MD5 checksum.

    A raw disk is not probed, because its content could imitate the header of another format.
    """
    label = f"appliance {id_of(appliance)}"
    write_sparse(
        file, transfer.read(f"{appliances.FOLDER}/{appliances.file_name(appliance)}", label)
    )
    if md5_of(Path(f"/proc/self/fd/{file.fileno()}")) != text_of(appliance, "MD5"):
        raise B2ctError(f"{label} does not match its checksum", "ask its owner to publish it again")
    if text_of(appliance, "FORMAT") == "raw":
        return Disk(file, "raw", label)
    return Disk.checked(file, label)


def _existing_image_id(oned: Oned, name: str, sha256: str) -> int | None:
    """Return the ID of the image that an earlier run imported, or None.

    :raises B2ctError: an image of this name has another checksum.
    """
    for image in oned.pool("one.imagepool.info", owner=MINE):
        if text_of(image, "NAME") != name:
            continue
        if text_of(image, f"TEMPLATE/{_SHA256_ATTRIBUTE}") != sha256:
            raise B2ctError(f"oneadmin has another image named {name!r}", "choose another --name")
        return id_of(image)
    return None
