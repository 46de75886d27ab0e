"""Test %pre on servers that are in the site file: it neither asks nor guesses."""

from __future__ import annotations

import pytest

from b2ct.model import Kind
from tests.support.doubles.fake_server import SHELLS, real_pv, script
from tests.support.installers.cases import rendered_kickstart
from tests.support.installers.known_servers import (
    assert_script_stops,
    kickstart_with_disk,
    set_up_control1,
)

pytestmark = pytest.mark.integration

EVERY_SHELL = pytest.mark.parametrize("shell", SHELLS)


@pytest.mark.main_path
@EVERY_SHELL
def test_known_node_needs_no_typing(fake_server, site_ks, shell):
    """The whole-site kickstart recognizes control1, and sets up its SSD, bond and packages."""
    set_up_control1(fake_server)
    fake_server.disk("sda", 447, model="SAMSUNG MZ7L3", serial="S4EVNX0M1")
    fake_server.disk("sdb", 14000, rotational=True)
    fake_server.write("run/install/ks.cfg", site_ks.text)
    fake_server.start(script(site_ks, "%pre"), shell)
    assert fake_server.finish() == 0, fake_server.log()
    storage = fake_server.written("storage.ks")
    assert storage.startswith("ignoredisk --only-use=sda\nzerombr\nclearpart --all")
    assert "sdb" not in storage and "sdz" not in storage
    network = fake_server.written("network.ks")
    assert "--hostname=control1.cloud.example.org" in network
    assert "--bondslaves=eno1,eno2" in network and "--ip=10.20.0.11" in network
    assert fake_server.written("packages.ks").startswith("@^minimal-environment\n")
    assert site_ks.sha256 in fake_server.written("root/etc/b2ct/installed.json")
    assert fake_server.written("kickstart").strip() == site_ks.sha256[:16]
    assert "0600 /etc/NetworkManager/system-connections/b2ct-bond0.40.nmconnection" in (
        fake_server.written("files")
    )


def test_nic_is_found_by_mac_whatever_its_name(fake_server, site_ks):
    """The installer calls the NIC ens3 that is node1's eno1 in site.yml."""
    fake_server.nic("ens3", "52:54:00:20:01:11")
    for name, mac in (("ens1f0", "aa:00:00:00:00:01"), ("ens1f1", "aa:00:00:00:00:02")):
        fake_server.nic(name, mac)
    fake_server.key()
    fake_server.disk("nvme0n1", 894, model="KIOXIA")
    fake_server.start(script(site_ks, "%pre"))
    assert fake_server.finish() == 0, fake_server.log()
    assert "--device=ens3 " in fake_server.written("network.ks")
    keyfile = fake_server.written(
        "root/etc/NetworkManager/system-connections/b2ct-eno1.nmconnection"
    )
    assert "mac-address=52:54:00:20:01:11" in keyfile
    assert "@^virtualization-host-environment" in fake_server.written("packages.ks")


@pytest.mark.parametrize("efi", [True, False])
def test_el6_gets_explicit_efi_partition_only_under_uefi(fake_server, efi):
    set_up_control1(fake_server)
    if efi:
        (fake_server.root / "sys/firmware/efi").mkdir(parents=True)
    fake_server.disk("sda", 447)
    fake_server.installer = "el6"
    fake_server.start(script(rendered_kickstart("centos-6", Kind.CONTROL), "%pre"))
    assert fake_server.finish() == 0, fake_server.log()
    line = "part /boot/efi --fstype=efi --size=200 --ondisk=sda"
    assert (line in fake_server.written("storage.ks")) == efi


def test_missing_nic_aborts_installation(fake_server, site_ks):
    """The MAC address identifies node1, whose NICs ens1f0 and ens1f1 are missing."""
    fake_server.nic("ens3", "52:54:00:20:01:11")
    fake_server.key()
    fake_server.disk("nvme0n1", 894)
    console = fake_server.console("tty0")
    fake_server.cmdline("console=tty0")
    fake_server.root.joinpath("dev/tty1").symlink_to("tty0")
    fake_server.start(script(site_ks, "%pre"))
    assert_script_stops(
        fake_server, console, "This server has no NIC ens1f0.", "ens3 52:54:00:20:01:11"
    )


