"""Tests of SBD disk and watchdog handling, with canned program output."""

from __future__ import annotations

from pathlib import Path

import pytest
from jinja2 import Environment

from b2ct.shared import san, san_contents, sbd, watchdog
from b2ct.shared.san import Lun, SanError
from b2ct.shared.sbd import (
    SbdDisk,
    SbdHeader,
    foreign_disks,
    header_refusals,
    header_steps,
    inspect_sbd_disk,
    read_header,
    read_slots,
)
from tests.support.ansible.templates import evaluate, load

ROLE = Path(__file__).parents[3] / "roles/cluster"
DESIRED_HEADER = SbdHeader(30, 60)
SBD_DUMP_OUTPUT = """\
==Dumping header on disk {device}
Header version     : 2.1
UUID               : 4eb2641a-d8a1-4bb3-bae3-6561d7e7bf84
Number of slots    : 255
Sector size        : 512
Timeout (watchdog) : {watchdog}
Timeout (allocate) : 2
Timeout (loop)     : 1
Timeout (msgwait)  : {msgwait}
==Header on disk {device} is dumped
"""
SBD_HEADER_SECTOR = bytes.fromhex("5342445f5342445f02ff00000000020000") + bytes(495)
WIPEFS_EMPTY = '{"signatures": []}'
WIPEFS_EXT4 = '{"signatures": [{"type": "ext4", "uuid": "a4e1", "label": "home"}]}'
WIPEFS_LVM = '{"signatures": [{"type": "LVM2_member", "uuid": "x"}]}'
LUN = Lun("sbd1", "350000b2c70000001", 1)


class FakeClusterNode:
    """Fake command runner for a node with one disk; ``first_bytes`` start that disk."""

    def __init__(
        self, folder: Path, first_bytes: bytes, wipefs_output: str = WIPEFS_EMPTY, group: str = ""
    ) -> None:
        self.device = folder / "scsi-350000b2c70000001"
        self.device.write_bytes(first_bytes + bytes(sbd.SBD_SECTORS * 512 - len(first_bytes)))
        self.wipefs_output = wipefs_output
        self.group = group
        self.sbd_dump_result = (
            0,
            SBD_DUMP_OUTPUT.format(device=self.device, watchdog=30, msgwait=60),
        )
        self.calls: list[tuple[str, ...]] = []

    def __call__(self, *argv: str) -> tuple[int, str, str]:
        self.calls.append(argv)
        answers = {
            ("blockdev", "--getsize64"): (0, "8388608\n"),
            ("blockdev", "--getss"): (0, "512\n"),
            ("wipefs", "--json"): (0, self.wipefs_output),
            ("pvs", "--config"): (0, f"  {self.group}\n"),
            ("sbd", "-d"): self.sbd_dump_result,
        }
        rc, stdout = answers.get(argv[:2], (0, ""))
        return rc, stdout, "" if rc == 0 else stdout


@pytest.fixture(autouse=True)
def _fake_by_id_folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(san, "BY_ID", tmp_path)


def inspect_disk(node: FakeClusterNode) -> SbdDisk:
    return inspect_sbd_disk(node, LUN)


def test_timeouts_and_slots_are_parsed_from_sbd_output() -> None:
    assert read_header(
        SBD_DUMP_OUTPUT.format(device="/dev/x", watchdog=15, msgwait=30)
    ) == SbdHeader(15, 30)
    assert (
        read_header("==Dumping header on disk /dev/x\n==Header on disk /dev/x NOT dumped\n") is None
    )
    assert read_slots("0\tnode1\tclear\t\n1\tnode2\treset\tnode1\n") == {
        "node1": "clear",
        "node2": "reset",
    }


def test_disk_with_desired_header_needs_no_steps(tmp_path: Path) -> None:
    node = FakeClusterNode(tmp_path, SBD_HEADER_SECTOR)
    disk = inspect_disk(node)
    assert (disk.device, disk.size, disk.header) == (str(node.device), 8388608, DESIRED_HEADER)
    assert header_refusals({"sbd1": disk}, DESIRED_HEADER, {}, ["node1"]) == []
    assert foreign_disks({"sbd1": disk}, DESIRED_HEADER) == {}
    assert header_steps("sbd1", disk, DESIRED_HEADER) == []
    # Another node may have written the header, so this node must flush its cached blocks.
    assert ("blockdev", "--flushbufs", disk.device) in node.calls


