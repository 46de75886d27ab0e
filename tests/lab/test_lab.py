"""The lab itself: its two nodes match site.yml, share a disk, and support fault injection."""

from __future__ import annotations

import json
import subprocess
import sys
import time
from functools import partial
from pathlib import Path

import pytest

from b2ct.errors import B2ctError
from b2ct.lab.inventory import INVENTORY_FOLDER
from b2ct.lab.lab import Lab
from tests.lab import runs
from tests.lab.conftest import MakeLab, StepTimer, qemu_cpu_s

pytestmark = pytest.mark.lab

WWID = "350000b2c70000001"
until = partial(runs.until, pause_s=0.3)


@pytest.fixture(scope="module")
def lab(make_lab: MakeLab) -> Lab:
    return make_lab("pair")


def output_of(lab: Lab, node: str, command: str) -> str:
    """Run a command on a node, assert that it succeeds, and return its output."""
    result = lab.run(node, command)
    assert result.returncode == 0, f"{node}: {command}: {result.stderr}"
    return result.stdout.strip()


def test_nodes_have_site_names_and_addresses_and_unique_ids(lab: Lab) -> None:
    """The nodes share one image, yet each needs a correct clock and its own random state."""
    for name, address in (("node1", "10.77.0.21"), ("node2", "10.77.0.22")):
        assert output_of(lab, name, "hostname") == name
        assert output_of(lab, name, "hostname -f") == f"{name}.lab.example.org"
        interfaces = json.loads(output_of(lab, name, "ip -j -4 address show dev lan0"))
        assert [info["local"] for info in interfaces[0]["addr_info"]] == [address]
        node_time = float(output_of(lab, name, "date +%s"))
        assert abs(node_time - time.time()) < 30
    systemd_ids = {output_of(lab, name, "cat /etc/machine-id") for name in ("node1", "node2")}
    assert len(systemd_ids) == 2
    random_uuids = {
        output_of(lab, name, "cat /proc/sys/kernel/random/uuid") for name in ("node1", "node2")
    }
    assert len(random_uuids) == 2


def test_libvirt_sees_the_same_firmware_uuid_on_all_nodes(lab: Lab) -> None:
    """Like some real mainboards, the nodes share one UUID; libvirtd.conf must not hide that."""
    uuids = {
        output_of(lab, name, "cat /sys/class/dmi/id/product_uuid") for name in ("node1", "node2")
    }
    assert len(uuids) == 1
    assert "\nhost_uuid" not in output_of(lab, "node1", "cat /etc/libvirt/libvirtd.conf")


def test_logged_message_appears_in_the_node_journal(lab: Lab) -> None:
    output = output_of(
        lab,
        "node1",
        "logger -t b2ct-here found; journalctl --sync; journalctl -b -t b2ct-here -o cat",
    )
    assert output == "found"


def test_admin_logs_in_by_key_and_has_passwordless_sudo(lab: Lab) -> None:
    argv = [*lab.ssh_argv("node1"), "id -un; sudo -n id -un"]
    result = subprocess.run(argv, capture_output=True, text=True, check=True)
    assert result.stdout.split() == ["ada", "root"]


def test_nodes_reach_each_other_on_both_networks(lab: Lab) -> None:
    for address in ("10.77.0.22", "10.78.0.22"):
        output_of(lab, "node1", f"ping -c 2 -W 5 {address}")
    # The default route is the site's. Destinations outside the site still go out through the host.
    assert "via 10.77.0.1 dev lan0" in output_of(lab, "node1", "ip route show default")
    assert "dev lab0" in output_of(lab, "node1", "ip route get 192.0.2.1")


