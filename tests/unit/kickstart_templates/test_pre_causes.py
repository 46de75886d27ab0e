"""Servers on which an installation goes wrong: kickstart and system image name the real cause."""

from __future__ import annotations

import json
import os
import struct
import subprocess
import uuid
from functools import cache

import pexpect
import pytest

from b2ct.model import RELEASES, ReleaseId
from b2ct.render import NoHashes, render_site
from tests.support.doubles.fake_server import real_pv, script
from tests.support.installers.debian_installer import disk_ends_digest
from tests.support.installers.image_step import installer, preseed  # noqa: F401 - fixtures
from tests.support.installers.preseed import debian_site, embedded_script

pytestmark = pytest.mark.integration

FIRST = "pci-0000:3b:00.0-nvme-1"
ID = "scsi-2a1b2c3d400d00000"
#: The marks by which libblkid knows the members of such arrays: bytes from the end, and content.
MARKS = {
    "isw": (1024, b"Intel Raid ISM Cfg Sig. 1.1.00"),
    "ddf": (512, b"\xde\x11\xde\x11" + bytes(28) + b"01.02.00"),
}


@cache
def medium(release, *disk):
    """Render the text of a site whose hypervisors have this ``disk:``."""
    values = {key: dict(value) if key == "rule" else value for key, value in disk}
    site = debian_site(release, hardware__hypervisor__disk=values, install__ask_timeout=60)
    return render_site(site, RELEASES[release], NoHashes())


class Server:
    """node1 of the example site, with a kickstart or with a system image on its key."""

    def __init__(self, machine, image):
        self.machine = machine
        self.image = image
        self.console = machine.console("ttyS0")
        machine.cmdline("console=ttyS0,115200n8")
        machine.program("blkid", 'exec /usr/sbin/blkid -c /dev/null "$@"')

    def insert(self, **disk):
        """Put in a key with this ``disk:``; return the mark that it leaves on a volume group."""
        release = ReleaseId.DEBIAN_13 if self.image else ReleaseId.ALMALINUX_9
        self.key = medium(release, *disk.items())
        self.machine.write("preseed.cfg" if self.image else "run/install/ks.cfg", self.key.text)
        return self.key.sha256[:16].encode()

    def start(self):
        if self.image:
            self.image.script = embedded_script(self.key.text)
            self.machine.write("tmp/b2ct/script", self.image.script)
            self.image.start("image")
        else:
            self.machine.start(script(self.key, "%pre"))

    def until(self, text):
        """Return what the console shows before ``text``, as one line."""
        self.console.expect.expect_exact(text)
        return " ".join(self.console.expect.before.split())

    def refuses(self):
        """Return the message of an installation that stops before it has changed a disk."""
        self.start()
        while self.console.expect.expect(["No disk has been changed", pexpect.TIMEOUT], 0.2):
            assert self.machine.process.poll() is None, self.machine.log()
        message = self.until("Press Enter to leave the installer.")
        self.console.expect.send("\n")
        assert self.machine.finish() == 1
        assert "sfdisk" not in self.machine.calls()
        assert self.image or not (self.machine.root / "tmp/b2ct/storage.ks").exists()
        return message

    def installs(self):
        """Return what the console shows before the installation on nvme0n1 begins."""
        self.start()
        before = self.until("installing on nvme0n1")
        assert self.machine.finish() == 0, self.machine.log()
        return before

    def become_unknown(self):
        self.machine.write("sys/class/net/eno1/address", "52:54:00:aa:bb:cc\n")
        self.machine.program("sleep", "exit 0")
        self.insert(by_path=FIRST)

    def take_defaults(self, until):
        """Press Enter at each question; return what the console shows before ``until``."""
        seen = ""
        while self.console.expect.expect([until, r"\]: $"]):
            seen += self.console.expect.before
            self.console.expect.send("\n")
        return " ".join((seen + self.console.expect.before).split())


@pytest.fixture(params=["kickstart", "image"])
def server(request, fake_server):
    if request.param == "image":
        return Server(fake_server, request.getfixturevalue("installer"))
    fake_server.nic("eno1", "52:54:00:20:01:11")
    fake_server.nic("ens1f0", "aa:00:00:00:00:01", link=False)
    fake_server.nic("ens1f1", "aa:00:00:00:00:02", link=False)
    fake_server.key()
    return Server(fake_server, None)


def two_disks(machine):
    machine.disk("nvme0n1", 894, serial="S1", by_path=FIRST)
    machine.disk("nvme1n1", 894, serial="S2")
    return [machine.root / "dev" / name for name in ("nvme0n1", "nvme1n1")]


