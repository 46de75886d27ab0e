"""Test that disks that other servers may use are never selected by a rule or by default."""

from __future__ import annotations

import pytest

from b2ct.load.vault import Secrets
from b2ct.model import RELEASES
from b2ct.render import render_site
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

ARRAY_BUS = "pci0/host2/port-2:0/end_device-2:0/target2:0:0/2:0:0:0"
EXPANDER_BUS = "pci0/host3/port-3:0/expander-3:0/port-3:0:1/end_device-3:0:1/target3:0:1/3:0:1:0"


@pytest.fixture
def start_install(fake_server, site_data):
    """Return a callable that starts control1's disk selection in a release's installer."""
    return DiskSelection(fake_server, site_data)


@pytest.fixture
def console(fake_server):
    set_up_control1(fake_server)
    fake_server.cmdline("console=ttyS0,115200n8")
    return fake_server.console("ttyS0")


def add_shared_disks(server):
    """Add every kind of shared disk; return the expected refusal reason by device name."""
    add_disk = server.disk
    add_disk("sda", 900, bus=f"{ARRAY_BUS}a", attributes={"device/wwid": f"naa.{LUN_WWID}"})
    add_disk("sdb", 900, bus=f"{ARRAY_BUS}b")
    number = (server.root / "sys/block/sdb/dev").read_text().strip()
    server.write(f"run/udev/data/b{number}", f"E:ID_SERIAL=3{SBD_WWID}\n")
    add_disk("sdc", 900, bus=EXPANDER_BUS)
    add_disk("sdd", 900, bus="pci0/host7/rport-7:0-1/target7:0:1")
    add_disk("sde", 900, bus="platform/host5/session1/target5:0:0/5:0:0:0")
    for name in ("sdf", "sdg"):
        add_disk(
            name, 900, bus=f"{ARRAY_BUS}{name}", attributes={"device/wwid": "naa.5000c500a1b2c3d4"}
        )
    add_disk("sdh", 900, bus=f"{ARRAY_BUS}h", attributes={"device/dh_state": "alua"})
    for number, transport in enumerate(("tcp", "rdma", "fc")):
        name = f"nvme{number}n1"
        add_disk(name, 900, bus=f"virtual/nvme{number}", attributes={"device/transport": transport})
    # With native NVMe multipath, the disk belongs to a subsystem that contains the controllers.
    add_disk(
        "nvme3n1", 900, bus="virtual/nvme-subsys3", attributes={"device/nvme3/transport": "tcp"}
    )
    two_controllers = {f"device/nvme{controller}/transport": "pcie" for controller in (4, 5)}
    add_disk("nvme4n1", 900, bus="virtual/nvme-subsys4", attributes=two_controllers)
    add_disk("nvme6n1", 900, bus="pci0/nvme6", attributes={"wwid": NVME_WWID})
    reason_prefix = "only if by_id or serial names it: it is seen"
    return {
        "sda": "never: other servers use it, site.yml lists it in san.luns.disk1",
        "sdb": "never: other servers use it, site.yml lists it in cluster.sbd.disks.pills",
        "sdc": f"{reason_prefix} over a SAS expander",
        "sdd": f"{reason_prefix} over Fibre Channel",
        "sde": f"{reason_prefix} over iSCSI",
        "sdf": f"{reason_prefix} on several paths, sdf sdg",
        "sdh": "only if by_id or serial names it: it belongs to a storage array",
        "nvme0n1": f"{reason_prefix} over NVMe-oF (tcp)",
        "nvme1n1": f"{reason_prefix} over NVMe-oF (rdma)",
        "nvme2n1": f"{reason_prefix} over NVMe-oF (fc)",
        "nvme3n1": f"{reason_prefix} over NVMe-oF (tcp)",
        "nvme4n1": f"{reason_prefix} on several paths",
        "nvme6n1": "never: other servers use it, site.yml lists it in san.luns.disk3",
    }


@EVERY_FAMILY
@EVERY_SHELL
def test_without_internal_disk_no_shared_disk_is_selected(
    fake_server, console, start_install, release, shell
):
    """Even a rule with ``erase: anything`` must not select a disk that others may use.

    The refusal lists each disk as ``name: description - reason``. The file ``given`` would hold the
    partitioning answers for Debian's installer.
    """
    reasons = add_shared_disks(fake_server)
    start_install(release, shell=shell)
    assert_script_stops(
        fake_server,
        console,
        "The install disk of control1 was not found: type any, at least 372.5 GiB",
    )
    descriptions = {
        name.strip(): description
        for name, _, description in (
            line.partition(":") for line in fake_server.log().splitlines() if " - " in line
        )
    }
    for name, reason in reasons.items():
        assert descriptions[name].endswith(f" - {reason}"), name
    assert not (fake_server.root / "given").exists()


@EVERY_FAMILY
@EVERY_SHELL
def test_internal_disk_is_selected_among_shared_disks(
    fake_server, console, start_install, release, shell
):
    add_shared_disks(fake_server)
    # A dual-port disk also reports a subsystem, even if only one port is connected.
    bus = "virtual/nvme-subsys8"
    one_controller = {"device/nvme8/transport": "pcie", "wwid": "eui.1"}
    fake_server.disk("nvme8n1", 894, bus=bus, attributes=one_controller)
    start_install(release, shell=shell)
    assert start_install.chosen_disk(release) == "nvme8n1"


@EVERY_FAMILY
@pytest.mark.parametrize("selector", [{"by_id": "wwn-0x5000c500a1b2c3d4"}, {"serial": "Z1"}])
def test_disk_behind_sas_expander_is_used_if_named_by_id_or_serial(
    fake_server, console, start_install, release, selector
):
    fake_server.disk("sda", 900, bus=EXPANDER_BUS, serial="Z1", by_id="wwn-0x5000c500a1b2c3d4")
    start_install(release, {**selector, "erase": "anything"})
    assert start_install.chosen_disk(release) == "sda"


