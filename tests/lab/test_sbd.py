"""SBD on real kernels: two nodes, a shared disk for poison pills, and watchdog resets.

node1 has a hardware watchdog (QEMU's i6300esb), and node2 has softdog. SBD is the only fencing
method; the lab's power switch is never used. The tests depend on each other and run in order.
"""

from __future__ import annotations

import json
import time
from functools import partial

import pytest

from b2ct.shared import cluster_state
from tests.lab import runs
from tests.lab.conftest import MakeLab
from tests.lab.runs import READ_BOOT_ID, StorageLab, b2ct, changes_by_host, log_progress

pytestmark = [pytest.mark.lab, pytest.mark.xdist_group("lab-sbd")]

NODES = ("node1", "node2")
SBD_DISK = "/dev/disk/by-id/scsi-350000b2c70000001"
#: The SBD timeouts set in site.yml.
WATCHDOG_S = 40
MSGWAIT_S = 80
#: Under emulation on a busy host, everything takes several times longer than on hardware.
until = partial(runs.until, limit_s=1200.0)


class SbdLab(StorageLab):
    """A lab site whose cluster fences with SBD."""

    def header_checksum(self, node: str) -> str:
        """Return the SBD header's checksum; rewriting the header changes its UUID."""
        return self.output_of(
            node, f"dd if={SBD_DISK} iflag=direct bs=512 count=1 status=none | sha256sum"
        )

    def has_rebooted(self, node: str, old_boot_id: str) -> bool:
        """Return whether a node is reachable and has a boot ID other than ``old_boot_id``."""
        return self.answer(node, READ_BOOT_ID, limit_s=30) not in {None, "", old_boot_id}

    def await_rejoin(self, node: str, old_boot_id: str) -> float:
        """Wait until a node has rebooted and rejoined the cluster; return the seconds taken."""
        peer = NODES[1 - NODES.index(node)]

        def is_back() -> bool:
            if not self.has_rebooted(node, old_boot_id):
                return False
            result = self.lab.run(peer, "crm_mon --one-shot --output-as=xml", limit_s=60)
            return (
                result.returncode == 0 and node in cluster_state.parse_crm_mon(result.stdout).online
            )

        return until(f"{node} is back", is_back)

    def successful_fencings(self, node: str, via_node: str) -> list[str]:
        """Return a node's successful fencings from Pacemaker's history, queried on ``via_node``."""
        history = self.output_of(
            via_node, f"stonith_admin --history {node} --verbose 2>/dev/null; true"
        )
        return [
            line for line in history.splitlines() if "successful" in line or " was able to " in line
        ]


@pytest.fixture(scope="module")
def sbd(make_lab: MakeLab) -> SbdLab:
    return SbdLab(make_lab("sbd2"))


def test_stage_refuses_to_erase_sbd_disk_with_a_file_system(sbd: SbdLab) -> None:
    """The playbook fails, says what the disk holds, and suggests an ``erase:`` setting."""
    sbd.output_of("node2", f"mke2fs -q -F -L home {SBD_DISK} 4M && sync {SBD_DISK}")
    checksum_before = sbd.output_of(
        "node2", f"dd if={SBD_DISK} iflag=direct bs=1M status=none | sha256sum"
    )
    exit_code, output = sbd.play()
    assert exit_code == 2, output
    assert f"sbd1 ({SBD_DISK}) holds a signature of ext" in output
    assert "labelled home" in output
    assert "If that may be lost, write under cluster, sbd in site.yml: erase: {sbd1: 'ext" in output
    # Nothing was written to the disk, and no cluster was started that would rely on it.
    checksum_after = sbd.output_of(
        "node2", f"dd if={SBD_DISK} iflag=direct bs=1M status=none | sha256sum"
    )
    assert checksum_after == checksum_before
    for node in NODES:
        assert sbd.output_of(node, "systemctl is-active corosync; true") == "inactive"


def test_with_erase_consent_sbd_disk_gets_the_site_timeouts(sbd: SbdLab) -> None:
    """The admin adds the ``erase:`` line that the previous test's failed run suggested.

    The line goes above ``disks:`` in site.yml. The playbook then writes the SBD header.
    """
    sbd.consent_to_erase("    disks:\n")
    exit_code, output = sbd.play()
    assert exit_code == 0, output
    # Only the node without a hardware watchdog gets a warning.
    assert "node2 has no hardware watchdog" in output
    assert "node1 has no hardware watchdog" not in output
    header_dump = sbd.output_of("node2", f"sbd -d {SBD_DISK} dump")
    assert f"Timeout (watchdog) : {WATCHDOG_S}" in header_dump
    assert f"Timeout (msgwait)  : {MSGWAIT_S}" in header_dump


def test_a_second_run_changes_nothing(sbd: SbdLab) -> None:
    """The erase consent is still in site.yml, but the SBD header is not rewritten."""
    header_before = sbd.header_checksum("node1")
    for arguments in (("--check", "--diff"), ()):
        exit_code, output = sbd.play(*arguments)
        assert exit_code == 0, output
        assert changes_by_host(output) == dict.fromkeys(NODES, 0), output
    assert sbd.header_checksum("node1") == header_before


