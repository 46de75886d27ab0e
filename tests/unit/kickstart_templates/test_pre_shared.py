"""Disks that other machines use: no rule finds them, nobody installs on them by default."""

from __future__ import annotations

import pytest

from b2ct.model import RELEASES
from b2ct.render import NoHashes, render_site
from tests.support.doubles.fake_server import script
from tests.support.installers.debian_installer import FakeDebianInstaller
from tests.support.installers.dialog import (
    EVERY_SHELL_SLOW_TIMEOUTS,
    InstallerDialog,
    pre_script_with_timeout,
)
from tests.support.installers.known_servers import assert_script_stops, set_up_control1
from tests.support.installers.shared_disks import (
    DEBIAN,
    EL,
    EVERY_FAMILY,
    EVERY_SHELL,
    LUN_WWID,
    NVME_WWID,
    SBD_WWID,
    DiskSelection,
    site_with_shared_disks,
)

pytestmark = pytest.mark.slow

ARRAY = "pci0/host2/port-2:0/end_device-2:0/target2:0:0/2:0:0:0"
EXPANDER = "pci0/host3/port-3:0/expander-3:0/port-3:0:1/end_device-3:0:1/target3:0:1/3:0:1:0"


@pytest.fixture
def begin(fake_server, site_data):
    return DiskSelection(fake_server, site_data)


@pytest.fixture
def console(fake_server):
    set_up_control1(fake_server)
    fake_server.cmdline("console=ttyS0,115200n8")
    return fake_server.console("ttyS0")


def shared_disks(machine):
    """Every kind of disk that is not this machine's own; the reason why, by name."""
    add = machine.disk
    add("sda", 900, bus=f"{ARRAY}a", attributes={"device/wwid": f"naa.{LUN_WWID}"})
    add("sdb", 900, bus=f"{ARRAY}b")
    number = (machine.root / "sys/block/sdb/dev").read_text().strip()
    machine.write(f"run/udev/data/b{number}", f"E:ID_SERIAL=3{SBD_WWID}\n")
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
    add("nvme6n1", 900, bus="pci0/nvme6", attributes={"wwid": NVME_WWID})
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
def test_the_internal_disk_is_dead(fake_server, console, begin, release, shell):
    """A rule and ``erase: anything`` are no reason to take what others use."""
    reasons = shared_disks(fake_server)
    begin(release, shell=shell)
    assert_script_stops(
        fake_server,
        console,
        "The install disk of control1 was not found: type any, at least 372.5 GiB",
    )
    listed = {
        name.strip(): said
        for name, _, said in (
            line.partition(":") for line in fake_server.log().splitlines() if " - " in line
        )
    }
    for name, reason in reasons.items():
        assert listed[name].endswith(f" - {reason}"), name
    assert not (fake_server.root / "given").exists()


@EVERY_FAMILY
@EVERY_SHELL
def test_the_internal_disk_is_found_beside_them(fake_server, console, begin, release, shell):
    shared_disks(fake_server)
    # A disk with two ports reports a subsystem too, even if one port is connected.
    bus = "virtual/nvme-subsys8"
    one = {"device/nvme8/transport": "pcie", "wwid": "eui.1"}
    fake_server.disk("nvme8n1", 894, bus=bus, attributes=one)
    begin(release, shell=shell)
    assert begin.chosen_disk(release) == "nvme8n1"


@EVERY_FAMILY
@pytest.mark.parametrize("selector", [{"by_id": "wwn-0x5000c500a1b2c3d4"}, {"serial": "Z1"}])
def test_site_yml_names_a_disk_behind_an_expander(fake_server, console, begin, release, selector):
    fake_server.disk("sda", 900, bus=EXPANDER, serial="Z1", by_id="wwn-0x5000c500a1b2c3d4")
    begin(release, {**selector, "erase": "anything"})
    assert begin.chosen_disk(release) == "sda"


@EVERY_FAMILY
def test_a_place_is_not_that_very_disk(fake_server, console, begin, release):
    fake_server.disk(
        "sda", 900, bus=EXPANDER, serial="Z1", by_path="pci-0000:03:00.0-sas-phy0-lun-0"
    )
    begin(release, {"by_path": "pci-0000:03:00.0-sas-phy0-lun-0", "erase": "anything"})
    assert_script_stops(fake_server, console, (
"is sda: it is seen over a SAS expander."
), "serial Z1",
            "name exactly this disk in", "with by_id or serial")  # fmt: skip