def firmware_raid(machine, kind="isw"):
    members = two_disks(machine)
    offset, mark = MARKS[kind]
    for member in members:
        with member.open("r+b") as device:
            device.seek(-offset, os.SEEK_END)
            device.write(mark)
    return members


def installed(machine, mark):
    machine.disk("nvme0n1", 894, by_path=FIRST)
    machine.partition("nvme0n1", 1, 1024)
    machine.partition("nvme0n1", 2, 400000, content=real_pv().replace(b"0123456789abcdef", mark))
    tags = f"b2ct-site-example,b2ct-kickstart-{mark.decode()}"
    machine.program("pvs", f'case "$*" in *vg_tags*) echo {tags} ;; *vg_name*) echo b2ct ;; esac')


def half_of(array):
    """Return the beginning of a member of Linux's own RAID, with a superblock of version 1.2."""
    block = bytearray(256)
    struct.pack_into("<II8x16s", block, 0, 0xA92B4EFC, 1, uuid.UUID(int=array).bytes)
    struct.pack_into("<Q", block, 144, 8)
    total = sum(struct.unpack("<64I", block))
    struct.pack_into("<I", block, 216, (total & 0xFFFFFFFF) + (total >> 32))
    return bytes(4096) + block


def test_a_key_that_was_left_in(server):
    installed(server.machine, server.insert(by_path=FIRST))
    message = server.refuses()
    assert "This installer has already installed node1 on disk nvme0n1" in message
    assert "Remove the USB key or ISO and restart" in message and "empty the disk" not in message


def test_a_key_that_was_left_in_asks_even_if_the_disk_has_got_a_further_partition(server):
    installed(server.machine, server.insert(by_path=FIRST, erase="anything"))
    server.machine.partition("nvme0n1", 3, 400000, content=b"data")
    server.start()
    assert "This installer has already installed node1" in server.until("Your answer: ")


@pytest.mark.parametrize(
    ("kind", "disk"),
    [
        ("isw", {"by_path": FIRST}),
        ("isw", {"by_path": FIRST, "erase": "anything"}),
        ("ddf", {"serial": "S2", "erase": "anything"}),
    ],
)
def test_a_member_of_the_firmwares_raid_is_never_erased(server, kind, disk):
    members = firmware_raid(server.machine, kind)
    before = [disk_ends_digest(member) for member in members]
    server.insert(**disk)
    message = server.refuses()
    assert f"it belongs to a RAID of the firmware ({kind})" in message
    assert "Delete the array in the setup of the firmware" in message
    assert "Change erase:" not in message and "Name another one" not in message
    assert [disk_ends_digest(member) for member in members] == before


def test_a_rule_that_means_the_array_does_not_take_the_disk_beside_it(server):
    firmware_raid(server.machine)
    server.machine.disk("nvme2n1", 894, content=b"results")
    server.insert(rule=(("type", "nvme"),), erase="anything")
    assert "is nvme0n1: it belongs to a RAID of the firmware" in server.refuses()


@pytest.mark.parametrize("kind", MARKS)
def test_the_remedy_for_an_old_mark_works(server, kind):
    members = firmware_raid(server.machine, kind)
    subprocess.run(["/usr/sbin/wipefs", "--all", "--quiet", *members], check=True)
    server.insert(by_path=FIRST, erase="anything")
    server.installs()


def test_an_unknown_server_is_not_offered_the_members(server):
    firmware_raid(server.machine)
    server.become_unknown()
    server.start()
    shown = server.take_defaults("Press Enter to leave")
    assert "No disk of this server is suitable" in shown and "Delete the array" in shown
    (record,) = server.machine.root.rglob("525400aabbcc.json")
    assert json.loads(record.read_text())["disks"] == []


@pytest.mark.parametrize("disk", [{"by_id": ID}, {"serial": "A1B2C3D4"}])
def test_a_named_disk_that_calls_itself_removable_is_used(server, disk):
    server.machine.disk("nvme0n1", 894, removable=True, serial="A1B2C3D4", by_id=ID)
    server.insert(**disk)
    server.installs()


@pytest.mark.parametrize("disk", [{"by_path": FIRST}, {"rule": (("type", "nvme"),)}])
def test_no_place_or_rule_chooses_a_removable_disk(server, disk):
    server.machine.disk("nvme0n1", 894, removable=True, by_path=FIRST)
    server.insert(**disk)
    message = server.refuses()
    assert "it calls itself removable" in message and "by_id or serial" in message
    assert "Other servers" not in message


def test_a_named_usb_disk_is_still_refused(server):
    server.machine.disk("sda", 894, removable=True, serial="A1B2C3D4", bus="pci0/usb2/2-1/host4")
    server.insert(serial="A1B2C3D4")
    assert "it is a USB device" in server.refuses()


