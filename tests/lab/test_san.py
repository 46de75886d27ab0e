"""The SAN on real kernels: three nodes, a multipath LUN, GFS2, fencing and power cuts.

The tests depend on each other and run in order.
"""

from __future__ import annotations

import base64
import itertools
import json
import re
import time
from pathlib import Path

import pytest

from tests.lab import nightly, runs
from tests.lab.conftest import MakeLab
from tests.lab.maintenance import maintenance_runner
from tests.lab.runs import b2ct, changes_by_host
from tests.lab.sans import MOUNT, SanLab, lost_records, running_writers, until

pytestmark = [pytest.mark.lab, pytest.mark.xdist_group("lab-san")]

NODES = ("node1", "node2", "node3")


@pytest.fixture(scope="module")
def san(make_lab: MakeLab) -> SanLab:
    return SanLab(make_lab("san3"))


def test_stage_refuses_to_erase_lun_with_a_file_system(san: SanLab) -> None:
    san.output_of("node1", "mke2fs -q -F -L home /dev/sda 4M")
    exit_code, output = san.play()
    assert exit_code == 2, output
    assert "lun0 (/dev/mapper/lun0) holds a signature of ext" in output
    assert "labelled home" in output
    assert "If that may be lost, write under san in site.yml: erase: {lun0: 'ext" in output
    # The cluster was set up, but nothing was written to the LUN.
    assert san.output_of("node2", "blkid -p -o value -s LABEL /dev/sdb") == "home"
    assert san.output_of("node1", "vgs --noheadings -o vg_name").split() == []


def test_with_erase_consent_all_members_share_gfs2(san: SanLab) -> None:
    """Add the ``erase:`` line that the previous test's refusal suggested. 9869 is oneadmin."""
    san.consent_to_erase("  luns:\n")
    exit_code, output = san.play("--tags", "san")
    assert exit_code == 0, output
    for name in NODES:
        assert san.output_of(name, f"findmnt -n -o FSTYPE {MOUNT}") == "gfs2"
        assert san.output_of(name, f"stat -c %u:%g:%a {MOUNT}") == "9869:9869:750"
    assert san.output_of("node2", "vgs --noheadings -o vg_lock_type vg-san") == "dlm"
    # A file written on one member is readable on another.
    san.output_of("node3", f"echo of-node3 >{MOUNT}/note && sync {MOUNT}/note")
    assert san.output_of("node1", f"cat {MOUNT}/note") == "of-node3"


def test_stage_makes_folder_under_the_mount_unwritable_again(san: SanLab) -> None:
    """The folder hidden by the mount is reset to root and mode 0500; GFS2 keeps its owner.

    That keeps oneadmin (9869) from writing to the local disk while GFS2 is not mounted. A private
    mount namespace uncovers the folder.
    """
    under_mount = f"unshare --mount sh -c 'umount --lazy {MOUNT} && %s {MOUNT}'"
    assert san.output_of("node2", under_mount % "stat -c %u:%a") == "0:500"
    san.output_of("node2", under_mount % "install -d -o 9869 -g 9869 -m 750")
    exit_code, output = san.play("--tags", "san")
    assert exit_code == 0, output
    assert san.output_of("node2", under_mount % "stat -c %u:%a") == "0:500"
    assert san.output_of("node2", f"stat -c %u:%a {MOUNT}") == "9869:750"


def test_a_second_run_changes_nothing(san: SanLab) -> None:
    exit_code, output = san.play()
    assert exit_code == 0, output
    assert changes_by_host(output) == dict.fromkeys(NODES, 0)


def test_status_reports_all_fence_devices_and_lun_paths(san: SanLab) -> None:
    result = b2ct("fence", "status", str(san.site), "--json")
    assert result.returncode == 0, result.stdout + result.stderr
    fence_status = json.loads(result.stdout)
    assert [device["node"] for device in fence_status["devices"]] == list(NODES)
    assert fence_status["good"]
    # No node monitors its own fence device.
    assert all(
        device["watched_by"] not in {"", device["node"]} for device in fence_status["devices"]
    )
    result = b2ct("san", "status", str(san.site), "--json")
    assert result.returncode == 0, result.stdout + result.stderr
    assert [member["paths"] for member in json.loads(result.stdout)["members"]] == [{"lun0": 2}] * 3


