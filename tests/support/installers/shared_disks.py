"""Installers of each family on a server that sees shared disks."""

from __future__ import annotations

import copy

import pytest

from b2ct.model import ReleaseId, Site
from b2ct.render import NoHashes, render_node
from tests.support.doubles.fake_server import SHELLS, script
from tests.support.installers.debian_installer import Installer

EVERY_SHELL = pytest.mark.parametrize("shell", SHELLS)
EL = ReleaseId.ALMALINUX_9
DEBIAN = ReleaseId.DEBIAN_13
EVERY_FAMILY = pytest.mark.parametrize("release", [EL, DEBIAN])
#: Of the example's san.luns.disk1, and more that the tests add.
LUN = "600508b400105e210000900000490000"
SBD = "600508b4000971ca0000f00002a40000"
NAMESPACE = "eui.0025385b21404321"


def site_with(raw, release, disk=None):
    """The example on one release, with a rule that erases anything, and more shared disks."""
    raw = copy.deepcopy(raw)
    raw["install"]["release"] = release.value
    for node in raw["nodes"].values():
        node.pop("release", None)
    raw["san"]["luns"]["disk3"] = {"wwid": NAMESPACE}
    raw["cluster"]["sbd"] = {"disks": {"pills": {"wwid": f"3{SBD}"}}}
    for hardware in raw["hardware"].values():
        hardware["disk"] = {"rule": {"min_size": "400GB"}, "erase": "anything"}
    raw["nodes"]["control1"]["disk"] = disk or raw["hardware"]["control"]["disk"]
    return Site.model_validate(raw)


class Begin:
    """Start what chooses the disk: %pre, or the second act of Debian's script."""

    def __init__(self, machine, raw):
        self.machine = machine
        self.raw = raw

    def __call__(self, release, disk=None, shell="bash"):
        site = site_with(self.raw, release, disk)
        ks = render_node(site, site.resolved["control1"], NoHashes())
        if release is EL:
            self.machine.start(script(ks, "%pre"), shell)
            return
        installer = Installer(self.machine, ks, shell)
        for name in ("bonding/mode", "bonding/miimon", "bonding/slaves", "carrier"):
            self.machine.write(f"sys/class/net/bond0/{name}", "1\n")
        installer.act("early")
        installer.start("disk")

    def chosen(self, release):
        """The disk that the installer is told to take."""
        assert self.machine.finish() == 0, self.machine.log()
        if release is EL:
            return self.machine.written("storage.ks").split()[1].removeprefix("--only-use=")
        given = (self.machine.root / "given").read_text()
        return given.split("partman-auto/disk string /dev/")[1].split()[0]