def test_no_fixed_disk_is_seen(server):
    for place, kind in (("00:17.0", "010601"), ("03:00.0", "010400"), ("04:00.0", "030000")):
        for name, value in (("class", kind), ("vendor", "1000"), ("device", "0079")):
            server.machine.write(f"sys/bus/pci/devices/0000:{place}/{name}", f"0x{value}\n")
    (server.machine.root / "sys/bus/pci/devices/0000:00:17.0/driver").mkdir()
    server.insert(by_path=FIRST)
    message = server.refuses()
    assert "The installer sees no fixed disk" in message and "Correct disk:" not in message
    assert all(cause in message for cause in ("no driver", "mode", "no RAID volume"))
    assert message.endswith("without a driver: 0000:03:00.0 (1000:0079)")


@pytest.mark.parametrize("same_array", [True, False])
def test_the_other_half_of_an_old_mirror(server, same_array):
    two_disks(server.machine)
    server.machine.partition("nvme0n1", 1, 1024, content=half_of(1))
    server.machine.partition("nvme1n1", 1, 1024, content=half_of(1 if same_array else 2))
    server.insert(by_path=FIRST, erase="anything")
    shown = server.installs()
    warning = "nvme1n1 (MODEL X, serial S2) has another part of the old software RAID on nvme0n1"
    assert (warning in shown and "firmware may start" in shown) == same_array
    assert (warning in server.machine.written("log")) == same_array


@pytest.mark.parametrize("link", ["at once", "late", "never"])
def test_the_usb_card_of_the_board_is_not_the_default(server, link):
    machine = server.machine
    machine.disk("nvme0n1", 894)
    machine.nic("eno0", "02:00:00:00:00:01")
    (machine.root / "sys/class/net/eno0/device").rmdir()
    (machine.root / "sys/devices/usb1/1-14").mkdir(parents=True)
    (machine.root / "sys/class/net/eno0/device").symlink_to(machine.root / "sys/devices/usb1/1-14")
    server.become_unknown()
    machine.write("sys/class/net/eno1/carrier", "0\n")
    carrier = machine.root / "sys/class/net/ens1f0/carrier"
    if link == "at once":
        carrier.write_text("1\n")
    elif link == "late":
        machine.program("sleep", f"echo 1 >{carrier}")
    server.start()
    shown = server.take_defaults(r"Install\? ")
    assert "Install hypervisor-aabbcc." in shown
    assert f"through NIC {'eno1' if link == 'never' else 'ens1f0'} " in shown
    assert "eno0, MAC 02:00:00:00:00:01, link up, not a fixed Ethernet NIC" in shown


def test_a_server_with_the_serial_number_of_a_node_is_recorded_whatever_is_on_its_disk(
    fake_server, site_ks
):
    fake_server.dmi("HPE", "DL380", "CZ3001AAAA")
    fake_server.nic("eno1", "52:54:00:aa:bb:cc")
    fake_server.key()
    fake_server.disk("sda", 447, content=b"an old system")
    server = Server(fake_server, None)
    server.key = site_ks
    assert "This server has no NIC eno1 with MAC address" in server.refuses()
    assert list(fake_server.records()) == ["525400aabbcc.json"]


@pytest.mark.parametrize("server", ["kickstart"], indirect=True)
def test_no_warning_if_both_halves_of_an_old_mirror_are_erased(server):
    for disk in two_disks(server.machine):
        server.machine.partition(disk.name, 1, 1024, content=half_of(1))
    server.insert(raid=1, count=2, rule=(("type", "nvme"),), erase="anything")
    assert "WARNING" not in server.installs()


@pytest.mark.parametrize("known", [True, False])
@pytest.mark.parametrize("server", ["kickstart"], indirect=True)
def test_old_arrays_on_a_single_disk_are_stopped(server, known):
    machine = server.machine
    two_disks(machine)
    for number, array in ((3, "md126"), (4, "md127")):
        machine.partition("nvme0n1", number, 100000, content=b"old")
        machine.write(f"sys/block/nvme0n1/nvme0n1p{number}/holders/{array}", "")
    machine.write("sys/block/nvme1n1/holders/md125", "")
    machine.program("mdadm", "")
    if known:
        server.insert(by_path=FIRST, erase="anything")
        server.installs()
    else:
        server.become_unknown()
        server.start()
        server.take_defaults(r"Disk to install on:.*\]: $")
        for answer, question in (("1", "Type yes to ERASE"), ("yes", "Installing ")):
            server.console.expect.send(f"{answer}\n")
            server.take_defaults(question)
        assert machine.finish() == 0, machine.log()
    stops = [line.rpartition("/")[2] for line in machine.calls().splitlines() if "--stop" in line]
    assert stops == ["md126", "md127"]
