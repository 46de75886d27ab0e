"""An admin's access to a running lab cloud: b2ct, the OpenNebula CLI and the XML-RPC API."""

from __future__ import annotations

import shlex
import ssl
import time
import xmlrpc.client
from dataclasses import dataclass
from functools import cached_property, partial
from pathlib import Path
from typing import Any
from xml.etree import ElementTree
from xml.etree.ElementTree import Element

from b2ct.lab.inventory import INVENTORY_FOLDER
from b2ct.load import read_site
from b2ct.model import Role, Site
from tests.lab import runs
from tests.lab.cloud.nodes import PASSWORDS
from tests.lab.cloud.variants import HOSTS, Variant
from tests.lab.runs import StorageLab, log_progress

#: Under emulation on a busy host, everything takes many times longer than on hardware.
TIMEOUT_S = 1800
until = partial(runs.until, limit_s=TIMEOUT_S, pause_s=3)
_IMAGE_READY = "1"
_IMAGE_ERROR = "5"
_LIST_SAN_DISKS = """
if mount=$(findmnt --list --noheadings --types gfs2 --output TARGET); then
    find "$mount" -mindepth 2 -maxdepth 2 -not -name '.*' -not -path '*/.*'
else
    lvs --noheadings --options lv_name
fi
"""


@dataclass(frozen=True)
class LabCloud(StorageLab):
    """A deployed OpenNebula cloud in the lab."""

    variant: Variant

    @property
    def folder(self) -> Path:
        return self.lab.folder.parent

    @cached_property
    def model(self) -> Site:
        return read_site(self.lab.folder / INVENTORY_FOLDER).site

    @property
    def address(self) -> str:
        """The virtual IP, or the address of the only front-end."""
        return "10.20.0.5" if self.model.ha else "10.20.0.11"

    @cached_property
    def tls(self) -> ssl.SSLContext:
        return ssl.create_default_context(
            cadata=self.output_of(HOSTS[0], "cat /etc/b2ct/tls/ca.pem")
        )

    def b2ct(self, command: str, *arguments: str) -> str:
        """Run a b2ct command, assert that it succeeds, and return its stdout and stderr."""
        started_at = time.monotonic()
        result = runs.b2ct(*command.split(), str(self.site), *arguments)
        log_progress(
            f"{command}: {time.monotonic() - started_at:.0f} s\n{result.stdout}{result.stderr}"
        )
        assert result.returncode == 0, f"b2ct {command} has failed"
        return result.stdout + result.stderr

    def backup(self) -> str:
        """Back up the site, creating the repository on first use, and return the output."""
        options = () if (self.folder / "backups").exists() else ("--init",)
        return self.b2ct("backup", *options)

    def front_end(self) -> str:
        """Return the node on which oned runs."""
        controls = self.model.with_role(Role.CONTROL)
        (active,) = (node for node in controls if self.answer(node, "pgrep -x oned"))
        return active

    def cli(self, command: str) -> str:
        """Run an OpenNebula command as oneadmin on the front-end, and return its output."""
        return self.output_of(self.front_end(), f"runuser -l oneadmin -c {shlex.quote(command)}")

    def call(self, method: str, *arguments: object, user: str = "oneadmin") -> Any:
        """Call an XML-RPC method of oned as a user, assert success and return the result."""
        with xmlrpc.client.ServerProxy(f"https://{self.address}/RPC2", context=self.tls) as proxy:
            response = getattr(proxy, f"one.{method}")(f"{user}:{PASSWORDS[user]}", *arguments)
        assert response[0], response[1]
        return response[1]

    def read(self, method: str, *arguments: object) -> Element:
        """Call an XML-RPC method of oned and parse the XML that it returns."""
        return ElementTree.fromstring(self.call(method, *arguments))

    def id_of(self, pool: str, name: str, *filters: int) -> int:
        """Return the ID of the object with this name in an OpenNebula pool.

        ``filters`` are the arguments of the pool's ``info`` call: ``-2, -1, -1`` means all owners
        and all IDs.
        """
        return int(self.read(f"{pool}.info", *filters).findtext(f"*[NAME='{name}']/ID", ""))

    def await_hosts(self) -> None:
        """Wait until OpenNebula reports every host as MONITORED."""

        def are_monitored() -> bool:
            try:
                states = [host.findtext("STATE") for host in self.read("hostpool.info")]
            except (OSError, xmlrpc.client.ProtocolError):
                return False
            return states == ["2"] * len(HOSTS)

        until("OpenNebula monitors the hosts", are_monitored)

    def create_image(self, name: str, attributes: str, datastore: str = "") -> int:
        """Create a data disk, by default on the SAN, and return its ID."""
        datastore_id = self.id_of("datastorepool", datastore or self.variant.images)
        template = f"NAME={name}-{time.time():.0f}\nTYPE=DATABLOCK\nDEV_PREFIX=vd\n{attributes}"
        image_id: int = self.call("image.allocate", template, datastore_id)
        self.await_image(image_id)
        return image_id

    def await_image(self, image_id: int) -> None:
        """Wait until an image is READY; fail at once if it enters the ERROR state."""

        def is_ready() -> bool:
            info = self.read("image.info", image_id)
            assert info.findtext("STATE") != _IMAGE_ERROR, info.findtext("TEMPLATE/ERROR")
            return info.findtext("STATE") == _IMAGE_READY

        until(f"image {image_id} is ready", is_ready)

    def delete_image(self, image_id: int) -> None:
        """Delete an image, and wait until it has left the image pool."""
        self.call("image.delete", image_id)
        pool = partial(self.read, "imagepool.info", -2, -1, -1)
        until(f"image {image_id} is gone", lambda: pool().find(f"*[ID='{image_id}']") is None)

    def disks_on_san(self) -> list[str]:
        """Return the disks on the SAN: files on GFS2, or else logical volumes."""
        return sorted(self.output_of(HOSTS[0], _LIST_SAN_DISKS).split())
