"""Disks that other machines use: no rule finds them, nobody installs on them by default."""

from __future__ import annotations

import pytest

from b2ct.model import RELEASES
from b2ct.render import NoHashes, render_site
from tests.support.doubles.fake_server import script
from tests.support.installers.debian_installer import Installer
from tests.support.installers.dialog import EVERY_SHELL_WAITING, Talk, brisk
from tests.support.installers.known_servers import control1, stopped
from tests.support.installers.shared_disks import (
    DEBIAN,
    EL,
    EVERY_FAMILY,
    EVERY_SHELL,
    LUN,
    NAMESPACE,
    SBD,
    Begin,
    site_with,
)

pytestmark = pytest.mark.slow

ARRAY = "pci0/host2/port-2:0/end_device-2:0/target2:0:0/2:0:0:0"
EXPANDER = "pci0/host3/port-3:0/expander-3:0/port-3:0:1/end_device-3:0:1/target3:0:1/3:0:1:0"


@pytest.fixture
def begin(machine, raw):
    return Begin(machine, raw)


@pytest.fixture
def console(machine):
    control1(machine)
    machine.cmdline("console=ttyS0,115200n8")
    return machine.console("ttyS0")


def shared_disks(machine):
    """Every kind of disk that is not this machine's own; the reason why, by name."""
    add = machine.disk
    add("sda", 900, bus=f"{ARRAY}a", attributes={"device/wwid": f"naa.{LUN}"})
    add("sdb", 900, bus=f"{ARRAY}b")
    number = (machine.root / "sys/block/sdb/dev").read_text().strip()
    machine.write(f"run/udev/data/b{number}", f"E:ID_SERIAL=3{SBD}\n")
    add("sdc", 900, bus=EXPANDER)
    add("sdd", 900, bus="pci0/host7/rport-7:0-1/target7:0:1")
    add("sde", 900, bus="platform/host5/session1/target5:0:0/5:0:0:0")
    for name in ("sdf", "sdg"):
        add(name, 900, bus=f"{ARRAY}{name}", attributes={"device/wwid": "naa.5000c500a1b2c3d4"})
    add("sdh", 900, bus=f"{ARRAY}h", attributes={"device/dh_state": "alua"})
    for number, transport in enumerate(("tcp", "rdma", "fc")):
        name = f"nvme{number}n1"
        add(name, 900, bus=f"virtual/nvme{number}", attributes={"device/transport": transport})
    # With the kernel's own multipath the disk belongs to a subsystem with controllers.
    add("nvme3n1", 900, bus="virtual/nvme-subsys3", attributes={"device/nvme3/transport": "tcp"})
    two = {f"device/nvme{number}/transport": "pcie" for number in (4, 5)}
    add("nvme4n1", 900, bus="virtual/nvme-subsys4", attributes=two)
    add("nvme6n1", 900, bus="pci0/nvme6", attributes={"wwid": NAMESPACE})
    only = "only if by_id or serial names it: it is seen"
    return {
        "sda": "never: other servers use it, site.yml lists it in san.luns.disk1",
        "sdb": "never: other servers use it, site.yml lists it in cluster.sbd.disks.pills",
        "sdc": f"{only} over a SAS expander",
        "sdd": f"{only} over Fibre Channel",
        "sde": f"{only} over iSCSI",
        "sdf": f"{only} on several paths, sdf sdg",
        "sdh": "only if by_id or serial names it: it belongs to a storage array",
        "nvme0n1": f"{only} over NVMe-oF (tcp)",
        "nvme1n1": f"{only} over NVMe-oF (rdma)",
        "nvme2n1": f"{only} over NVMe-oF (fc)",
        "nvme3n1": f"{only} over NVMe-oF (tcp)",
        "nvme4n1": f"{only} on several paths",
        "nvme6n1": "never: other servers use it, site.yml lists it in san.luns.disk3",
    }


@EVERY_FAMILY
@EVERY_SHELL
def test_the_internal_disk_is_dead(machine, console, begin, release, shell):
    """A rule and ``erase: anything`` are no reason to take what others use."""
    reasons = shared_disks(machine)
    begin(release, shell=shell)
    stopped(
        machine, console, "The install disk of control1 was not found: type any, at least 372.5 GiB"
    )
    listed = {
        name.strip(): said
        for name, _, said in (
            line.partition(":") for line in machine.log().splitlines() if " - " in line
        )
    }
    for name, reason in reasons.items():
        assert listed[name].endswith(f" - {reason}"), name
    assert not (machine.root / "given").exists()


@EVERY_FAMILY
@EVERY_SHELL
def test_the_internal_disk_is_found_beside_them(machine, console, begin, release, shell):
    shared_disks(machine)
    # A disk with two ports reports a subsystem too, even if one port is connected.
    bus = "virtual/nvme-subsys8"
    one = {"device/nvme8/transport": "pcie", "wwid": "eui.1"}
    machine.disk("nvme8n1", 894, bus=bus, attributes=one)
    begin(release, shell=shell)
    assert begin.chosen(release) == "nvme8n1"