class TestDiskSelection:
    """%pre must find exactly one install disk, and never takes the USB key."""

    @pytest.fixture
    def console(self, fake_server):
        fake_server.cmdline("inst.stage2=hd:LABEL=B2CT-EXAMPL console=ttyS0,115200n8")
        return fake_server.console("ttyS0")

    @EVERY_SHELL
    def test_rule_that_matches_two_disks_is_refused(self, fake_server, console, site_ks, shell):
        set_up_control1(fake_server)
        fake_server.disk("sda", 447, serial="ONE")
        fake_server.disk("sdb", 447, serial="TWO")
        fake_server.start(script(site_ks, "%pre"), shell)
        assert_script_stops(fake_server, console, "Several disks match type ssd", "sda sdb",
                            "serial ONE",
                            "serial TWO", "never: this installer runs from it",
                            "Name one of them in site.yml")  # fmt: skip

    def test_usb_key_is_not_used_even_if_it_is_the_only_disk(self, fake_server, console, site_ks):
        set_up_control1(fake_server)
        fake_server.start(script(site_ks, "%pre"))
        assert_script_stops(
            fake_server,
            console,
            "The install disk of control1 was not found",
            "sdz: ssd, Flash Voyager",
        )

    @pytest.mark.parametrize(
        ("disk_options", "reason"),
        [
            ({"read_only": True}, "it is read-only"),
            ({"bus": "pci0/usb2/2-1/host4"}, "it is a USB device"),
        ],
    )
    def test_read_only_or_usb_disk_is_never_selected(
        self, fake_server, console, site_ks, disk_options, reason
    ):
        set_up_control1(fake_server)
        fake_server.disk("sda", 447, **disk_options)
        fake_server.start(script(site_ks, "%pre"))
        assert_script_stops(
            fake_server,
            console,
            "The install disk of control1 was not found",
            f"never: {reason}",
        )

    @pytest.mark.parametrize(
        "argument",
        ["inst.ks=hd:LABEL=OTHER:/ks.cfg", "inst.repo=hd:/dev/sda1:/", "root=live:CDLABEL=OTHER",
         "ks=hd:sda1:/ks.cfg", "inst.stage2=hd:UUID=12-34"],
    )  # fmt: skip
    def test_install_source_on_kernel_command_line_is_not_selected(
        self, fake_server, console, site_ks, argument
    ):
        set_up_control1(fake_server)
        fake_server.disk("sda", 447)
        fake_server.partition("sda", 1, 9000, label="OTHER")
        fake_server.link("by-uuid", "12-34", "sda1")
        fake_server.cmdline(f"{argument} console=ttyS0,115200n8")
        fake_server.start(script(site_ks, "%pre"))
        assert_script_stops(fake_server, console, "sda: ssd", "never: this installer runs from it")

    def test_mounted_install_source_is_not_selected(self, fake_server, console, site_ks):
        set_up_control1(fake_server)
        fake_server.disk("sda", 447)
        fake_server.partition("sda", 1, 9000)
        fake_server.write("proc/mounts", "/dev/sda1 /run/install/repo iso9660 ro 0 0\n")
        fake_server.start(script(site_ks, "%pre"))
        assert_script_stops(fake_server, console, "sda: ssd", "never: this installer runs from it")

    def test_disk_too_small_for_the_volumes_is_refused(self, fake_server, console, site_data):
        kickstart = kickstart_with_disk(site_data, {"by_id": "wwn-1"})
        set_up_control1(fake_server)
        fake_server.disk("sda", 100, by_id="wwn-1", model="TINY")
        fake_server.start(script(kickstart, "%pre"))
        assert_script_stops(
            fake_server, console, "Disk sda (TINY", "has 100.0 GiB (107 GB); the volumes need 359.6"
        )


