"""Test the hardware record that %pre saves on the USB key for an unknown server."""

from __future__ import annotations

import sys

import pytest

from b2ct.model import RELEASES, ReleaseId
from tests.support.doubles.fake_server import SHELLS, script
from tests.support.installers.cases import EL_RELEASES, rendered_kickstart
from tests.support.installers.dialog import InstallerDialog

pytestmark = pytest.mark.integration

MACS = {"eno1": "52:54:00:aa:bb:cc", "eno2": "52:54:00:aa:bb:cd"}
DISK_PATH = "pci-0000:3b:00.0-nvme-1"


@pytest.fixture
def server_and_dialog(fake_server):
    """Return a server that is not in the site file, and the dialog on its only console."""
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
    fake_server.disk("nvme0n1", 894, model="KIOXIA CD6", serial="K1", by_path=DISK_PATH)
    fake_server.cmdline("console=ttyS0,115200n8")
    return fake_server, InstallerDialog(fake_server.console("ttyS0"))


def run_to_first_question(unknown, pre_script, shell="bash"):
    """Run %pre until its first question, kill it, and return the console output.

    ``unknown`` is the value of the ``server_and_dialog`` fixture.
    """
    server, dialog = unknown
    process = server.start(pre_script, shell)
    dialog.expect_output("Which role should this server have?")
    process.kill()
    process.wait()
    return dialog.console.before


@pytest.mark.parametrize("shell", SHELLS)
def test_hardware_record_is_saved_before_first_question(server_and_dialog, site_ks, shell):
    """A server that is not in site.yml is recorded on the USB key, for ``b2ct discover``.

    ``cards`` lists the NICs, without the USB one. ``board`` is the BMC's address.
    """
    server, dialog = server_and_dialog
    server.start(script(site_ks, "%pre"), shell)
    dialog.expect_output(
        "b2ct: recorded as 1 on the USB key", "Which role should this server have?"
    )
    assert server.records() == {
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
                    "by_path": DISK_PATH,
                    "shared": "",
                }
            ],
        }
    }
    assert "mount -t vfat" in server.calls() and "umount" in server.calls()


@pytest.mark.parametrize("release", EL_RELEASES)
def test_record_is_saved_with_programs_of_every_el_installer(server_and_dialog, release):
    server, _ = server_and_dialog
    server.installer = f"el{RELEASES[ReleaseId(release)].major}"
    run_to_first_question(server_and_dialog, script(rendered_kickstart(release, None), "%pre"))
    assert list(server.records()) == ["525400aabbcc.json"]


def test_server_gets_next_record_number_and_keeps_it(server_and_dialog, site_ks):
    """The USB key already has hardware record 11, and a half-written file that is ignored."""
    server, _ = server_and_dialog
    pre_script = script(site_ks, "%pre")
    folder = server.root / "volumes/sdz1/b2ct/servers"
    folder.mkdir(parents=True)
    other_record = '{\n  "number": 11,\n  "cards": [{"mac": "52:54:00:00:00:01"}]\n}\n'
    (folder / "525400000001.json").write_text(other_record)
    (folder / "525400000002.json.new").write_text("the key was pulled here")
    run_to_first_question(server_and_dialog, pre_script)
    assert server.records()["525400aabbcc.json"]["number"] == 12
    # The first NIC is replaced: the second one still identifies the server's record.
    server.write("sys/class/net/eno1/address", "52:54:00:11:11:11\n")
    run_to_first_question(server_and_dialog, pre_script)
    records = server.records()
    assert {name: record["number"] for name, record in records.items()} == {
        "525400000001.json": 11,
        "525400aabbcc.json": 12,
    }
    assert records["525400aabbcc.json"]["cards"][0]["mac"] == "52:54:00:11:11:11"
    assert (folder / "525400000001.json").read_text() == other_record


def test_mounted_usb_key_is_remounted_writable_for_the_record(server_and_dialog, site_ks):
    """After saving the hardware record, %pre makes the USB key read-only."""
    server, _ = server_and_dialog
    server.write("proc/mounts", "/dev/sdz1 /run/install/repo vfat rw,relatime 0 0\n")
    run_to_first_question(server_and_dialog, script(site_ks, "%pre"))
    assert list((server.root / "run/install/repo/b2ct/servers").iterdir())
    mount_point = server.root / "run/install/repo"
    remounts = [line for line in server.calls().splitlines() if "mount" in line]
    assert remounts == [f"mount -o remount,rw {mount_point}", f"mount -o remount,ro {mount_point}"]


def test_unwritable_usb_key_shows_serial_and_macs_on_console(server_and_dialog, site_ks):
    server, dialog = server_and_dialog
    server.program("mount", "echo 'wrong fs type' >&2; exit 32")
    server.start(script(site_ks, "%pre"))
    dialog.expect_output(
        "this server could not be recorded: the USB key or ISO is not writable",
        "serial number CZ3001ZZZZ; eno1 has MAC 52:54:00:aa:bb:cc; eno2 has MAC",
        "Which role",
    )


