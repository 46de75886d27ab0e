"""The images of a folder as a marketplace of OpenNebula, whose driver ``one`` reads them.

The driver reads the list at ``ADDRESS/appliance``, and the disk of an image at
``ADDRESS/appliance/ID/download/0``. A static folder cannot have a file and a folder of one name. So
the ID is the path from there to the disk, with a ``#`` at its end: clients do not send the rest.
"""

from __future__ import annotations

import json
from collections.abc import Mapping
from datetime import datetime
from typing import Any, Final

from b2ct.image.store import DISK, Manifest

#: The name of the list, which the driver demands.
LIST: Final = "appliance"
#: The template that OpenNebula makes with an image; users change it as they like.
_TEMPLATE: Final = {
    "CPU": "1",
    "MEMORY": "1024",
    "CPU_MODEL": {"MODEL": "host-passthrough"},
    "GRAPHICS": {"TYPE": "VNC", "LISTEN": "0.0.0.0", "RANDOM_PASSWD": "YES"},  # noqa: S104 - consoles
    "CONTEXT": {"NETWORK": "YES", "SSH_PUBLIC_KEY": "$USER[SSH_PUBLIC_KEY]"},
}


def marketplace(images: Mapping[str, Manifest]) -> bytes | None:
    """Return the list for a folder's images of virtual machines; None if it has none."""
    listed = [
        _appliance(name, manifest)
        for name, manifest in images.items()
        if DISK in manifest.files and not manifest.revoked
    ]
    return json.dumps({"appliances": listed}, indent=1).encode() + b"\n" if listed else None


def _appliance(name: str, manifest: Manifest) -> dict[str, Any]:
    published = datetime.fromisoformat(manifest.published)
    return {
        "_id": {"$oid": f"../{name}.{DISK}#"},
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