@pytest.mark.parametrize(
    ("selector", "disk_options"),
    [
        ({"by_id": "wwn-0x5000"}, {"by_id": "wwn-0x5000"}),
        ({"by_path": "pci-0000:3b:00.0-ata-1"}, {"by_path": "pci-0000:3b:00.0-ata-1"}),
        ({"serial": "S4EVNX"}, {"serial": "S4EVNX"}),
        ({"device": "sdb", "consent_to_unstable_name": True}, {}),
    ],
)
def test_each_kind_of_selector_picks_the_matching_disk(
    fake_server, site_data, selector, disk_options
):
    set_up_control1(fake_server)
    fake_server.disk("sda", 447, serial="OTHER")
    fake_server.disk("sdb", 447, **disk_options)
    fake_server.start(script(kickstart_with_disk(site_data, selector), "%pre"))
    assert fake_server.finish() == 0, fake_server.log()
    assert "ignoredisk --only-use=sdb\n" in fake_server.written("storage.ks")


def test_disk_serial_is_read_from_scsi_vital_product_data(fake_server, site_data):
    set_up_control1(fake_server)
    fake_server.disk("sda", 447)
    page = fake_server.root / "sys/block/sda/device/vpd_pg80"
    page.write_bytes(b"\x00\x80\x00\x14" + b"    S3Z9NB0K123456  ")
    fake_server.start(script(kickstart_with_disk(site_data, {"serial": "S3Z9NB0K123456"}), "%pre"))
    assert fake_server.finish() == 0, fake_server.log()


def test_selector_naming_a_usb_disk_is_refused(fake_server, site_data):
    set_up_control1(fake_server)
    fake_server.disk(
        "sda", 447, by_id="usb-1", bus="pci0/usb3/3-1", serial="US1", model="STORE N GO"
    )
    fake_server.cmdline("console=ttyS0")
    console = fake_server.console("ttyS0")
    fake_server.start(script(kickstart_with_disk(site_data, {"by_id": "usb-1"}), "%pre"))
    assert_script_stops(
        fake_server, console, "is sda: it is a USB device.", "STORE N GO, serial US1, 447.0 GiB"
    )


def test_selector_naming_a_partition_finds_no_disk(fake_server, site_data):
    set_up_control1(fake_server)
    fake_server.disk("sda", 447)
    fake_server.partition("sda", 1, 9000)
    fake_server.link("by-id", "wwn-1-part1", "sda1")
    fake_server.cmdline("console=ttyS0")
    console = fake_server.console("ttyS0")
    fake_server.start(script(kickstart_with_disk(site_data, {"by_id": "wwn-1-part1"}), "%pre"))
    assert_script_stops(
        fake_server,
        console,
        "The install disk of control1 was not found: /dev/disk/by-id/wwn-1-part1.",
    )


