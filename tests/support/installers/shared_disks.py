"""Run each family's installer on a server that can see shared disks (SAN LUNs)."""

from __future__ import annotations

import copy

import pytest

from b2ct.load.vault import Secrets
from b2ct.model import ReleaseId, Site
from b2ct.render import render_node
from tests.support.doubles.fake_server import SHELLS, script
from tests.support.installers.debian_installer import FakeDebianInstaller

EVERY_SHELL = pytest.mark.parametrize("shell", SHELLS)
EL = ReleaseId.ALMALINUX_9
DEBIAN = ReleaseId.DEBIAN_13
EVERY_FAMILY = pytest.mark.parametrize("release", [EL, DEBIAN])
#: The WWID of the example's san.luns.disk1, and those of the disks that the tests add.
LUN_WWID = "600508b400105e210000900000490000"
SBD_WWID = "600508b4000971ca0000f00002a40000"
NVME_WWID = "eui.0025385b21404321"


def site_with_shared_disks(site_data, release, disk=None):
    """Return the example site on a release, with more shared disks and ``erase: anything``.

    The added disks are an NVMe LUN and an SBD fencing disk. Every node's disk rule accepts any disk
    of at least 400 GB, so it would also match a shared disk. ``disk`` replaces the rule of
    control1.
    """
    site_data = copy.deepcopy(site_data)
    site_data["install"]["release"] = release.value
    for node in site_data["nodes"].values():
        node.pop("release", None)
    site_data["san"]["luns"]["disk3"] = {"wwid": NVME_WWID}
    site_data["cluster"]["sbd"] = {"disks": {"pills": {"wwid": f"3{SBD_WWID}"}}}
    for hardware in site_data["hardware"].values():
        hardware["disk"] = {"rule": {"min_size": "400GB"}, "erase": "anything"}
    site_data["nodes"]["control1"]["disk"] = disk or site_data["hardware"]["control"]["disk"]
    return Site.model_validate(site_data)


class DiskSelection:
    """Runs the script that selects the disk: %pre on EL, or the ``disk`` step on Debian."""

    def __init__(self, server, site_data):
        self.server = server
        self.site_data = site_data

    def __call__(self, release, disk=None, shell="bash"):
        """Start the disk selection for control1, optionally with another ``disk`` setting."""
        site = site_with_shared_disks(self.site_data, release, disk)
        rendered = render_node(site, site.resolved["control1"], Secrets("site"))
        if release is EL:
            self.server.start(script(rendered, "%pre"), shell)
            return
        installer = FakeDebianInstaller(self.server, rendered, shell)
        for name in ("bonding/mode", "bonding/miimon", "bonding/slaves", "carrier"):
            self.server.write(f"sys/class/net/bond0/{name}", "1\n")
        installer.run_step("early")
        installer.start("disk")

    def chosen_disk(self, release):
        """Wait for the script to succeed, and return the name of the disk that it selected.

        On EL it is read from the generated storage.ks, and on Debian from the debconf answers,
        which the fake installer saves in the file ``given``.
        """
        assert self.server.finish() == 0, self.server.log()
        if release is EL:
            return self.server.written("storage.ks").split()[1].removeprefix("--only-use=")
        selections = (self.server.root / "given").read_text()
        return selections.split("partman-auto/disk string /dev/")[1].split()[0]
