"""A small set of OpenNebula objects for a rOCCI-server user, in a real or a mock oned."""

from __future__ import annotations

import re
import time
import uuid
from pathlib import Path
from typing import Any
from xmlrpc.client import ServerProxy

ROOT = Path(__file__).parents[2]


class OcciCloud:
    """Test objects with unique names, removed at the end, as the oned may be in real use."""

    def __init__(self, endpoint: str, login: str) -> None:
        """Create a cluster with dummy drivers, two users, an image and a shared template.

        Group 1 is OpenNebula's ``users``. The image is created only once oned has monitored the
        datastore's free space. The final chmod lets everybody use the network, image and template.
        """
        self.endpoint = endpoint
        self.login = login
        self._server = ServerProxy(endpoint)
        self._created: list[tuple[str, int]] = []
        self.user = name = f"occi-{uuid.uuid4().hex[:8]}"
        cluster_id = self._allocate("cluster", name)
        self._allocate("host", name, "dummy", "dummy", cluster_id)
        image_ds_template = f'NAME="{name}"\nDS_MAD="dummy"\nTM_MAD="dummy"\nDISK_TYPE=FILE'
        image_datastore_id = self._allocate("datastore", image_ds_template, cluster_id)
        system_ds_template = f'NAME="{name}-system"\nTYPE=SYSTEM_DS\nTM_MAD="dummy"'
        self._allocate("datastore", system_ds_template, cluster_id)
        network_attributes = 'VN_MAD="dummy"\nBRIDGE="br0"\nAR=[TYPE="IP4",IP="10.1.0.10",SIZE="9"]'
        network_id = self._allocate("vn", f'NAME="{name}"\n{network_attributes}', cluster_id)
        self._allocate("user", name, "secret", "", [1])
        self.user_in_two_groups = f"{name}-2"
        self._allocate(
            "user", self.user_in_two_groups, "secret", "", [1, self._allocate("group", name)]
        )
        while not int(
            re.findall("<FREE_MB>(.*?)<", self.call("datastore.info", image_datastore_id))[0]
        ):
            time.sleep(1)
        image_id = self._allocate(
            "image", f'NAME="{name}"\nPATH="/etc/passwd"\nTYPE=OS\nSIZE=100', image_datastore_id
        )
        vm_devices = f"DISK=[IMAGE_ID={image_id}]\nNIC=[NETWORK_ID={network_id}]"
        vm_devices += '\nCONTEXT=[NETWORK="YES", SSH_PUBLIC_KEY="$USER[SSH_PUBLIC_KEY]"]'
        self.template = self._allocate(
            "template", f'NAME="{name}"\nCPU=1\nMEMORY=512\n{vm_devices}'
        )
        self.call("template.chown", self.template, -1, 1)
        for kind, object_id in (
            ("vn", network_id),
            ("image", image_id),
            ("template", self.template),
        ):
            self.call(f"{kind}.chmod", object_id, -1, -1, -1, 1, 0, 0, 1, 0, 0)

    def call(self, method: str, *arguments: Any, login: str | None = None) -> Any:
        """Call an XML-RPC method of oned, assert success and return the result."""
        succeeded, result, *_ = getattr(self._server, f"one.{method}")(
            login or self.login, *arguments
        )
        assert succeeded, f"{method}: {result}"
        return result

    def _allocate(self, kind: str, *arguments: Any) -> int:
        """Create an OpenNebula object, record it for removal, and return its ID."""
        object_id: int = self.call(f"{kind}.allocate", *arguments)
        self._created.append((kind, object_id))
        return object_id

    def remove(self) -> None:
        """Delete all created objects, newest first. Retry, as images are deleted asynchronously."""
        for kind, object_id in reversed(self._created):
            for _ in range(60):
                succeeded, *_ = getattr(self._server, f"one.{kind}.delete")(self.login, object_id)
                if succeeded:
                    break
                time.sleep(1)
            else:
                raise AssertionError(f"{kind} {object_id} cannot be removed")


def documented_request(cloud: OcciCloud) -> str:
    """Return the rOCCI guide's request to create a VM, with this cloud's template ID."""
    page = (ROOT / "docs/core/set-up-rocci.md").read_text()
    request = page.split("```text\n")[1].partition("```")[0]
    return request.replace("Category: 6;", f"Category: {cloud.template};")
