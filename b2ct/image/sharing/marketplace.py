"""Present a folder of images as an OpenNebula marketplace, for its driver ``one``.

The driver reads the list at ``ADDRESS/appliance``, and the disk of an image at
``ADDRESS/appliance/ID/download/0``. A static folder cannot have a file and a folder of one name. So
the ID is the path from there to the disk, with a ``#`` at its end: clients do not send the rest.
"""

from __future__ import annotations

import json
from collections.abc import Mapping
from datetime import datetime
from typing import Any, Final

from b2ct.image.store import DISK_FILE, Manifest

#: The file name that the driver expects for the list of appliances.
INDEX_FILE: Final = "appliance"
#: The VM template that OpenNebula creates with an image; users are free to change it.
_TEMPLATE: Final = {
    "CPU": "1",
    "MEMORY": "1024",
    "CPU_MODEL": {"MODEL": "host-passthrough"},
    "GRAPHICS": {"TYPE": "VNC", "LISTEN": "0.0.0.0", "RANDOM_PASSWD": "YES"},  # noqa: S104 - consoles
    "CONTEXT": {"NETWORK": "YES", "SSH_PUBLIC_KEY": "$USER[SSH_PUBLIC_KEY]"},
}


def marketplace(images: Mapping[str, Manifest]) -> bytes | None:
    """Return the JSON list of a folder's unrevoked VM images; None if there are none."""
    appliances = [
        _appliance_entry(name, manifest)
        for name, manifest in images.items()
        if DISK_FILE in manifest.files and not manifest.revoked
    ]
    return json.dumps({"appliances": appliances}, indent=1).encode() + b"\n" if appliances else None


def _appliance_entry(name: str, manifest: Manifest) -> dict[str, Any]:
    """Return an image's entry in the marketplace's list of appliances.

    OpenNebula downloads from ``appliance/ID/download/0``, which a static folder cannot provide. So
    the ID is the relative path to the disk, and its final ``#`` makes clients drop the rest of the
    URL.
    """
    published = datetime.fromisoformat(manifest.published)
    return {
        "_id": {"$oid": f"../{name}.{DISK_FILE}#"},
        "name": name,
        "publisher": manifest.publisher,
        "version": manifest.date[:10],
        "short_description": f"{name}, published with b2ct",
        "creation_time": int(published.timestamp()),
        "format": "qcow2",
        "os-arch": "x86_64",
        "hypervisor": "KVM",
        "files": [
            {
                "size": manifest.unpacked,
                "md5": manifest.md5,
                "type": "OS",
                "dev_prefix": "vd",
            }
        ],
        "opennebula_template": json.dumps(_TEMPLATE),
    }
