"""Find images by checksum, each with the VMs that run from it.

Arguments: those of ``OnedSession``, then SHA256 checksums.
"""

import json
from typing import Any
from xml.etree.ElementTree import Element

from ..oned_session import OnedSession
from ..ownership import Ownership
from ..user_text import text_of


def _describe(image: Element, ownership: Ownership) -> "dict[str, Any]":
    """Return an image's entry for the report.

    ``ours`` is whether the image belongs to the site. The caller fills in the list of its VMs.
    """
    return {
        "name": image.findtext("NAME"),
        "sha256": image.findtext("TEMPLATE/B2CT_SHA256"),
        "id": image.findtext("ID"),
        "machines": [],
        "owner": image.findtext("UNAME"),
        "ours": ownership.find("image", [image], text_of(image, "NAME")) is not None,
    }


def main() -> None:
    """Print the images with the checksums in the arguments, each with the VMs that use it.

    The output is a JSON pair: those images, and a message for each object that was too large to
    read.
    """
    session = OnedSession()
    ownership = session.ownership()
    images = {}
    for image in session.pool("one.imagepool.info"):
        if image.findtext("TEMPLATE/B2CT_SHA256") in session.arguments:
            images[image.findtext("ID")] = _describe(image, ownership)
    vms = session.pool("one.vmpool.infoextended") if images else ()
    for vm in vms:
        image_ids = {disk.findtext("IMAGE_ID") for disk in vm.findall("TEMPLATE/DISK")}
        for image_id in image_ids.intersection(images):
            images[image_id]["machines"].append(vm.findtext("ID"))
    print(json.dumps([list(images.values()), session.left_out]))
