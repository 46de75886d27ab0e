"""The record of an unknown machine on the install key."""

from __future__ import annotations

import sys

import pytest

from b2ct.model import RELEASES, ReleaseId
from tests.support.doubles.fake_server import SHELLS, script
from tests.support.installers.cases import EL_RELEASES, rendered_kickstart
from tests.support.installers.dialog import InstallerDialog

pytestmark = pytest.mark.integration

MACS = {"eno1": "52:54:00:aa:bb:cc", "eno2": "52:54:00:aa:bb:cd"}
PATH = "pci-0000:3b:00.0-nvme-1"


@pytest.fixture
def unknown(fake_server):
    """A server that no site knows, and its only console."""
    fake_server.dmi("HPE", 'ProLiant "DL380"\\', "CZ3001ZZZZ")
    fake_server.write("sys/class/dmi/id/bios_version", "U30\n")
    fake_server.write("proc/cpuinfo", "processor : 0\nmodel name : Xeon 6130\nprocessor : 1\n")
    fake_server.write("proc/meminfo", "MemTotal:       131072000 kB\n")
    fake_server.nic("eno1", MACS["eno1"])
    fake_server.nic("eno2", MACS["eno2"], link=False)
    fake_server.nic("usb0", "52:54:00:aa:bb:ff")
    device = fake_server.root / "sys/class/net/usb0/device"
    device.rmdir()
    (fake_server.root / "sys/devices/usb1/1-1").mkdir(parents=True)
    device.symlink_to(fake_server.root / "sys/devices/usb1/1-1")
    fake_server.key()
    fake_server.disk("nvme0n1", 894, model="KIOXIA CD6", serial="K1", by_path=PATH)
    fake_server.cmdline("console=ttyS0,115200n8")
    return fake_server, InstallerDialog(fake_server.console("ttyS0"))


def boot(unknown, text, shell="bash"):
    """Run %pre up to the first question."""
    machine, talk = unknown
    process = machine.start(text, shell)
    talk.expect_output("Which role should this server have?")
    process.kill()
    process.wait()
    return talk.console.before


@pytest.mark.parametrize("shell", SHELLS)
def test_the_record_is_there_before_the_first_question(unknown, site_ks, shell):
    machine, talk = unknown
    machine.start(script(site_ks, "%pre"), shell)
    talk.expect_output("b2ct: recorded as 1 on the USB key", "Which role should this server have?")
    assert machine.records() == {
        "525400aabbcc.json": {
            "b2ct_server": 1,
            "number": 1,
            "model": 'HPE ProLiant "DL380"\\',
            "serial": "CZ3001ZZZZ",
            "firmware": "U30, BIOS",
            "processor": "Xeon 6130",
            "threads": 2,
            "memory_mib": 128000,
            "board": "",
            "cards": [
                {"name": "eno1", "mac": MACS["eno1"], "link": True, "switch": "", "port": ""},
                {"name": "eno2", "mac": MACS["eno2"], "link": False, "switch": "", "port": ""},
            ],
            "disks": [
                {
                    "name": "nvme0n1",
                    "type": "nvme",
                    "size": 894 << 30,
                    "model": "KIOXIA CD6",
                    "serial": "K1",
                    "by_path": PATH,
                    "shared": "",
                }
            ],
        }
    }
    assert "mount -t vfat" in machine.calls() and "umount" in machine.calls()


@pytest.mark.parametrize("release", EL_RELEASES)
def test_every_installer_has_the_programs(unknown, release):
    machine, _ = unknown
    machine.installer = f"el{RELEASES[ReleaseId(release)].major}"
    boot(unknown, script(rendered_kickstart(release, None), "%pre"))
    assert list(machine.records()) == ["525400aabbcc.json"]


def test_a_machine_keeps_its_number(unknown, site_ks):
    machine, _ = unknown
    text = script(site_ks, "%pre")
    folder = machine.root / "volumes/sdz1/b2ct/servers"
    folder.mkdir(parents=True)
    other = '{\n  "number": 11,\n  "cards": [{"mac": "52:54:00:00:00:01"}]\n}\n'
    (folder / "525400000001.json").write_text(other)
    (folder / "525400000002.json.new").write_text("the key was pulled here")
    boot(unknown, text)
    assert machine.records()["525400aabbcc.json"]["number"] == 12
    # Its first card has been replaced: the second one tells which record is its own.
    machine.write("sys/class/net/eno1/address", "52:54:00:11:11:11\n")
    boot(unknown, text)
    records = machine.records()
    assert {name: record["number"] for name, record in records.items()} == {
        "525400000001.json": 11,
        "525400aabbcc.json": 12,
    }
    assert records["525400aabbcc.json"]["cards"][0]["mac"] == "52:54:00:11:11:11"
    assert (folder / "525400000001.json").read_text() == other


def test_a_key_that_the_installer_has_mounted(unknown, site_ks):
    machine, _ = unknown
    machine.write("proc/mounts", "/dev/sdz1 /run/install/repo vfat rw,relatime 0 0\n")
    boot(unknown, script(site_ks, "%pre"))
    assert list((machine.root / "run/install/repo/b2ct/servers").iterdir())
    place = machine.root / "run/install/repo"
    remounts = [line for line in machine.calls().splitlines() if "mount" in line]
    assert remounts == [f"mount -o remount,rw {place}", f"mount -o remount,ro {place}"]