def test_member_that_dies_under_load_is_fenced_without_data_loss(
    san: SanLab, tmp_path: Path
) -> None:
    """All three members append numbered records to one GFS2 file, and node3 loses power."""
    old_boot_id = san.boot_id("node3")
    with running_writers(san, NODES, tmp_path) as writer_of:
        until("all write", lambda: all(len(writer.numbers()) > 10 for writer in writer_of.values()))
        started_at = time.monotonic()
        # The node stops at once, and only fencing by the other members powers it on again.
        san.lab.power("node3", "off")
        counts_before = {name: len(writer_of[name].numbers()) for name in NODES}
        # A writer that waits for the dead node's journal continues once that journal is replayed.
        until(
            "the others write on",
            lambda: all(
                len(writer_of[name].numbers()) > counts_before[name] + 20
                for name in ("node1", "node2")
            ),
        )
        stall_s = time.monotonic() - started_at
        runs.log_progress(f"the others wrote on {stall_s:.0f} s after the plug was pulled")
    log = (san.lab.folder / "keeper.log").read_text()
    lines = san.lines()
    torn_records = [line for line in lines if not re.fullmatch(r"node[123] \d+", line)]
    assert torn_records == []
    assert len(lines) == len(set(lines)), "a record is there twice"
    assert lost_records(lines, writer_of) == []
    # The node rejoins automatically: fencing has powered it on, and Pacemaker mounts GFS2.
    remount_s = san.await_mounted("node3")
    runs.log_progress(f"node3 has mounted again {remount_s:.0f} s later")
    assert san.boot_id("node3") != old_boot_id
    assert len(san.output_of("node3", f"cat {MOUNT}/all").split("\n")) >= len(lines)
    assert "node3" in log


def test_isolated_member_is_fenced_before_the_others_resume_writing(
    san: SanLab, tmp_path: Path
) -> None:
    """node3 keeps running without its network, and keeps trying to write until it is fenced."""
    old_boot_id = san.boot_id("node3")
    with running_writers(san, NODES, tmp_path, first=100_000) as writer_of:
        until("all write", lambda: all(len(writer.numbers()) > 10 for writer in writer_of.values()))
        with runs.unplugged(san.lab, "node3", "lan0", "lan1"):
            counts_before = {name: len(writer_of[name].numbers()) for name in NODES}
            until(
                "the others write on",
                lambda: all(
                    len(writer_of[name].numbers()) > counts_before[name] + 20
                    for name in ("node1", "node2")
                ),
            )
        lines = san.lines()
    # The records that node3 acknowledged before it was fenced are all present.
    assert lost_records(lines, {"node3": writer_of["node3"]}) == []
    fence_history = san.output_of(
        "node1", "stonith_admin --history node3 --verbose 2>/dev/null | tail -n 5"
    )
    assert "reboot" in fence_history or "off" in fence_history, fence_history
    san.await_mounted("node3")
    assert san.boot_id("node3") != old_boot_id


def test_all_members_remount_gfs2_after_a_full_power_cut(san: SanLab) -> None:
    line_count = san.output_of("node1", f"wc -l <{MOUNT}/all")
    for name in NODES:
        san.lab.power(name, "off")
    for name in NODES:
        san.lab.power(name, "on")
    for name in NODES:
        san.await_mounted(name)
        assert san.output_of(name, f"wc -l <{MOUNT}/all") == line_count
        assert san.output_of(name, "lvs --noheadings -o lv_active vg-san/one") == "active"


def test_san_grow_adds_space_and_a_journal_while_mounted(san: SanLab) -> None:
    """The LUN grows from 2 to 3 GiB, and site.yml drops the size limit and adds a journal.

    Check mode only reports the changes; `b2ct san grow` applies them.
    """
    size_mib_before = int(
        san.output_of("node2", f"df --block-size=1M --output=size {MOUNT} | tail -n 1")
    )
    san.edit_site(
        "journals: 3, journal_size: 32MiB, size: 1GiB", "journals: 4, journal_size: 32MiB"
    )
    for name, path in itertools.product(NODES, ("lun0-path0", "lun0-path1")):
        san.lab.monitor(name, "block_resize", **{"node-name": path, "size": 3 << 30})
    exit_code, output = san.play("--tags", "san", "--check", "--diff")
    assert exit_code == 0, output
    assert "resize lun0, which has grown by 1024 MiB" in output
    assert "grow the volume vg-san/one by" in output
    assert (
        int(san.output_of("node2", f"df --block-size=1M --output=size {MOUNT} | tail -n 1"))
        == size_mib_before
    )
    grow_result = b2ct("san", "grow", str(san.site))
    assert grow_result.returncode == 0, grow_result.stdout + grow_result.stderr
    size_mib_after = int(
        san.output_of("node2", f"df --block-size=1M --output=size {MOUNT} | tail -n 1")
    )
    assert size_mib_after > size_mib_before + 1500
    for name in NODES:
        assert int(san.output_of(name, "blockdev --getsize64 /dev/vg-san/one")) > 2 << 30
    journal_index = san.output_of("node1", "gfs2_edit -p jindex /dev/vg-san/one")
    assert len(set(re.findall(r"\bjournal(\d+)\b", journal_index))) == 4