def test_empty_disk_is_initialized_without_consent(tmp_path: Path) -> None:
    disk = inspect_disk(FakeClusterNode(tmp_path, b""))
    assert (disk.header, disk.contents.signatures) == (None, ())
    assert header_refusals({"sbd1": disk}, DESIRED_HEADER, {}, []) == []
    (step,) = header_steps("sbd1", disk, DESIRED_HEADER)
    assert step.description == f"initialize sbd1 ({disk.device}) with watchdog 30 s, msgwait 60 s"
    assert step.argv == ("sbd", "-d", disk.device, "-1", "30", "-4", "60", "create")


@pytest.mark.parametrize(
    ("first_bytes", "wipefs_output", "description", "mark"),
    [
        (b"", WIPEFS_EXT4, "a signature of ext4, labelled home, UUID a4e1", "ext4 a4e1"),
        # No signature, but not empty: for example, the raw disk of a VM.
        (bytes(200 * 512) + b"x", WIPEFS_EMPTY, "unknown data", "data be9f112edd70"),
    ],
)
def test_disk_with_data_is_erased_only_with_matching_consent(
    first_bytes: bytes, wipefs_output: str, description: str, mark: str, tmp_path: Path
) -> None:
    """``mark`` identifies the disk's content. The ``erase`` setting must quote it exactly."""
    disk = inspect_disk(FakeClusterNode(tmp_path, first_bytes, wipefs_output))
    assert header_refusals({"sbd1": disk}, DESIRED_HEADER, {}, []) == [
        f"sbd1 ({disk.device}) holds {description}. If that may be lost, write under cluster, sbd"
        f" in site.yml: erase: {{sbd1: '{mark}'}}"
    ]
    assert header_refusals({"sbd1": disk}, DESIRED_HEADER, {"sbd1": "ext4 0f3c"}, []) != []
    assert header_refusals({"sbd1": disk}, DESIRED_HEADER, {"sbd1": mark}, []) == []
    erase_step, create_step = header_steps("sbd1", disk, DESIRED_HEADER)
    assert erase_step.argv == ("wipefs", "--all", disk.device)
    assert create_step.argv[0] == "sbd"


def test_a_volume_group_is_never_erased(tmp_path: Path) -> None:
    """The refusal stands although the ``erase`` consent quotes the disk's content (``mark``)."""
    disk = inspect_disk(FakeClusterNode(tmp_path, b"", WIPEFS_LVM, "vg-old"))
    (message,) = header_refusals({"sbd1": disk}, DESIRED_HEADER, {"sbd1": disk.contents.mark}, [])
    assert "of the volume group vg-old: a volume group is never erased" in message


def test_changing_timeouts_needs_consent_and_a_stopped_cluster(tmp_path: Path) -> None:
    """``header_refusals`` takes the ``erase`` consent, then the nodes on which SBD runs."""
    node = FakeClusterNode(tmp_path, SBD_HEADER_SECTOR)
    node.sbd_dump_result = (0, SBD_DUMP_OUTPUT.format(device=node.device, watchdog=5, msgwait=10))
    disk = inspect_disk(node)
    (message,) = header_refusals({"sbd1": disk}, DESIRED_HEADER, {}, [])
    mark = "SBD 4eb2641a-d8a1-4bb3-bae3-6561d7e7bf84"
    assert message == (
        f"sbd1 ({disk.device}) holds a header of SBD with watchdog 5 s, msgwait 10 s. If that may"
        f" be lost, write under cluster, sbd in site.yml: erase: {{sbd1: '{mark}'}}. Expected is"
        " watchdog 30 s, msgwait 60 s; if no other cluster uses that header, stop the cluster on"
        " all members first: systemctl stop pacemaker corosync"
    )
    consent = {"sbd1": mark}
    (message,) = header_refusals({"sbd1": disk}, DESIRED_HEADER, consent, ["node1", "node2"])
    assert "and SBD runs on node1, node2; stop the cluster on all members first" in message
    assert header_refusals({"sbd1": disk}, DESIRED_HEADER, consent, []) == []
    assert [step.argv[0] for step in header_steps("sbd1", disk, DESIRED_HEADER)] == ["sbd"]


def test_unreadable_sbd_header_is_an_error_not_an_empty_disk(tmp_path: Path) -> None:
    node = FakeClusterNode(tmp_path, SBD_HEADER_SECTOR)
    node.sbd_dump_result = (1, "==Header on disk NOT dumped\n")
    with pytest.raises(SanError, match="has a header that SBD cannot read"):
        inspect_disk(node)


def test_missing_disk_is_an_error(tmp_path: Path) -> None:
    node = FakeClusterNode(tmp_path, b"")
    with pytest.raises(SanError, match=r"sbd2 \(350000b2c70000002\) is not seen"):
        inspect_sbd_disk(node, Lun("sbd2", "350000b2c70000002", 1))


