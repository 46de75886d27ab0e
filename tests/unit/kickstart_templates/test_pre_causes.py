"""Test that kickstart and system image installers report the real cause of a hardware problem."""

from __future__ import annotations

import json
import os
import struct
import subprocess
import uuid
from functools import cache

import pexpect
import pytest

from b2ct.load.vault import Secrets
from b2ct.model import RELEASES, ReleaseId
from b2ct.render import render_site
from tests.support.doubles.fake_server import real_pv, script
from tests.support.installers.debian_installer import disk_ends_digest
from tests.support.installers.image_step import installer, preseed  # noqa: F401 - fixtures
from tests.support.installers.preseed import debian_site, embedded_script

pytestmark = pytest.mark.integration

FIRST_DISK_PATH = "pci-0000:3b:00.0-nvme-1"
DISK_ID = "scsi-2a1b2c3d400d00000"
#: The signatures by which libblkid detects firmware RAID members: (offset from the end, bytes).
RAID_SIGNATURES = {
    "isw": (1024, b"Intel Raid ISM Cfg Sig. 1.1.00"),
    "ddf": (512, b"\xde\x11\xde\x11" + bytes(28) + b"01.02.00"),
}


@cache
def render_installer(release, *disk):
    """Render the site's installer file with these (key, value) pairs as hypervisor ``disk:``.

    They are pairs, as is the value of ``rule``, because ``cache`` needs hashable arguments.
    """
    disk_settings = {key: dict(value) if key == "rule" else value for key, value in disk}
    site = debian_site(release, hardware__hypervisor__disk=disk_settings, install__ask_timeout=60)
    return render_site(site, RELEASES[release], Secrets("site"))


class InstallDriver:
    """Installs the example site's node1 on a fake server, by kickstart or from a system image."""

    def __init__(self, server, image_installer):
        self.server = server
        self.image = image_installer
        self.console = server.console("ttyS0")
        server.cmdline("console=ttyS0,115200n8")
        server.program("blkid", 'exec /usr/sbin/blkid -c /dev/null "$@"')

    def insert(self, **disk):
        """Boot the server from a USB key whose site.yml has these ``disk:`` settings.

        Return the installer's short hash, with which it tags the volume group that it installs.
        """
        release = ReleaseId.DEBIAN_13 if self.image else ReleaseId.ALMALINUX_9
        self.rendered = render_installer(release, *disk.items())
        self.server.write("preseed.cfg" if self.image else "run/install/ks.cfg", self.rendered.text)
        return self.rendered.sha256[:16].encode()

    def start(self):
        """Start the step that selects the disk: the image step, or the kickstart's %pre."""
        if self.image:
            self.image.script = embedded_script(self.rendered.text)
            self.server.write("tmp/b2ct/script", self.image.script)
            self.image.start("image")
        else:
            self.server.start(script(self.rendered, "%pre"))

    def read_until(self, text):
        """Return what the console shows before ``text``, as one line."""
        self.console.expect.expect_exact(text)
        return " ".join(self.console.expect.before.split())

    def expect_refusal(self):
        """Run the installer, expect it to stop before changing a disk, and return its message."""
        self.start()
        while self.console.expect.expect(["No disk has been changed", pexpect.TIMEOUT], 0.2):
            assert self.server.process.poll() is None, self.server.log()
        message = self.read_until("Press Enter to leave the installer.")
        self.console.expect.send("\n")
        assert self.server.finish() == 1
        assert "sfdisk" not in self.server.calls()
        assert self.image or not (self.server.root / "tmp/b2ct/storage.ks").exists()
        return message

    def expect_install(self):
        """Run the installer, expect success on nvme0n1, and return the earlier console output."""
        self.start()
        before = self.read_until("installing on nvme0n1")
        assert self.server.finish() == 0, self.server.log()
        return before

    def make_server_unknown(self):
        """Change the server's MAC address so that it matches no node, and load an installer."""
        self.server.write("sys/class/net/eno1/address", "52:54:00:aa:bb:cc\n")
        self.server.program("sleep", "exit 0")
        self.insert(by_path=FIRST_DISK_PATH)

    def accept_defaults(self, until):
        """Press Enter at each question; return what the console shows before ``until``."""
        output = ""
        while self.console.expect.expect([until, r"\]: $"]):
            output += self.console.expect.before
            self.console.expect.send("\n")
        return " ".join((output + self.console.expect.before).split())