def test_a_medium_that_cannot_be_written_to(unknown, site_ks):
    machine, talk = unknown
    machine.program("mount", "echo 'wrong fs type' >&2; exit 32")
    machine.start(script(site_ks, "%pre"))
    talk.expect_output(
        "this server could not be recorded: the USB key or ISO is not writable",
        "serial number CZ3001ZZZZ; eno1 has MAC 52:54:00:aa:bb:cc; eno2 has MAC",
        "Which role",
    )


def test_a_full_key_keeps_the_old_record(unknown, site_ks):
    machine, talk = unknown
    text = script(site_ks, "%pre")
    boot(unknown, text)
    before = machine.records()
    # What print_record writes ends in the middle.
    cut = text.replace('print_record "$number" >', 'print_record "$number" | head -c 300 >')
    assert cut != text
    machine.start(cut)
    talk.expect_output("this server could not be recorded")
    assert machine.records() == before


def test_the_address_of_the_management_board(unknown, site_ks):
    machine, _ = unknown
    machine.program("modprobe", "exit 0")
    told = "IP Address Source : Static\\nIP Address     : 10.9.0.7\\nSubnet Mask : 255.0.0.0\\n"
    machine.program("ipmitool", f"printf '{told}'")
    boot(unknown, script(site_ks, "%pre"))
    assert machine.records()["525400aabbcc.json"]["board"] == "10.9.0.7"


def test_a_known_server_with_another_card_is_recorded(fake_server, site_ks):
    """`b2ct discover` then says which address is wrong in site.yml."""
    fake_server.dmi("HPE", "DL380", "CZ3001AAAA")
    fake_server.nic("eno1", "52:54:00:20:00:11")
    fake_server.nic("eno2", "52:54:00:99:99:99")
    fake_server.key()
    fake_server.disk("sda", 447)
    fake_server.cmdline("console=ttyS0")
    talk = InstallerDialog(fake_server.console("ttyS0"))
    fake_server.start(script(site_ks, "%pre"))
    talk.expect_output(
        "recorded as 1", "This server has no NIC eno2 with MAC address 52:54:00:20:00:12"
    )
    assert list(fake_server.records()) == ["525400200011.json"]


def test_a_known_server_is_not_recorded(fake_server, site_ks):
    fake_server.nic("eno1", "52:54:00:20:01:11")
    fake_server.nic("ens1f0", "aa:00:00:00:00:01")
    fake_server.nic("ens1f1", "aa:00:00:00:00:02")
    fake_server.key()
    fake_server.disk("nvme0n1", 894)
    fake_server.start(script(site_ks, "%pre"))
    assert fake_server.finish() == 0, fake_server.log()
    assert not list((fake_server.root / "volumes/sdz1").iterdir())


#: The installer's Python in a network of its own, with a switch at the other end of the cable.
_CABLED_PYTHON = """\
PATH=/usr/sbin:/usr/bin:/sbin:/bin
exec unshare --user --map-root-user --net sh -c '
ip link add eno1 index 7 type veth peer name port0
ip link set port0 up && ip link set eno1 up
{python} "$0" &
exec {python} "$@"' {switch} "$@"
"""
_SWITCH = """\
import socket, time
def value(kind, content):
    return bytes([kind << 1, len(content)]) + content
port = socket.socket(socket.AF_PACKET, socket.SOCK_RAW)
port.bind(("port0", 0))
frame = bytes.fromhex("0180c200000e 5254000000ff 88cc") + {values} + value(0, b"")
for _ in range(50):
    port.send(frame)
    time.sleep(0.2)
"""
_ADDRESS = 'value(1, b"\\4RT\\0\\0\\0\\xff")'


@pytest.mark.parametrize(
    ("values", "switch", "port"),
    [
        (f'{_ADDRESS} + value(2, b"\\5Gi1/0/7") + value(5, b"rack 3")', "rack 3", "Gi1/0/7"),
        (f'{_ADDRESS} + value(2, b"\\3RT\\0\\0\\0\\1")', "52:54:00:00:00:ff", "52:54:00:00:00:01"),
        (f'{_ADDRESS} + value(2, b"\\3RT\\0\\0\\0\\1") + value(4, b"7")', "52:54:00:00:00:ff", "7"),
        ('value(2, b"")', "", ""),
    ],
)
def test_the_switch_and_its_port(unknown, site_ks, values, switch, port):
    machine, _ = unknown
    machine.write("sys/class/net/eno1/ifindex", "7\n")
    machine.write("switch.py", _SWITCH.format(values=values))
    python = _CABLED_PYTHON.format(python=sys.executable, switch=machine.root / "switch.py")
    machine.program("python3", python)
    boot(unknown, script(site_ks, "%pre"))
    card = machine.records()["525400aabbcc.json"]["cards"][0]
    assert (card["switch"], card["port"]) == (switch, port)