class TestErase:
    """%pre erases a disk only if ``erase:`` in site.yml allows it."""

    @pytest.fixture
    def console(self, fake_server):
        set_up_control1(fake_server)
        fake_server.cmdline("console=ttyS0,115200n8")
        return fake_server.console("ttyS0")

    def add_installed_disk(self, server, pv=None):
        """Add a disk installed by this site, or with ``pv`` as its LVM physical volume."""
        server.disk("sda", 447, serial="DISK1", model="SAMSUNG")
        server.partition("sda", 1, 600)
        server.partition("sda", 2, 1024)
        server.partition("sda", 3, 450000, content=real_pv() if pv is None else pv)

    @pytest.mark.parametrize(("erase", "shell"), [("blank", "dash"), ("b2ct", "busybox")])
    def test_foreign_data_is_not_erased_under_erase_blank_or_b2ct(
        self, fake_server, console, site_data, shell, erase
    ):
        fake_server.disk("sda", 447, serial="DISK1", model="SAMSUNG")
        fake_server.partition("sda", 1, 450000)
        fake_server.program("blkid", 'echo "$1: LABEL=\\"data\\" UUID=\\"1\\" TYPE=\\"xfs\\""')
        kickstart = kickstart_with_disk(site_data, {"serial": "DISK1", "erase": erase})
        fake_server.start(script(kickstart, "%pre"), shell)
        assert_script_stops(fake_server, console, "Disk sda of control1 is not blank",
                            "SAMSUNG, serial DISK1, 447.0 GiB (479 GB)",
                            "On it: sda1 xfs labelled data, 439.4 GiB",
                            f"erase: {erase}")  # fmt: skip

    @EVERY_SHELL
    def test_erase_b2ct_allows_erasing_own_installation(
        self, fake_server, console, site_data, shell
    ):
        self.add_installed_disk(fake_server)
        kickstart = kickstart_with_disk(site_data, {"serial": "DISK1", "erase": "b2ct"})
        fake_server.start(script(kickstart, "%pre"), shell)
        assert fake_server.finish() == 0, fake_server.log()
        assert "an installation of site example" in fake_server.log()

    def test_own_installation_is_not_erased_by_default(self, fake_server, console, site_data):
        self.add_installed_disk(fake_server)
        fake_server.start(script(kickstart_with_disk(site_data, {"serial": "DISK1"}), "%pre"))
        assert_script_stops(
            fake_server, console, "is not blank", "an installation of site example: sda1"
        )

    @pytest.mark.parametrize(
        "replacement",
        [
            (b"b2ct-site-example", b"b2ct-site-examplf"),
            (b"b2ct {", b"b2cu {"),
            (b"LABELONE", b"LABELTWO"),
            (b'tags = ["b2ct-site', b'tags = ["b3ct-site'),
        ],
    )
    def test_erase_b2ct_refuses_lvm_metadata_not_of_this_site(
        self, fake_server, console, site_data, replacement
    ):
        """Each case alters one thing: site name, group name, LVM label or the tag's prefix."""
        self.add_installed_disk(fake_server, real_pv().replace(*replacement))
        fake_server.start(
            script(kickstart_with_disk(site_data, {"serial": "DISK1", "erase": "b2ct"}), "%pre")
        )
        assert_script_stops(fake_server, console, "is not blank")

    def test_erase_b2ct_refuses_disk_with_large_foreign_partition(
        self, fake_server, console, site_data
    ):
        """A 5000 MiB partition was added to this site's installation, and may hold data."""
        self.add_installed_disk(fake_server)
        fake_server.partition("sda", 4, 5000)
        fake_server.start(
            script(kickstart_with_disk(site_data, {"serial": "DISK1", "erase": "b2ct"}), "%pre")
        )
        assert_script_stops(fake_server, console, "is not blank")

    def test_erase_anything_accepts_unknown_content(self, fake_server, console, site_data):
        fake_server.disk("sda", 447, serial="DISK1", content=b"\x55" * 4096)
        fake_server.start(
            script(kickstart_with_disk(site_data, {"serial": "DISK1", "erase": "anything"}), "%pre")
        )
        assert fake_server.finish() == 0, fake_server.log()

    @pytest.mark.parametrize("offset", [0, 447 * (1 << 30) - 512])
    def test_disk_with_bytes_at_start_or_end_is_not_blank(
        self, fake_server, console, site_data, offset
    ):
        fake_server.disk("sda", 447, serial="DISK1")
        with (fake_server.root / "dev/sda").open("r+b") as device:
            device.seek(offset)
            device.write(b"EFI PART")
        fake_server.start(script(kickstart_with_disk(site_data, {"serial": "DISK1"}), "%pre"))
        assert_script_stops(
            fake_server, console, "is not blank", "no partition, but unknown content"
        )

    def test_an_unreadable_disk_is_not_blank(self, fake_server, console, site_data):
        fake_server.disk("sda", 447, serial="DISK1")
        (fake_server.root / "dev/sda").unlink()
        fake_server.start(script(kickstart_with_disk(site_data, {"serial": "DISK1"}), "%pre"))
        assert_script_stops(fake_server, console, "is not blank")

    def test_disk_filled_with_0xff_counts_as_blank(self, fake_server, console, site_data):
        fake_server.disk("sda", 447, serial="DISK1")
        with (fake_server.root / "dev/sda").open("r+b") as device:
            device.write(b"\xff" * (1 << 20))
            device.seek(-(1 << 20), 2)
            device.write(b"\xff" * (1 << 20))
        fake_server.start(script(kickstart_with_disk(site_data, {"serial": "DISK1"}), "%pre"))
        assert fake_server.finish() == 0, fake_server.log()

    @pytest.fixture
    def applied_kickstart(self, fake_server, console, site_data):
        """Add a disk that a kickstart has already installed, and return that kickstart.

        The volume group's tag gets this kickstart's hash in place of the sample's.
        """
        kickstart = kickstart_with_disk(site_data, {"serial": "DISK1", "erase": "anything"})
        fake_server.write("run/install/ks.cfg", kickstart.text)
        self.add_installed_disk(
            fake_server, real_pv().replace(b"0123456789abcdef", kickstart.sha256[:16].encode())
        )
        return kickstart

    def test_forgotten_usb_key_does_not_reinstall(self, fake_server, console, applied_kickstart):
        """The server boots again from the USB key that installed it, and the user says no."""
        fake_server.start(script(applied_kickstart, "%pre"))
        console.expect.expect_exact("has already installed control1 on disk sda")
        console.expect.expect_exact("Your answer: ")
        console.expect.send("no\n")
        assert_script_stops(fake_server, console, "control1 is installed already.")

    def test_answering_reinstall_installs_again(self, fake_server, console, applied_kickstart):
        fake_server.start(script(applied_kickstart, "%pre"))
        console.expect.expect_exact("Your answer: ")
        console.expect.send("reinstall\n")
        assert fake_server.finish() == 0, fake_server.log()

    def test_reinstall_kernel_argument_skips_the_question(
        self, fake_server, console, applied_kickstart
    ):
        fake_server.cmdline("b2ct.reinstall=1 console=ttyS0,115200n8")
        fake_server.start(script(applied_kickstart, "%pre"))
        assert fake_server.finish() == 0, fake_server.log()