@pytest.fixture(params=["kickstart", "image"])
def install(request, fake_server):
    """Return a driver for node1's installation, once by kickstart and once by system image."""
    if request.param == "image":
        return InstallDriver(fake_server, request.getfixturevalue("installer"))
    fake_server.nic("eno1", "52:54:00:20:01:11")
    fake_server.nic("ens1f0", "aa:00:00:00:00:01", link=False)
    fake_server.nic("ens1f1", "aa:00:00:00:00:02", link=False)
    fake_server.key()
    return InstallDriver(fake_server, None)


def add_two_disks(fake_server):
    """Add two NVMe disks to the fake server, and return their device files."""
    fake_server.disk("nvme0n1", 894, serial="S1", by_path=FIRST_DISK_PATH)
    fake_server.disk("nvme1n1", 894, serial="S2")
    return [fake_server.root / "dev" / name for name in ("nvme0n1", "nvme1n1")]


def add_firmware_raid(fake_server, kind="isw"):
    """Add two disks with a firmware RAID signature, and return their device files."""
    members = add_two_disks(fake_server)
    offset, signature = RAID_SIGNATURES[kind]
    for member in members:
        with member.open("r+b") as device:
            device.seek(-offset, os.SEEK_END)
            device.write(signature)
    return members


def add_installed_disk(fake_server, kickstart_hash):
    """Add a disk that the installer with this kickstart hash has already installed.

    ``0123456789abcdef`` is the kickstart hash in the sample physical volume.
    """
    fake_server.disk("nvme0n1", 894, by_path=FIRST_DISK_PATH)
    fake_server.partition("nvme0n1", 1, 1024)
    fake_server.partition(
        "nvme0n1", 2, 400000, content=real_pv().replace(b"0123456789abcdef", kickstart_hash)
    )
    tags = f"b2ct-site-example,b2ct-kickstart-{kickstart_hash.decode()}"
    fake_server.program(
        "pvs", f'case "$*" in *vg_tags*) echo {tags} ;; *vg_name*) echo b2ct ;; esac'
    )


def md_superblock(array_id):
    """Return the first bytes of an mdraid member of this array, with a version 1.2 superblock.

    Only the magic number, version, array UUID, superblock offset and checksum are filled in.
    """
    block = bytearray(256)
    struct.pack_into("<II8x16s", block, 0, 0xA92B4EFC, 1, uuid.UUID(int=array_id).bytes)
    struct.pack_into("<Q", block, 144, 8)
    checksum = sum(struct.unpack("<64I", block))
    struct.pack_into("<I", block, 216, (checksum & 0xFFFFFFFF) + (checksum >> 32))
    return bytes(4096) + block


def test_forgotten_usb_key_does_not_reinstall_node(install):
    """The server boots again from the USB key that has just installed it."""
    add_installed_disk(install.server, install.insert(by_path=FIRST_DISK_PATH))
    message = install.expect_refusal()
    assert "This installer has already installed node1 on disk nvme0n1" in message
    assert "Remove the USB key or ISO and restart" in message and "empty the disk" not in message


def test_forgotten_usb_key_asks_even_if_partition_was_added(install):
    """Despite ``erase: anything``, the installer asks before it repeats its own installation."""
    add_installed_disk(install.server, install.insert(by_path=FIRST_DISK_PATH, erase="anything"))
    install.server.partition("nvme0n1", 3, 400000, content=b"data")
    install.start()
    assert "This installer has already installed node1" in install.read_until("Your answer: ")


@pytest.mark.parametrize(
    ("kind", "disk"),
    [
        ("isw", {"by_path": FIRST_DISK_PATH}),
        ("isw", {"by_path": FIRST_DISK_PATH, "erase": "anything"}),
        ("ddf", {"serial": "S2", "erase": "anything"}),
    ],
)
def test_firmware_raid_member_is_never_erased(install, kind, disk):
    members = add_firmware_raid(install.server, kind)
    digests_before = [disk_ends_digest(member) for member in members]
    install.insert(**disk)
    message = install.expect_refusal()
    assert f"it belongs to a RAID of the firmware ({kind})" in message
    assert "Delete the array in the setup of the firmware" in message
    assert "Change erase:" not in message and "Name another one" not in message
    assert [disk_ends_digest(member) for member in members] == digests_before