def test_verify_passes_the_cluster_and_san_checks(san: SanLab) -> None:
    result = b2ct("verify", str(san.site), *NODES, "--only", "cluster", "--only", "san")
    assert result.returncode == 0, result.stdout + result.stderr


def test_updating_the_dc_member_under_load_loses_no_write(san: SanLab, tmp_path: Path) -> None:
    """The updated member is Pacemaker's designated controller (DC)."""
    for name in NODES:
        san.output_of(name, "systemctl enable --now libvirtd.socket")
    dc_node = san.output_of("node1", "crmadmin --dc_lookup").split()[-1]
    with (
        maintenance_runner(san.lab, tmp_path, "cluster", "san") as maintenance,
        running_writers(san, NODES, tmp_path, first=200_000) as writer_of,
    ):
        until("all write", lambda: all(len(writer.numbers()) > 10 for writer in writer_of.values()))
        maintenance.update(dc_node)
        counts_before = {name: len(writer_of[name].numbers()) for name in NODES if name != dc_node}
        until(
            "the others write on",
            lambda: all(
                len(writer_of[node].numbers()) > counts_before[node] for node in counts_before
            ),
        )
    assert lost_records(san.lines(), writer_of) == []


def test_shutdown_under_load_and_startup_lose_no_write(san: SanLab, tmp_path: Path) -> None:
    """node3 boots late; the other two would have quorum, but must not fence it."""
    with maintenance_runner(san.lab, tmp_path, "cluster", "san") as maintenance:
        with running_writers(san, NODES, tmp_path, first=300_000) as writer_of:
            until(
                "all write",
                lambda: all(len(writer.numbers()) > 10 for writer in writer_of.values()),
            )
            maintenance.shutdown()
        maintenance.startup("node3", "corosync")
    assert lost_records(san.lines(), writer_of) == []


#: The init script of a test VM. It writes one numbered block per second to the VM's disk.
TICK_INIT_SCRIPT = """\
#!/bin/busybox sh
export PATH=/bin
busybox mount -t devtmpfs dev /dev
for name in virtio_ring virtio virtio_pci_modern_dev virtio_pci_legacy_dev virtio_pci virtio_blk; do
    [ ! -e /modules/$name.ko ] || busybox insmod /modules/$name.ko
done
number=0
while :; do
    number=$((number + 1))
    busybox printf '%-511s\\n' "tick $number" |
        busybox dd of=/dev/vda bs=512 seek=$number conv=fsync 2>/dev/null
    busybox sleep 1
done
"""
TICK_DOMAIN_XML = f"""\
<domain type='kvm'>
  <name>tick</name>
  <memory unit='MiB'>160</memory>
  <vcpu>1</vcpu>
  <os>
    <type arch='x86_64' machine='q35'>hvm</type>
    <kernel>{MOUNT}/tick/kernel</kernel>
    <initrd>{MOUNT}/tick/initrd</initrd>
    <cmdline>console=ttyS0 mitigations=off quiet</cmdline>
  </os>
  <cpu mode='host-passthrough'/>
  <devices>
    <disk type='file' device='disk'>
      <driver name='qemu' type='raw' cache='none'/>
      <source file='{MOUNT}/tick/disk'/>
      <target dev='vda' bus='virtio'/>
    </disk>
    <interface type='bridge'>
      <source bridge='br-tick'/>
      <model type='virtio'/>
      <rom enabled='no'/>
    </interface>
    <memballoon model='none'/>
  </devices>
</domain>
"""
BUILD_TICK_VM_SCRIPT = f"""\
set -eu
mkdir -p {MOUNT}/tick /tmp/tree/bin /tmp/tree/dev /tmp/tree/modules
cp /boot/vmlinuz-$(uname -r) {MOUNT}/tick/kernel
for name in virtio_ring virtio virtio_pci_modern_dev virtio_pci_legacy_dev virtio_pci virtio_blk; do
    for file in $(find /lib/modules/$(uname -r) -name "$name.ko*"); do
        case $file in
            *.xz) xz -dc "$file" >/tmp/tree/modules/$name.ko ;;
            *) cp "$file" /tmp/tree/modules/$name.ko ;;
        esac
    done
done
base64 -d >/tmp/tree/bin/busybox
chmod 755 /tmp/tree/bin/busybox /tmp/tree/init
(cd /tmp/tree && find . | cpio -o -H newc --quiet) >{MOUNT}/tick/initrd
truncate -s 4M {MOUNT}/tick/disk
"""
#: Replaces the opennebula_node role, which needs OpenNebula. Here VMs run as root.
LIBVIRT_SETUP_SCRIPT = """\
printf 'user = "root"\\ngroup = "root"\\nsecurity_driver = "none"\\n' >>/etc/libvirt/qemu.conf
echo 'host_uuid_source = "machine-id"' >>/etc/libvirt/libvirtd.conf
ip link add br-tick up type bridge
modprobe kvm_amd && systemctl restart libvirtd
"""