@EVERY_FAMILY
def test_a_lun_of_the_site_is_refused_whatever_names_it(fake_server, console, begin, release):
    lun = {"device/wwid": f"naa.{LUN_WWID}"}
    fake_server.disk("sda", 900, serial="Z1", bus=ARRAY, attributes=lun)
    begin(release, {"serial": "Z1", "erase": "anything"})
    assert_script_stops(
        fake_server, console, "is sda: other servers use it, site.yml lists it in san.luns.disk1."
    )


class TestUnknownMachine:
    """The key for the whole site is in a machine that the site file does not know."""

    @pytest.fixture
    def talk(self, fake_server):
        fake_server.nic("eno1", "52:54:00:aa:bb:cc")
        fake_server.key()
        fake_server.cmdline("console=ttyS0,115200n8")
        fake_server.program("arping", "exit 0")
        return InstallerDialog(fake_server.console("ttyS0"))

    def site(self, raw, release):
        return render_site(site_with_shared_disks(raw, release), RELEASES[release], NoHashes())

    @EVERY_SHELL_SLOW_TIMEOUTS
    def test_nobody_answers(self, fake_server, talk, site_data, shell):
        fake_server.disk("sda", 900, bus=EXPANDER)
        fake_server.start(pre_script_with_timeout(self.site(site_data, EL)), shell)
        talk.expect_output("1) sda: ", "[OTHER SERVERS MAY USE IT: it is seen over a SAS expander]",
                   "Number [none]: ",
                   "removable or may be used by other servers, and nobody chose one.",
                   "Press Enter to leave the installer.")  # fmt: skip
        talk.console.send("\n")
        assert fake_server.finish() == 1
        assert not (fake_server.root / "tmp/b2ct/storage.ks").exists()

    def test_nobody_may_be_asked(self, fake_server, talk, site_data):
        site_data["install"]["ask"] = ["role"]
        fake_server.disk("sda", 900, bus=EXPANDER)
        fake_server.start(pre_script_with_timeout(self.site(site_data, EL)))
        talk.expect_output(
            "by other servers, and install.ask does not allow asking which one to use."
        )

    def test_nobody_answers_debian(self, fake_server, talk, site_data):
        ks = self.site(site_data, DEBIAN)
        installer = FakeDebianInstaller(fake_server, ks, "dash")
        assert "ASK_TIMEOUT=120" in installer.script
        installer.script = installer.script.replace("ASK_TIMEOUT=120", "ASK_TIMEOUT=1")
        installer.run_step("early")
        fake_server.disk("sda", 900, bus=EXPANDER)
        installer.start("disk")
        talk.expect_output("may be used by other servers", "Press Enter to leave the installer.")
        talk.console.send("\n")
        assert fake_server.finish() == 1
        assert installer.debconf_selections() is None

    def test_only_what_is_its_own_is_suggested(self, fake_server, talk, site_data):
        fake_server.disk("sda", 900, bus=EXPANDER)
        fake_server.disk("sdb", 900, model="OWN")
        fake_server.start(pre_script_with_timeout(self.site(site_data, EL)))
        talk.expect_output("on disk sdb, which is blank:")
        assert fake_server.finish() == 0, fake_server.log()
        assert fake_server.written("storage.ks").startswith("ignoredisk --only-use=sdb\n")

    def test_a_person_may_choose_by_a_full_yes(self, fake_server, talk, site_data):
        site_data["install"]["ask"] = ["disk"]
        fake_server.disk("sda", 900, bus=EXPANDER)
        fake_server.start(script(self.site(site_data, EL), "%pre"))
        for answer in ("", "yes"):
            talk.disk("1")
            talk.expect_output(
                "on disk sda, which is blank:", "OTHER SERVERS MAY USE IT: it is seen"
            )
            talk("anything else to begin again: ", answer)
        assert fake_server.finish() == 0, fake_server.log()

    def test_a_lun_of_the_site_is_not_offered(self, fake_server, talk, site_data):
        fake_server.disk("sda", 900, bus=ARRAY, attributes={"device/wwid": f"naa.{LUN_WWID}"})
        fake_server.start(pre_script_with_timeout(self.site(site_data, EL)))
        talk.expect_output("No disk of this server is suitable;", "site.yml lists it in")