class TestNodeSelection:
    """``b2ct.node=`` or the installer itself selects a node; the hardware may not match it."""

    @pytest.fixture
    def console(self, fake_server):
        return fake_server.console("ttyS0")

    def test_node_argument_with_unknown_name_is_refused(self, fake_server, console, site_ks):
        set_up_control1(fake_server)
        fake_server.cmdline("b2ct.node=control9 console=ttyS0")
        fake_server.start(script(site_ks, "%pre"))
        assert_script_stops(fake_server, console,
                            "selects node control9, which is not on this USB key or ISO",
                            "Nodes on it: control1 control2 node1 node2")  # fmt: skip

    def test_node_argument_matching_hardware_needs_no_confirmation(
        self, fake_server, console, site_ks
    ):
        set_up_control1(fake_server)
        fake_server.disk("sda", 447)
        fake_server.cmdline("b2ct.node=control1 console=ttyS0")
        fake_server.start(script(site_ks, "%pre"))
        assert fake_server.finish() == 0, fake_server.log()

    @EVERY_SHELL
    def test_node_argument_overrides_hardware_after_confirmation(
        self, fake_server, console, site_ks, shell
    ):
        """The hardware is control1's, but ``b2ct.node=control2`` and a "yes" install control2."""
        set_up_control1(fake_server)
        fake_server.disk("sda", 447)
        fake_server.cmdline("b2ct.node=control2 console=ttyS0")
        fake_server.start(script(site_ks, "%pre"), shell)
        console.expect.expect_exact("the hardware of this server does not match it")
        console.expect.expect_exact("serial number CZ3001AAAB, MAC addresses 52:54:00:20:00:21")
        console.expect.expect_exact("serial number CZ3001AAAA")
        console.expect.expect_exact("It matches control1.")
        console.expect.expect_exact("as control2 anyway: ")
        console.expect.send("yes\n")
        assert fake_server.finish() == 0, fake_server.log()
        assert "--ip=10.20.0.12" in fake_server.written("network.ks")
        # The NICs are matched by name, and keep this server's real MAC addresses.
        keyfile = fake_server.written(
            "root/etc/NetworkManager/system-connections/b2ct-eno1.nmconnection"
        )
        assert "mac-address=52:54:00:20:00:11" in keyfile

    @pytest.mark.parametrize("answer", ["no\n", "y\n", "\n", None])
    def test_mismatching_node_argument_is_refused_without_yes(
        self, fake_server, console, site_ks, answer
    ):
        """``answer=None`` lets the question time out."""
        set_up_control1(fake_server)
        fake_server.disk("sda", 447)
        fake_server.cmdline("b2ct.node=control2 console=ttyS0")
        fake_server.start(script(site_ks, "%pre").replace("ASK_TIMEOUT=120", "ASK_TIMEOUT=1"))
        console.expect.expect_exact("anyway: ")
        if answer:
            console.expect.send(answer)
        assert_script_stops(fake_server, console, "This server is not control2.")

    def test_single_node_installer_asks_before_using_other_server(
        self, fake_server, console, node_ks
    ):
        fake_server.nic("eno1", "52:54:00:99:99:99")
        fake_server.cmdline("console=ttyS0")
        fake_server.start(script(node_ks, "%pre"))
        console.expect.expect_exact("This installer is for control1, but the hardware")
        console.expect.expect_exact("anyway: ")
        console.expect.send("no\n")
        assert_script_stops(fake_server, console, "This server is not control1.")

    def test_single_node_installer_refuses_ask_argument(self, fake_server, console, node_ks):
        set_up_control1(fake_server)
        fake_server.cmdline("console=ttyS0 b2ct.ask=1")
        fake_server.start(script(node_ks, "%pre"))
        assert_script_stops(
            fake_server, console, "This installer is only for control1", "with --all"
        )

    def test_server_that_matches_two_nodes_is_refused(self, fake_server, console, site_ks):
        """The serial number is control1's, and the MAC address is control2's."""
        fake_server.dmi("HPE", "DL380", "CZ3001AAAA")
        fake_server.nic("eno1", "52:54:00:20:00:21")
        fake_server.cmdline("console=ttyS0")
        fake_server.start(script(site_ks, "%pre"))
        assert_script_stops(fake_server, console, "several nodes of site.yml: control1 control2")