def read_ticks(san: SanLab, node: str) -> list[int]:
    """Return the tick numbers on the test VM's disk, as read on a member."""
    disk_text = san.output_of(node, f"tr -d '\\0' <{MOUNT}/tick/disk")
    return [int(number) for number in re.findall(r"^tick (\d+) *$", disk_text, re.M)]


def test_vm_live_migrates_on_gfs2_without_missing_a_write(san: SanLab) -> None:
    """A tiny VM writes a numbered "tick" each second; node3 reads its disk and finds no gap."""
    san.output_of(
        "node1", f"mkdir -p /tmp/tree && cat >/tmp/tree/init <<'END'\n{TICK_INIT_SCRIPT}END"
    )
    busybox = base64.b64encode(Path("/bin/busybox").read_bytes()).decode()
    result = san.lab.run("node1", BUILD_TICK_VM_SCRIPT, stdin=busybox, limit_s=600)
    assert result.returncode == 0, result.stderr
    public_key = san.output_of(
        "node1",
        "mkdir -p -m 700 /root/.ssh; [ -e /root/.ssh/id_ed25519 ] ||"
        " ssh-keygen -q -t ed25519 -N '' -f /root/.ssh/id_ed25519; cat /root/.ssh/id_ed25519.pub",
    )
    san.output_of(
        "node2", f"mkdir -p -m 700 /root/.ssh && echo '{public_key}' >>/root/.ssh/authorized_keys"
    )
    for node in ("node1", "node2"):
        san.output_of(node, LIBVIRT_SETUP_SCRIPT)
    san.output_of("node1", f"virsh -q create /dev/stdin <<'END'\n{TICK_DOMAIN_XML}END")
    until("it ticks", lambda: len(read_ticks(san, "node1")) > 5)
    started_at = time.monotonic()
    san.output_of(
        "node1",
        "virsh -q migrate --live --migrateuri tcp://10.77.0.22 tick"
        " 'qemu+ssh://root@10.77.0.22/system?no_verify=1'",
    )
    runs.log_progress(f"migrated in {time.monotonic() - started_at:.0f} s")
    assert san.output_of("node1", "virsh -q list --name") == ""
    assert san.output_of("node2", "virsh -q list --name") == "tick"
    ticks_before = len(read_ticks(san, "node3"))
    until("it ticks on", lambda: len(read_ticks(san, "node3")) > ticks_before + 5)
    tick_numbers = read_ticks(san, "node3")
    assert tick_numbers == list(range(1, len(tick_numbers) + 1)), (
        "it went on where it was, and missed nothing"
    )


def test_nightly_updates_do_not_interrupt_a_running_vm(san: SanLab) -> None:
    """The previous test left a VM on node2 that writes a numbered "tick" each second."""
    nightly.set_up_firewall(san.site, "node2")
    qemu_pid = san.output_of("node2", "pgrep qemu-system")
    nightly.reinstall(san.lab, "node2", held="corosync")
    ticks_before = len(read_ticks(san, "node3"))
    until("it ticks on", lambda: len(read_ticks(san, "node3")) > ticks_before + 5)
    assert san.output_of("node2", "pgrep qemu-system") == qemu_pid
    tick_numbers = read_ticks(san, "node3")
    assert tick_numbers == list(range(1, len(tick_numbers) + 1))
    san.output_of("node2", "virsh -q destroy tick")