def test_truncated_write_to_full_usb_key_keeps_old_record(server_and_dialog, site_ks):
    server, dialog = server_and_dialog
    pre_script = script(site_ks, "%pre")
    run_to_first_question(server_and_dialog, pre_script)
    before = server.records()
    # Truncate the output of print_record, as a full USB key would.
    truncating_script = pre_script.replace(
        'print_record "$number" >', 'print_record "$number" | head -c 300 >'
    )
    assert truncating_script != pre_script
    server.start(truncating_script)
    dialog.expect_output("this server could not be recorded")
    assert server.records() == before


def test_record_has_bmc_address_from_ipmitool(server_and_dialog, site_ks):
    """The hardware record calls the BMC's address ``board``."""
    server, _ = server_and_dialog
    server.program("modprobe", "exit 0")
    ipmitool_output = (
        "IP Address Source : Static\\nIP Address     : 10.9.0.7\\nSubnet Mask : 255.0.0.0\\n"
    )
    server.program("ipmitool", f"printf '{ipmitool_output}'")
    run_to_first_question(server_and_dialog, script(site_ks, "%pre"))
    assert server.records()["525400aabbcc.json"]["board"] == "10.9.0.7"


def test_known_server_with_replaced_nic_is_recorded(fake_server, site_ks):
    """The record lets ``b2ct discover`` report which MAC address in site.yml is wrong."""
    fake_server.dmi("HPE", "DL380", "CZ3001AAAA")
    fake_server.nic("eno1", "52:54:00:20:00:11")
    fake_server.nic("eno2", "52:54:00:99:99:99")
    fake_server.key()
    fake_server.disk("sda", 447)
    fake_server.cmdline("console=ttyS0")
    dialog = InstallerDialog(fake_server.console("ttyS0"))
    fake_server.start(script(site_ks, "%pre"))
    dialog.expect_output(
        "recorded as 1", "This server has no NIC eno2 with MAC address 52:54:00:20:00:12"
    )
    assert list(fake_server.records()) == ["525400200011.json"]


def test_a_known_server_is_not_recorded(fake_server, site_ks):
    """The server matches node1, so no hardware record is saved on the USB key (sdz1)."""
    fake_server.nic("eno1", "52:54:00:20:01:11")
    fake_server.nic("ens1f0", "aa:00:00:00:00:01")
    fake_server.nic("ens1f1", "aa:00:00:00:00:02")
    fake_server.key()
    fake_server.disk("nvme0n1", 894)
    fake_server.start(script(site_ks, "%pre"))
    assert fake_server.finish() == 0, fake_server.log()
    assert not list((fake_server.root / "volumes/sdz1").iterdir())


#: Runs the installer's Python in its own network namespace, with a fake switch on eno1's veth peer.
_PYTHON_IN_NETNS = """\
PATH=/usr/sbin:/usr/bin:/sbin:/bin
exec unshare --user --map-root-user --net sh -c '
ip link add eno1 index 7 type veth peer name port0
ip link set port0 up && ip link set eno1 up
{python} "$0" &
exec {python} "$@"' {switch} "$@"
"""
_FAKE_LLDP_SWITCH = """\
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
_CHASSIS_ID_TLV = 'value(1, b"\\4RT\\0\\0\\0\\xff")'


@pytest.mark.parametrize(
    ("tlvs", "switch", "port"),
    [
        (f'{_CHASSIS_ID_TLV} + value(2, b"\\5Gi1/0/7") + value(5, b"rack 3")', "rack 3", "Gi1/0/7"),
        (
            f'{_CHASSIS_ID_TLV} + value(2, b"\\3RT\\0\\0\\0\\1")',
            "52:54:00:00:00:ff",
            "52:54:00:00:00:01",
        ),
        (
            f'{_CHASSIS_ID_TLV} + value(2, b"\\3RT\\0\\0\\0\\1") + value(4, b"7")',
            "52:54:00:00:00:ff",
            "7",
        ),
        ('value(2, b"")', "", ""),
    ],
)
def test_record_has_switch_and_port_from_lldp(server_and_dialog, site_ks, tlvs, switch, port):
    """A fake switch sends an LLDP frame with these TLVs to eno1.

    The system name (type 5) is preferred to the chassis ID (1), and the port description (4) to a
    port ID (2) that is a MAC address. The last frame has no usable value.
    """
    server, _ = server_and_dialog
    server.write("sys/class/net/eno1/ifindex", "7\n")
    server.write("switch.py", _FAKE_LLDP_SWITCH.format(values=tlvs))
    python = _PYTHON_IN_NETNS.format(python=sys.executable, switch=server.root / "switch.py")
    server.program("python3", python)
    run_to_first_question(server_and_dialog, script(site_ks, "%pre"))
    nic = server.records()["525400aabbcc.json"]["cards"][0]
    assert (nic["switch"], nic["port"]) == (switch, port)