def test_unexpected_exit_of_pre_is_reported_and_aborts(fake_server, site_ks):
    set_up_control1(fake_server)
    fake_server.disk("sda", 447)
    fake_server.cmdline("console=ttyS0")
    console = fake_server.console("ttyS0")
    broken = script(site_ks, "%pre").replace("\n    guard_disks\n", "\n    exit 0\n")
    assert broken != script(site_ks, "%pre")
    fake_server.start(broken)
    assert_script_stops(fake_server, console, "The script of b2ct ended unexpectedly.")


def test_members_of_active_bond_are_matched_by_permanent_mac(fake_server, site_ks):
    """Members take the bond's MAC address; see Linux's Documentation/networking/bonding.rst."""
    set_up_control1(fake_server, serial=False)
    for nic, last_octet in (("eno1", "11"), ("eno2", "12")):
        fake_server.write(f"sys/class/net/{nic}/address", "52:54:00:20:00:11\n")
        fake_server.write(
            f"sys/class/net/{nic}/bonding_slave/perm_hwaddr", f"52:54:00:20:00:{last_octet}\n"
        )
    fake_server.disk("sda", 447, serial="S4EVNX0M1")
    fake_server.start(script(site_ks, "%pre"))
    assert fake_server.finish() == 0, fake_server.log()
    assert "--bondslaves=eno1,eno2" in fake_server.written("network.ks")