def test_fence_status_reports_sbd_disks_and_watchdogs(sbd: SbdLab) -> None:
    result = b2ct("fence", "status", str(sbd.site), "--json")
    assert result.returncode == 0, result.stdout + result.stderr
    fence_status = json.loads(result.stdout)
    assert fence_status["good"]
    assert [(device["node"], device["agent"]) for device in fence_status["devices"]] == [
        (name, "fence_sbd") for name in NODES
    ]
    node1_sbd, node2_sbd = fence_status["sbd"]
    assert node1_sbd["watchdog"] == "i6300ESB timer"
    assert node2_sbd["watchdog"] == "Software Watchdog"
    assert (node1_sbd["software"], node2_sbd["software"]) == (False, True)
    for member in fence_status["sbd"]:
        assert (member["running"], member["armed"], member["timeout"]) == (True, True, WATCHDOG_S)
        assert member["disks"] == [
            {
                "device": SBD_DISK,
                "watchdog": WATCHDOG_S,
                "msgwait": MSGWAIT_S,
                "slots": dict.fromkeys(NODES, "clear"),
            }
        ]


def test_verify_passes_the_cluster_and_sbd_checks(sbd: SbdLab) -> None:
    result = b2ct("verify", str(sbd.site), *NODES, "--only", "cluster", "--only", "sbd")
    assert result.returncode == 0, result.stdout + result.stderr


def test_poison_pill_resets_the_member_and_it_rejoins(sbd: SbdLab) -> None:
    """`b2ct fence test` fences node2 with a reset message (poison pill) on the SBD disk."""
    old_boot_id = sbd.boot_id("node2")
    started_at = time.monotonic()
    result = b2ct("fence", "test", str(sbd.site), "node2", "--consent", "--json")
    assert result.returncode == 0, result.stdout + result.stderr
    (fenced,) = json.loads(result.stdout)["fenced"]
    log_progress(f"fence test: {fenced}, {time.monotonic() - started_at:.0f} s in all")
    # The node counts as fenced only after the msgwait timeout.
    assert fenced["off_and_on_s"] >= MSGWAIT_S
    assert sbd.boot_id("node2") != old_boot_id
    # SBD did the fencing: the lab's power switch received no request.
    log = (sbd.lab.folder / "keeper.log").read_text()
    assert "by a fence agent" not in log
    assert "ended by itself" not in log


def test_isolated_member_is_fenced_through_the_sbd_disk(sbd: SbdLab) -> None:
    """node2 loses its network but still reads the disk. The survivor is always node1."""
    old_boot_ids = {name: sbd.boot_id(name) for name in NODES}
    fencings_before = len(sbd.successful_fencings("node2", "node1"))
    started_at = time.monotonic()
    with runs.unplugged(sbd.lab, "node2", "lan0", "lan1"):
        until("node2 has started anew", lambda: sbd.has_rebooted("node2", old_boot_ids["node2"]))
        log_progress(
            f"node2 was shot and had started {time.monotonic() - started_at:.0f} s after the pull"
        )
        until(
            "node1 knows that node2 is off",
            lambda: len(sbd.successful_fencings("node2", "node1")) > fencings_before,
        )
        log_progress(f"node1 knew it {time.monotonic() - started_at:.0f} s after the pull")
        assert sbd.boot_id("node1") == old_boot_ids["node1"], (
            "the first member shoots first, and is left"
        )
    log_progress(
        f"node2 is back {sbd.await_rejoin('node2', old_boot_ids['node2']):.0f} s after the"
        " cables were in"
    )
    assert sbd.boot_id("node1") == old_boot_ids["node1"]


@pytest.mark.parametrize("node", NODES)
def test_watchdog_resets_the_node_when_sbd_hangs(sbd: SbdLab, node: str) -> None:
    """A stopped sbd no longer feeds the watchdog, so the node reboots and rejoins.

    This covers the hardware watchdog of node1 and the softdog of node2.
    """
    old_boot_id = sbd.boot_id(node)
    started_at = time.monotonic()
    sbd.output_of(node, "pkill -STOP -x sbd")
    until(f"{node} was reset", lambda: sbd.has_rebooted(node, old_boot_id))
    log_progress(
        f"{node} was reset and had started {time.monotonic() - started_at:.0f} s after SBD stopped"
    )
    log_progress(f"{node} is back {sbd.await_rejoin(node, old_boot_id):.0f} s later")


def test_verify_still_passes_after_all_fencing_tests(sbd: SbdLab) -> None:
    """The cluster is healthy again, and no poison pill is left on the disk."""
    # A member that has just booted needs some time to start its fence devices.
    until("every device answers", lambda: b2ct("fence", "status", str(sbd.site)).returncode == 0)
    result = b2ct("verify", str(sbd.site), *NODES, "--only", "cluster", "--only", "sbd")
    assert result.returncode == 0, result.stdout + result.stderr