def test_rule_matching_firmware_raid_does_not_pick_another_disk(install):
    """Skipping the RAID members would make the rule select, and erase, the third disk."""
    add_firmware_raid(install.server)
    install.server.disk("nvme2n1", 894, content=b"results")
    install.insert(rule=(("type", "nvme"),), erase="anything")
    assert "is nvme0n1: it belongs to a RAID of the firmware" in install.expect_refusal()


@pytest.mark.parametrize("kind", RAID_SIGNATURES)
def test_installs_after_wipefs_removed_stale_raid_signature(install, kind):
    members = add_firmware_raid(install.server, kind)
    subprocess.run(["/usr/sbin/wipefs", "--all", "--quiet", *members], check=True)
    install.insert(by_path=FIRST_DISK_PATH, erase="anything")
    install.expect_install()


def test_dialog_does_not_offer_firmware_raid_members(install):
    """The hardware record on the USB key, named after the MAC address, omits them too."""
    add_firmware_raid(install.server)
    install.make_server_unknown()
    install.start()
    shown = install.accept_defaults("Press Enter to leave")
    assert "No disk of this server is suitable" in shown and "Delete the array" in shown
    (record,) = install.server.root.rglob("525400aabbcc.json")
    assert json.loads(record.read_text())["disks"] == []


@pytest.mark.parametrize("disk", [{"by_id": DISK_ID}, {"serial": "A1B2C3D4"}])
def test_removable_disk_is_used_if_named_by_id_or_serial(install, disk):
    install.server.disk("nvme0n1", 894, removable=True, serial="A1B2C3D4", by_id=DISK_ID)
    install.insert(**disk)
    install.expect_install()


@pytest.mark.parametrize("disk", [{"by_path": FIRST_DISK_PATH}, {"rule": (("type", "nvme"),)}])
def test_removable_disk_is_not_selected_by_path_or_rule(install, disk):
    install.server.disk("nvme0n1", 894, removable=True, by_path=FIRST_DISK_PATH)
    install.insert(**disk)
    message = install.expect_refusal()
    assert "it calls itself removable" in message and "by_id or serial" in message
    assert "Other servers" not in message


def test_usb_disk_is_refused_even_if_named_by_serial(install):
    install.server.disk("sda", 894, removable=True, serial="A1B2C3D4", bus="pci0/usb2/2-1/host4")
    install.insert(serial="A1B2C3D4")
    assert "it is a USB device" in install.expect_refusal()


def test_missing_disks_report_storage_controller_without_driver(install):
    """Of a SATA controller with a driver, a RAID controller and a GPU, only RAID is listed."""
    for pci_address, pci_class in (
        ("00:17.0", "010601"),
        ("03:00.0", "010400"),
        ("04:00.0", "030000"),
    ):
        for name, value in (("class", pci_class), ("vendor", "1000"), ("device", "0079")):
            install.server.write(f"sys/bus/pci/devices/0000:{pci_address}/{name}", f"0x{value}\n")
    (install.server.root / "sys/bus/pci/devices/0000:00:17.0/driver").mkdir()
    install.insert(by_path=FIRST_DISK_PATH)
    message = install.expect_refusal()
    assert "The installer sees no fixed disk" in message and "Correct disk:" not in message
    assert all(cause in message for cause in ("no driver", "mode", "no RAID volume"))
    assert message.endswith("without a driver: 0000:03:00.0 (1000:0079)")