@EVERY_FAMILY
@pytest.mark.parametrize("selector", [{"by_id": "wwn-0x5000c500a1b2c3d4"}, {"serial": "Z1"}])
def test_site_yml_names_a_disk_behind_an_expander(machine, console, begin, release, selector):
    machine.disk("sda", 900, bus=EXPANDER, serial="Z1", by_id="wwn-0x5000c500a1b2c3d4")
    begin(release, {**selector, "erase": "anything"})
    assert begin.chosen(release) == "sda"


@EVERY_FAMILY
def test_a_place_is_not_that_very_disk(machine, console, begin, release):
    machine.disk("sda", 900, bus=EXPANDER, serial="Z1", by_path="pci-0000:03:00.0-sas-phy0-lun-0")
    begin(release, {"by_path": "pci-0000:03:00.0-sas-phy0-lun-0", "erase": "anything"})
    stopped(machine, console, "is sda: it is seen over a SAS expander.", "serial Z1",
            "name exactly this disk in", "with by_id or serial")  # fmt: skip


@EVERY_FAMILY
def test_a_lun_of_the_site_is_refused_whatever_names_it(machine, console, begin, release):
    lun = {"device/wwid": f"naa.{LUN}"}
    machine.disk("sda", 900, serial="Z1", bus=ARRAY, attributes=lun)
    begin(release, {"serial": "Z1", "erase": "anything"})
    stopped(machine, console, "is sda: other servers use it, site.yml lists it in san.luns.disk1.")


class TestUnknownMachine:
    """The key for the whole site is in a machine that the site file does not know."""

    @pytest.fixture
    def talk(self, machine):
        machine.nic("eno1", "52:54:00:aa:bb:cc")
        machine.key()
        machine.cmdline("console=ttyS0,115200n8")
        machine.program("arping", "exit 0")
        return Talk(machine.console("ttyS0"))

    def site(self, raw, release):
        return render_site(site_with(raw, release), RELEASES[release], NoHashes())

    @EVERY_SHELL_WAITING
    def test_nobody_answers(self, machine, talk, raw, shell):
        machine.disk("sda", 900, bus=EXPANDER)
        machine.start(brisk(self.site(raw, EL)), shell)
        talk.hears("1) sda: ", "[OTHER SERVERS MAY USE IT: it is seen over a SAS expander]",
                   "Number [none]: ",
                   "removable or may be used by other servers, and nobody chose one.",
                   "Press Enter to leave the installer.")  # fmt: skip
        talk.console.send("\n")
        assert machine.finish() == 1
        assert not (machine.root / "tmp/b2ct/storage.ks").exists()

    def test_nobody_may_be_asked(self, machine, talk, raw):
        raw["install"]["ask"] = ["role"]
        machine.disk("sda", 900, bus=EXPANDER)
        machine.start(brisk(self.site(raw, EL)))
        talk.hears("by other servers, and install.ask does not allow asking which one to use.")

    def test_nobody_answers_debian(self, machine, talk, raw):
        ks = self.site(raw, DEBIAN)
        installer = Installer(machine, ks, "dash")
        assert "ASK_TIMEOUT=120" in installer.script
        installer.script = installer.script.replace("ASK_TIMEOUT=120", "ASK_TIMEOUT=1")
        installer.act("early")
        machine.disk("sda", 900, bus=EXPANDER)
        installer.start("disk")
        talk.hears("may be used by other servers", "Press Enter to leave the installer.")
        talk.console.send("\n")
        assert machine.finish() == 1
        assert installer.given() is None

    def test_only_what_is_its_own_is_suggested(self, machine, talk, raw):
        machine.disk("sda", 900, bus=EXPANDER)
        machine.disk("sdb", 900, model="OWN")
        machine.start(brisk(self.site(raw, EL)))
        talk.hears("on disk sdb, which is blank:")
        assert machine.finish() == 0, machine.log()
        assert machine.written("storage.ks").startswith("ignoredisk --only-use=sdb\n")

    def test_a_person_may_choose_by_a_full_yes(self, machine, talk, raw):
        raw["install"]["ask"] = ["disk"]
        machine.disk("sda", 900, bus=EXPANDER)
        machine.start(script(self.site(raw, EL), "%pre"))
        for answer in ("", "yes"):
            talk.disk("1")
            talk.hears("on disk sda, which is blank:", "OTHER SERVERS MAY USE IT: it is seen")
            talk("anything else to begin again: ", answer)
        assert machine.finish() == 0, machine.log()

    def test_a_lun_of_the_site_is_not_offered(self, machine, talk, raw):
        machine.disk("sda", 900, bus=ARRAY, attributes={"device/wwid": f"naa.{LUN}"})
        machine.start(brisk(self.site(raw, EL)))
        talk.hears("No disk of this server is suitable;", "site.yml lists it in")