def test_both_nodes_see_the_same_lun_over_two_paths(lab: Lab) -> None:
    for name in ("node1", "node2"):
        rows = json.loads(output_of(lab, name, "lsblk -J -S -o NAME,SERIAL,WWN"))["blockdevices"]
        assert [row["wwn"] for row in rows] == ["0x50000b2c70000001"] * 2
        wwids = output_of(
            lab, name, "for d in sda sdb; do /lib/udev/scsi_id -g -u -d /dev/$d; done"
        )
        assert wwids.split() == [WWID, WWID]
    output_of(lab, "node1", "echo from-node1 | dd of=/dev/sda bs=512 seek=8 conv=sync oflag=direct")
    sector_text = output_of(
        lab, "node2", "dd if=/dev/sdb bs=512 skip=8 count=1 iflag=direct | tr -d '\\0'"
    )
    assert sector_text.strip() == "from-node1"
    output_of(lab, "node1", "mkdir -p /etc/multipath; printf 'defaults {\\nfind_multipaths"
                            " no\\n}\\n"
              "blacklist {\\ndevnode \"^vd\"\\n}\\n' >/etc/multipath.conf; multipath")  # fmt: skip
    multipath_output = output_of(lab, "node1", "multipath -ll")
    assert WWID in multipath_output
    assert len([line for line in multipath_output.splitlines() if " sd" in line]) == 2


def test_logical_volume_for_drbd_exists(lab: Lab) -> None:
    """The lab creates the volumes with the purpose ``drbd``, as the installer would."""
    assert output_of(lab, "node2",
                     "lvs --noheadings -o vg_name,lv_name,lv_size --units m").split() == [
        "b2ct", "database", "64.00m",
    ]  # fmt: skip


def test_cluster_services_are_installed_but_disabled_and_inactive(lab: Lab) -> None:
    units = "corosync pacemaker dlm lvmlockd heartbeat drbd multipathd iscsid mariadb keepalived"
    output = lab.run("node1", f"systemctl is-enabled {units}; systemctl is-active {units}").stdout
    states = output.split()
    assert states[:10] == ["disabled"] * 10
    assert "active" not in states[10:]
    output_of(lab, "node1", "modprobe -a dlm gfs2 drbd dm_multipath softdog")


def test_pulled_cable_drops_only_that_link_until_plugged_in(lab: Lab) -> None:
    lab.pull("node1", "lan1")
    try:
        until(
            "no carrier", lambda: output_of(lab, "node1", "cat /sys/class/net/lan1/carrier") == "0"
        )
        assert lab.run("node1", "ping -c 1 -W 2 10.78.0.22").returncode != 0
        output_of(lab, "node1", "ping -c 1 -W 5 10.77.0.22")
    finally:
        lab.plug("node1", "lan1")
    until("ping", lambda: lab.run("node1", "ping -c 1 -W 2 10.78.0.22").returncode == 0)
    with pytest.raises(B2ctError, match="lan7"):
        lab.pull("node1", "lan7")


def test_frozen_node_is_unreachable_until_thawed(lab: Lab) -> None:
    lab.freeze("node2")
    assert lab.run("node1", "ping -c 1 -W 2 10.77.0.22").returncode != 0
    assert lab.power("node2", "status") == "on"
    lab.thaw("node2")
    until("ping", lambda: lab.run("node1", "ping -c 1 -W 2 10.77.0.22").returncode == 0)


def test_broken_disk_path_returns_io_errors_until_repaired(lab: Lab) -> None:
    """Break one of the LUN's two paths, and then the node's local disk (``own``, vdb)."""
    read_command = "dd if=/dev/{} of=/dev/null bs=512 count=1 iflag=direct"
    # Which path is sda depends on which answers the kernel first.
    paths = ("sda", "sdb")
    lab.break_disk("node2", "lun0-path1")
    errors = [lab.run("node2", read_command.format(path)).stderr for path in paths]
    assert sorted("Input/output error" in error for error in errors) == [False, True]
    lab.mend_disk("node2", "lun0-path1")
    for path in paths:
        output_of(lab, "node2", read_command.format(path))
    lab.break_disk("node2", "own")
    assert "Input/output error" in lab.run("node2", read_command.format("vdb")).stderr
    lab.mend_disk("node2", "own")
    output_of(lab, "node2", read_command.format("vdb"))