@EVERY_FAMILY
def test_by_path_does_not_select_disk_behind_sas_expander(
    fake_server, console, start_install, release
):
    """Other servers may use such a disk, so only ``by_id`` or ``serial`` selects it."""
    fake_server.disk(
        "sda", 900, bus=EXPANDER_BUS, serial="Z1", by_path="pci-0000:03:00.0-sas-phy0-lun-0"
    )
    start_install(release, {"by_path": "pci-0000:03:00.0-sas-phy0-lun-0", "erase": "anything"})
    assert_script_stops(fake_server, console, "is sda: it is seen over a SAS expander.",
                        "serial Z1",
                        "name exactly this disk in", "with by_id or serial")  # fmt: skip


@EVERY_FAMILY
def test_san_lun_is_refused_even_if_named_by_serial(fake_server, console, start_install, release):
    lun = {"device/wwid": f"naa.{LUN_WWID}"}
    fake_server.disk("sda", 900, serial="Z1", bus=ARRAY_BUS, attributes=lun)
    start_install(release, {"serial": "Z1", "erase": "anything"})
    assert_script_stops(
        fake_server, console, "is sda: other servers use it, site.yml lists it in san.luns.disk1."
    )


class TestUnknownServer:
    """The whole-site USB key boots a server that is not in the site file."""

    @pytest.fixture
    def dialog(self, fake_server):
        fake_server.nic("eno1", "52:54:00:aa:bb:cc")
        fake_server.key()
        fake_server.cmdline("console=ttyS0,115200n8")
        fake_server.program("arping", "exit 0")
        return InstallerDialog(fake_server.console("ttyS0"))

    def site_installer(self, raw, release):
        """Render the whole-site installer from the site data ``raw``, with shared disks added."""
        return render_site(site_with_shared_disks(raw, release), RELEASES[release], Secrets("site"))

    @EVERY_SHELL_SLOW_TIMEOUTS
    def test_unattended_install_does_not_choose_shared_disk(
        self, fake_server, dialog, site_data, shell
    ):
        fake_server.disk("sda", 900, bus=EXPANDER_BUS)
        fake_server.start(pre_script_with_timeout(self.site_installer(site_data, EL)), shell)
        dialog.expect_output("1) sda: ",
                             "[OTHER SERVERS MAY USE IT: it is seen over a SAS expander]",
                             "Number [none]: ",
                             "removable or may be used by other servers, and nobody chose one.",
                             "Press Enter to leave the installer.")  # fmt: skip
        dialog.console.send("\n")
        assert fake_server.finish() == 1
        assert not (fake_server.root / "tmp/b2ct/storage.ks").exists()

    def test_shared_disk_is_refused_if_install_ask_omits_disk(self, fake_server, dialog, site_data):
        site_data["install"]["ask"] = ["role"]
        fake_server.disk("sda", 900, bus=EXPANDER_BUS)
        fake_server.start(pre_script_with_timeout(self.site_installer(site_data, EL)))
        dialog.expect_output(
            "by other servers, and install.ask does not allow asking which one to use."
        )

    def test_unattended_debian_install_does_not_choose_shared_disk(
        self, fake_server, dialog, site_data
    ):
        preseed = self.site_installer(site_data, DEBIAN)
        installer = FakeDebianInstaller(fake_server, preseed, "dash")
        assert "ASK_TIMEOUT=120" in installer.script
        installer.script = installer.script.replace("ASK_TIMEOUT=120", "ASK_TIMEOUT=1")
        installer.run_step("early")
        fake_server.disk("sda", 900, bus=EXPANDER_BUS)
        installer.start("disk")
        dialog.expect_output("may be used by other servers", "Press Enter to leave the installer.")
        dialog.console.send("\n")
        assert fake_server.finish() == 1
        assert installer.debconf_selections() is None

    def test_only_the_local_disk_is_suggested_as_default(self, fake_server, dialog, site_data):
        fake_server.disk("sda", 900, bus=EXPANDER_BUS)
        fake_server.disk("sdb", 900, model="OWN")
        fake_server.start(pre_script_with_timeout(self.site_installer(site_data, EL)))
        dialog.expect_output("on disk sdb, which is blank:")
        assert fake_server.finish() == 0, fake_server.log()
        assert fake_server.written("storage.ks").startswith("ignoredisk --only-use=sdb\n")

    def test_shared_disk_is_used_only_after_explicit_yes(self, fake_server, dialog, site_data):
        """Although the disk is blank, a bare Enter restarts the dialog."""
        site_data["install"]["ask"] = ["disk"]
        fake_server.disk("sda", 900, bus=EXPANDER_BUS)
        fake_server.start(script(self.site_installer(site_data, EL), "%pre"))
        for answer in ("", "yes"):
            dialog.disk("1")
            dialog.expect_output(
                "on disk sda, which is blank:", "OTHER SERVERS MAY USE IT: it is seen"
            )
            dialog("anything else to begin again: ", answer)
        assert fake_server.finish() == 0, fake_server.log()

    def test_san_lun_listed_in_site_yml_is_not_offered(self, fake_server, dialog, site_data):
        fake_server.disk("sda", 900, bus=ARRAY_BUS, attributes={"device/wwid": f"naa.{LUN_WWID}"})
        fake_server.start(pre_script_with_timeout(self.site_installer(site_data, EL)))
        dialog.expect_output("No disk of this server is suitable;", "site.yml lists it in")