def test_san_check_does_not_take_sbd_disk_for_empty(tmp_path: Path) -> None:
    """No standard tool recognizes an SBD header, so the SAN code checks for it itself."""
    disk = san_contents.inspect_lun(FakeClusterNode(tmp_path, SBD_HEADER_SECTOR), LUN)
    assert disk.contents.signatures == ("a header of SBD, which a cluster uses for fencing",)
    assert disk.contents.mark.startswith("SBD ")
    assert san_contents.inspect_lun(FakeClusterNode(tmp_path, b""), LUN).contents.signatures == ()


def fake_watchdogs(folder: Path, *devices: tuple[str, str]) -> dict[str, watchdog.Watchdog]:
    """Create a fake sysfs with one watchdog per (identity, state), and parse it."""
    for index, (identity, state) in enumerate(devices):
        device_folder = folder / f"watchdog{index}"
        device_folder.mkdir()
        for name, text in (("identity", identity), ("state", state), ("timeout", "60")):
            (device_folder / name).write_text(f"{text}\n")
    return watchdog.watchdogs(folder)


def test_softdog_is_used_when_there_is_no_hardware_watchdog(tmp_path: Path) -> None:
    """``module_for`` takes the configured kernel module ("" for none) and the watchdogs found."""
    assert watchdog.watchdogs(tmp_path / "none") == {}
    assert watchdog.module_for("", {}) == "softdog"
    watchdogs = fake_watchdogs(tmp_path, ("Software Watchdog", "active"))
    assert watchdogs["watchdog0"] == watchdog.Watchdog("watchdog0", "Software Watchdog", 60)
    # On the second run softdog is already loaded, and must stay configured.
    assert watchdog.module_for("", watchdogs) == "softdog"
    assert watchdog.module_for("ipmi_watchdog", watchdogs) == "ipmi_watchdog"


def test_hardware_watchdog_needs_no_kernel_module(tmp_path: Path) -> None:
    """watchdog0 is softdog and watchdog1 is hardware. Plain /dev/watchdog means watchdog0."""
    watchdogs = fake_watchdogs(
        tmp_path, ("Software Watchdog", "inactive"), ("i6300ESB timer", "active")
    )
    assert watchdog.module_for("", watchdogs) == ""
    assert watchdog.watchdog_for_device("/dev/watchdog", watchdogs) == watchdogs["watchdog0"]
    hardware_watchdog = watchdog.watchdog_for_device("/dev/watchdog1", watchdogs)
    assert hardware_watchdog is not None
    assert not hardware_watchdog.is_software
    assert watchdog.watchdog_for_device("/dev/watchdog7", watchdogs) is None


def test_loaded_kernel_module_is_detected_with_dash_in_name(tmp_path: Path) -> None:
    (tmp_path / "ipmi_watchdog").mkdir()
    assert watchdog.is_module_loaded("ipmi-watchdog", tmp_path)
    assert not watchdog.is_module_loaded("softdog", tmp_path)


def test_sbd_daemon_config_has_devices_node_name_and_start_delay() -> None:
    environment = Environment(trim_blocks=True, keep_trailing_newline=True)
    environment.filters["comment"] = "# {}".format
    text = environment.from_string((ROLE / "templates/etc/default/sbd.j2").read_text()).render(
        ansible_managed="managed",
        inventory_hostname="node1",
        cluster_sbd_watchdog="/dev/watchdog",
        cluster_sbd_watchdog_timeout=30,
        __cluster_sbd_delay=92,
        __cluster_sbd_seen={"devices": {"a": "/dev/mapper/a", "b": "/dev/b", "c": "/dev/c"}},
    )
    lines = [line for line in text.splitlines() if not line.startswith("#")]
    assert lines[:2] == ['SBD_DEVICE="/dev/mapper/a;/dev/b;/dev/c"', 'SBD_OPTS="-n node1"']
    assert "SBD_DELAY_START=92" in lines
    assert "SBD_PACEMAKER=yes" in lines


def test_fence_sbd_options_have_devices_and_timeout_above_msgwait() -> None:
    """``power_timeout`` is 1.2 times msgwait.

    ``pcmk_action_limit`` is unlimited, so that fencing never queues behind a monitor that hangs on
    a lost disk.
    """
    variables = load(ROLE / "vars/main.yml") | {
        "cluster_sbd_disks": {"sbd1": {"wwid": LUN.wwid, "paths": 1}},
        "cluster_sbd_msgwait": 60,
        "__cluster_sbd_seen": {"devices": {"sbd1": "/dev/disk/by-id/scsi-350000b2c70000001"}},
    }
    assert evaluate("{{ __cluster_sbd_options }}", variables) == {
        "devices": "/dev/disk/by-id/scsi-350000b2c70000001",
        "power_timeout": 72,
        "pcmk_action_limit": -1,
    }