def test_ansible_reaches_the_nodes(lab: Lab) -> None:
    inventory = lab.folder / INVENTORY_FOLDER / "site.yml"
    result = subprocess.run(
        [sys.executable, "-m", "ansible", "adhoc", "-i", str(inventory), "all", "--become",
         "-m", "ansible.builtin.command", "-a", "id -un"],
        capture_output=True, text=True, cwd=Path(__file__).parents[2], check=False,
    )  # fmt: skip
    assert result.returncode == 0, result.stdout + result.stderr
    assert result.stdout.count("root") == 2


def test_node_fences_its_peer_which_boots_again_with_its_data(
    lab: Lab, lab_clock: StepTimer
) -> None:
    """node1 powers node2 off and on with the lab's fence agent.

    The agent's status is 2 for a node that is off, and a repeated "off" succeeds. A cable pulled
    beforehand stays pulled after the boot.
    """
    lab.pull("node2", "lan1")
    fence_command = "printf 'action=%s\\nplug=node2\\n' {} | fence_b2ctlab"
    output_of(lab, "node1", fence_command.format("monitor"))
    assert output_of(lab, "node1", fence_command.format("status")) == "Status: ON"
    output_of(lab, "node2", "echo before >/root/kept; sync")
    old_process = lab.process("node2")
    assert old_process is not None
    output_of(lab, "node1", fence_command.format("off"))
    assert not old_process.alive
    assert lab.run("node1", fence_command.format("status")).returncode == 2
    output_of(lab, "node1", fence_command.format("off"))
    assert lab.power("node2", "status") == "off"
    started_at = time.monotonic()
    output_of(lab, "node1", fence_command.format("on"))
    guest = lab.running.guest("node2")
    lab.await_boot(guest)
    lab.await_ssh(guest)
    new_process = lab.process("node2")
    assert new_process is not None
    lab_clock.note("one node boots after a fence", started_at, new_process.cpu_s)
    assert output_of(lab, "node2", "hostname; cat /root/kept").split() == ["node2", "before"]
    interfaces = json.loads(output_of(lab, "node2", "ip -j -4 address show dev lan0"))
    assert [info["local"] for info in interfaces[0]["addr_info"]] == ["10.77.0.22"]
    assert output_of(lab, "node2", "cat /sys/class/net/lan1/carrier") == "0", "a cable stays out"
    lab.plug("node2", "lan1")
    until("ping", lambda: lab.run("node1", "ping -c 1 -W 2 10.78.0.22").returncode == 0)
    log = (lab.folder / "keeper.log").read_text()
    assert "node2: off by a fence agent" in log


def test_reboot_inside_guest_keeps_the_same_qemu_process(lab: Lab) -> None:
    old_boot_id = output_of(lab, "node1", "cat /proc/sys/kernel/random/boot_id")
    process = lab.process("node1")
    lab.run("node1", "systemctl reboot")
    until("another boot", lambda: _boot_id(lab, "node1") not in {"", old_boot_id}, limit_s=600)
    assert lab.process("node1") == process


def _boot_id(lab: Lab, name: str) -> str:
    """Return a node's boot ID, or "" while the node is unreachable."""
    try:
        return lab.run(name, "cat /proc/sys/kernel/random/boot_id", limit_s=30).stdout.strip()
    except B2ctError:
        return ""


def test_lab_down_leaves_no_process_folder_or_socket(lab: Lab, lab_clock: StepTimer) -> None:
    processes = [lab.process("node1"), lab.process("node2"), lab.supervisor]
    assert all(processes)
    cpu_s = qemu_cpu_s(lab)
    started_at = time.monotonic()
    lab.down()
    lab_clock.note("down", started_at, cpu_s)
    assert not any(process.alive for process in processes if process is not None)
    assert not lab.folder.exists()
    assert not lab.running.sockets.exists()
    pgrep_result = subprocess.run(
        ["pgrep", "-f", str(lab.folder)], capture_output=True, check=False
    )
    assert pgrep_result.stdout == b""