@pytest.mark.parametrize("same_array", [True, False])
def test_warns_if_another_disk_has_half_of_the_old_mirror(install, same_array):
    """Only nvme0n1 is erased, so the firmware might boot the old system from nvme1n1."""
    add_two_disks(install.server)
    install.server.partition("nvme0n1", 1, 1024, content=md_superblock(1))
    install.server.partition("nvme1n1", 1, 1024, content=md_superblock(1 if same_array else 2))
    install.insert(by_path=FIRST_DISK_PATH, erase="anything")
    shown = install.expect_install()
    warning = "nvme1n1 (MODEL X, serial S2) has another part of the old software RAID on nvme0n1"
    assert (warning in shown and "firmware may start" in shown) == same_array
    assert (warning in install.server.written("log")) == same_array


@pytest.mark.parametrize("link", ["at once", "late", "never"])
def test_usb_nic_of_bmc_is_not_the_default_nic(install, link):
    """eno0 is a USB NIC with link; ens1f0 gets its link at once, after a wait, or never.

    If no fixed NIC has a link, the dialog suggests eno1, the first of them.
    """
    server = install.server
    server.disk("nvme0n1", 894)
    server.nic("eno0", "02:00:00:00:00:01")
    (server.root / "sys/class/net/eno0/device").rmdir()
    (server.root / "sys/devices/usb1/1-14").mkdir(parents=True)
    (server.root / "sys/class/net/eno0/device").symlink_to(server.root / "sys/devices/usb1/1-14")
    install.make_server_unknown()
    server.write("sys/class/net/eno1/carrier", "0\n")
    carrier = server.root / "sys/class/net/ens1f0/carrier"
    if link == "at once":
        carrier.write_text("1\n")
    elif link == "late":
        server.program("sleep", f"echo 1 >{carrier}")
    install.start()
    shown = install.accept_defaults(r"Install\? ")
    assert "Install hypervisor-aabbcc." in shown
    assert f"through NIC {'eno1' if link == 'never' else 'ens1f0'} " in shown
    assert "eno0, MAC 02:00:00:00:00:01, link up, not a fixed Ethernet NIC" in shown


def test_server_with_known_serial_but_wrong_mac_is_recorded(fake_server, site_ks):
    """The installer refuses, but saves the hardware record even though the disk has data."""
    fake_server.dmi("HPE", "DL380", "CZ3001AAAA")
    fake_server.nic("eno1", "52:54:00:aa:bb:cc")
    fake_server.key()
    fake_server.disk("sda", 447, content=b"an old system")
    driver = InstallDriver(fake_server, None)
    driver.rendered = site_ks
    assert "This server has no NIC eno1 with MAC address" in driver.expect_refusal()
    assert list(fake_server.records()) == ["525400aabbcc.json"]


@pytest.mark.parametrize("install", ["kickstart"], indirect=True)
def test_no_warning_if_both_halves_of_an_old_mirror_are_erased(install):
    for disk in add_two_disks(install.server):
        install.server.partition(disk.name, 1, 1024, content=md_superblock(1))
    install.insert(raid=1, count=2, rule=(("type", "nvme"),), erase="anything")
    assert "WARNING" not in install.expect_install()


@pytest.mark.parametrize("is_known_node", [True, False])
@pytest.mark.parametrize("install", ["kickstart"], indirect=True)
def test_only_old_md_arrays_on_target_disk_are_stopped(install, is_known_node):
    """md126 and md127 use the target disk nvme0n1; md125 uses the other disk."""
    server = install.server
    add_two_disks(server)
    for partition, array in ((3, "md126"), (4, "md127")):
        server.partition("nvme0n1", partition, 100000, content=b"old")
        server.write(f"sys/block/nvme0n1/nvme0n1p{partition}/holders/{array}", "")
    server.write("sys/block/nvme1n1/holders/md125", "")
    server.program("mdadm", "")
    if is_known_node:
        install.insert(by_path=FIRST_DISK_PATH, erase="anything")
        install.expect_install()
    else:
        install.make_server_unknown()
        install.start()
        install.accept_defaults(r"Disk to install on:.*\]: $")
        for answer, question in (("1", "Type yes to ERASE"), ("yes", "Installing ")):
            install.console.expect.send(f"{answer}\n")
            install.accept_defaults(question)
        assert server.finish() == 0, server.log()
    stopped_arrays = [
        line.rpartition("/")[2] for line in server.calls().splitlines() if "--stop" in line
    ]
    assert stopped_arrays == ["md126", "md127"]
