"""A running cloud, as its admin sees it."""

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
from tests.lab.runs import StorageLab, told

#: Emulated on a busy host, everything takes many times as long as on hardware.
PATIENCE_S = 1800
until = partial(runs.until, limit_s=PATIENCE_S, pause_s=3)
_IMAGE_READY = "1"
_IMAGE_ERROR = "5"
_DISKS_ON_SAN = """
if mount=$(findmnt --list --noheadings --types gfs2 --output TARGET); then
    find "$mount" -mindepth 2 -maxdepth 2 -not -name '.*' -not -path '*/.*'
else
    lvs --noheadings --options lv_name
fi
"""


@dataclass(frozen=True)
class Cloud(StorageLab):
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
        return ssl.create_default_context(cadata=self.said(HOSTS[0], "cat /etc/b2ct/tls/ca.pem"))

    def b2ct(self, command: str, *words: str) -> str:
        """Run a command of b2ct that must succeed, and return all that it prints."""
        begun = time.monotonic()
        done = runs.b2ct(*command.split(), str(self.site), *words)
        told(f"{command}: {time.monotonic() - begun:.0f} s\n{done.stdout}{done.stderr}")
        assert done.returncode == 0, f"b2ct {command} has failed"
        return done.stdout + done.stderr

    def backup(self) -> str:
        """Back the site up, the first time into a new repository, and return the report."""
        options = () if (self.folder / "backups").exists() else ("--init",)
        return self.b2ct("backup", *options)

    def front_end(self) -> str:
        """Return the node on which oned runs."""
        controls = self.model.with_role(Role.CONTROL)
        (active,) = (node for node in controls if self.answer(node, "pgrep -x oned"))
        return active

    def cli(self, command: str) -> str:
        """Run a command of OpenNebula as oneadmin."""
        return self.said(self.front_end(), f"runuser -l oneadmin -c {shlex.quote(command)}")

    def call(self, method: str, *arguments: object, user: str = "oneadmin") -> Any:
        with xmlrpc.client.ServerProxy(f"https://{self.address}/RPC2", context=self.tls) as proxy:
            answer = getattr(proxy, f"one.{method}")(f"{user}:{PASSWORDS[user]}", *arguments)
        assert answer[0], answer[1]
        return answer[1]

    def read(self, method: str, *arguments: object) -> Element:
        return ElementTree.fromstring(self.call(method, *arguments))

    def id_of(self, pool: str, name: str, *filters: int) -> int:
        return int(self.read(f"{pool}.info", *filters).findtext(f"*[NAME='{name}']/ID", ""))

    def await_hosts(self) -> None:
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
        image: int = self.call("image.allocate", template, datastore_id)
        self.await_image(image)
        return image

    def await_image(self, image: int) -> None:
        def is_ready() -> bool:
            info = self.read("image.info", image)
            assert info.findtext("STATE") != _IMAGE_ERROR, info.findtext("TEMPLATE/ERROR")
            return info.findtext("STATE") == _IMAGE_READY

        until(f"image {image} is ready", is_ready)

    def delete_image(self, image: int) -> None:
        self.call("image.delete", image)
        pool = partial(self.read, "imagepool.info", -2, -1, -1)
        until(f"image {image} is gone", lambda: pool().find(f"*[ID='{image}']") is None)

    def disks_on_san(self) -> list[str]:
        return sorted(self.said(HOSTS[0], _DISKS_ON_SAN).split())
