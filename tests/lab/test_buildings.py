"""GFS2 survives the loss of each building, on a site from ``b2ct new`` and the how-to.

This tests quorum and fencing, not storage mirroring: a single LUN stands in for both copies. An
isolated member keeps that LUN and its power, so only its watchdog stops it from writing.

With ``B2CT_TEST_KEEP``, the lab stays up, and ``pytest --stepwise`` resumes at the failed test.
To end it, run in that directory: ``XDG_STATE_HOME=$PWD/state b2ct lab down ./buildings``.
"""

from __future__ import annotations

import json
import os
import time
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path

import pytest
import yaml

from b2ct.lab.open import up
from tests.lab.marker import fill_disks
from tests.lab.runs import (
    FIREWALL_PLAYBOOK,
    READ_BOOT_ID,
    b2ct,
    log_progress,
    play_checked,
    unplugged,
)
from tests.lab.sans import MOUNT, SanLab, Writer, lost_records, running_writers, until
from tests.support.pages import section
from tests.support.project.page_sites import merge_yaml_nodes, site_yaml_blocks
from tests.support.sites.site_texts import SSH_KEY

pytestmark = [pytest.mark.lab, pytest.mark.xdist_group("lab-buildings")]

HOW_TO = section("optional/span-two-buildings.md", "Keep the SAN running: quorum device and SBD")
MEMBERS = ("node1", "node2")
#: The SBD disk in the building of each node.
SBD_DISKS = {"node1": "sbd_a", "node2": "sbd_b", "control1": "sbd_c"}
NEW_SITE_OPTIONS = (
    "--yes --release debian-12 --domain lab.example.org --admin ada --disk only --card lan0"
    " --hypervisors 2 --dns 10.0.2.3 --ntp 10.0.2.2 --vm-range none"
)
SMALL_JOURNAL = "san: {filesystem: {journal_size: 32MiB}}"


def write_site(folder: Path) -> None:
    """Write a site with `b2ct new`, the guide's YAML blocks and the lab's LUNs."""
    b2ct_checked("new", str(folder), *NEW_SITE_OPTIONS.split(), "--ssh-key", SSH_KEY)
    site = yaml.compose((folder / "site.yml").read_text())
    for block in (*site_yaml_blocks(HOW_TO), SMALL_JOURNAL):
        site = merge_yaml_nodes(site, yaml.compose(block))
    (folder / "site.yml").write_text(yaml.serialize(site))
    sizes = dict.fromkeys(SBD_DISKS.values(), "8MiB") | {"disk1": "1GiB"}
    luns = {name: {"size": size, "nodes": [*MEMBERS]} for name, size in sizes.items()}
    (folder / "lab.yml").write_text(yaml.safe_dump({"watchdogs": [*MEMBERS], "luns": luns}))


def b2ct_checked(*arguments: str) -> str:
    """Run a b2ct command, assert that it succeeds, and return its output."""
    result = b2ct(*arguments)
    assert result.returncode == 0, result.stdout + result.stderr
    return result.stdout + result.stderr


@pytest.fixture(scope="module")
def san(tmp_path_factory: pytest.TempPathFactory) -> Iterator[SanLab]:
    """Return the running lab of the two-building site, reusing a kept lab if there is one."""
    keep_dir = os.environ.get("B2CT_TEST_KEEP")
    folder = Path(keep_dir or tmp_path_factory.mktemp("site")) / "buildings"
    is_new = not folder.exists()
    if is_new:
        write_site(folder)
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("XDG_STATE_HOME", str(folder.with_name("state")))
        lab = up(folder, log_progress, lambda *_: None).lab
        if is_new:
            fill_disks(lab)
        yield SanLab(lab)
        if not keep_dir:
            lab.down()


@contextmanager
def without_disks(san: SanLab, node: str, disks: Sequence[str]) -> Iterator[None]:
    """Break both paths from a node to each of these disks, for the duration of the block."""
    with ExitStack() as repairs:
        for path in (f"{disk}-path{number}" for disk in disks for number in (0, 1)):
            san.lab.break_disk(node, path)
            repairs.callback(san.lab.mend_disk, node, path)
        yield


@contextmanager
def without_bmc(san: SanLab, node: str, nft_verdict: str) -> Iterator[None]:
    """Make the other member's BMC unreachable from ``node``, for the duration of the block.

    The lab's power switch acts as the BMC. ``nft_verdict`` is "drop" or "reject".
    """
    switch = json.loads(san.output_of(node, "cat /etc/b2ctlab/power.json"))
    rule = f"ip daddr {switch['ip']} tcp dport {switch['ipport']} {nft_verdict}"
    chain = f"chain out {{ type filter hook output priority 0; {rule}; }}"
    san.output_of(node, f"nft 'table ip bmc {{ {chain}; }}'")
    try:
        yield
    finally:
        san.answer(node, "nft delete table ip bmc")  # it is gone after a reset


@contextmanager
def writing(san: SanLab, folder: Path) -> Iterator[dict[str, Writer]]:
    """Run a writer on both members, with record numbers that no earlier test has used."""
    for node in MEMBERS:
        san.await_mounted(node)
        await_votes(san, node, 3)
    with running_writers(san, MEMBERS, folder, first=time.time_ns()) as active_writers:
        for writer in active_writers.values():
            await_records(writer)
        yield active_writers


def await_votes(san: SanLab, node: str, votes: int) -> None:
    has_votes = f"corosync-quorumtool -s | grep -x 'Total votes: *{votes} *'"
    until(f"{node} has {votes} votes", lambda: bool(san.answer(node, has_votes)), pause_s=5)


def await_reset(san: SanLab, node: str, old_boot_id: str) -> float:
    """Wait for a node to reboot; return the latest monotonic time at which it can have booted."""
    until(
        f"{node} resets",
        lambda: san.answer(node, READ_BOOT_ID) not in {None, old_boot_id},
        pause_s=5,
    )
    uptime, _ = san.output_of(node, "cat /proc/uptime").split()
    return time.monotonic() - float(uptime)


def await_records(writer: Writer) -> None:
    """Wait until a writer has acknowledged 20 more records."""
    target_count = len(writer.numbers()) + 20
    until(f"{writer.name} writes", lambda: len(writer.numbers()) >= target_count)


def await_new_lock(san: SanLab, node: str) -> None:
    """Wait until a node can create a file; unlike a held lock, a new one waits for fencing."""
    name = f"created-{time.time_ns()}"
    san.output_of(node, f"systemd-run touch {MOUNT}/{name} /run/{name}")
    until(f"{node} creates a file", lambda: bool(san.answer(node, f"ls /run/{name}")), pause_s=5)


def assert_no_loss(san: SanLab, reader: str, finished: dict[str, Writer]) -> None:
    """Assert that the node ``reader`` sees every record that the writers acknowledged."""
    assert lost_records(san.output_of(reader, f"cat {MOUNT}/all").split("\n"), finished) == []
    log_progress(
        f"{reader} has all {sum(len(writer.numbers()) for writer in finished.values())} records"
    )


def test_storage_deploys_only_after_consent_to_erase_sbd_disks(san: SanLab) -> None:
    """The SBD disks hold old data, so the first run refuses and suggests an ``erase:`` line."""
    assert "survives the loss of hall-a or hall-b unattended" in b2ct_checked(
        "check", str(san.site)
    )
    play_checked(san.site, FIREWALL_PLAYBOOK, "--extra-vars=firewalled=all")
    exit_code, output = san.play()
    assert exit_code == 2, output
    assert [disk for disk in SBD_DISKS.values() if f"{disk}: 'data " not in output] == []
    san.consent_to_erase("    disks:\n")
    exit_code, output = san.play()
    assert exit_code == 0, output


# An unreachable BMC (drop) causes the longest pause. A BMC that fails at once (reject) leaves the
# watchdog the least time.
@pytest.mark.parametrize(
    ("victim", "survivor", "nft_verdict"),
    [("node1", "node2", "drop"), ("node2", "node1", "reject")],
    ids=["hall-a", "hall-b"],
)
def test_surviving_building_resumes_writes_after_victim_resets(
    san: SanLab, tmp_path: Path, victim: str, survivor: str, nft_verdict: str
) -> None:
    """One building is cut off; its watchdog resets it before the other resumes writing.

    The victim loses the network and the other buildings' SBD disks, and neither member reaches the
    other's BMC. So no fence agent can act, while the victim still has the data LUN.
    """
    with writing(san, tmp_path) as active_writers:
        boot_ids = {node: san.boot_id(node) for node in MEMBERS}
        # The victim takes a lock that Pacemaker's monitor needs on the survivor.
        san.output_of(victim, f"systemd-run sh -c 'while touch {MOUNT}; do sleep 1; done'")
        with (
            without_bmc(san, survivor, nft_verdict),
            without_bmc(san, victim, nft_verdict),
            without_disks(san, victim, [SBD_DISKS[survivor], SBD_DISKS["control1"]]),
            without_disks(san, survivor, [SBD_DISKS[victim]]),
            unplugged(san.lab, victim, "lan0"),  # last, so that no poison pill reaches it
        ):
            cut_at = time.monotonic()
            await_votes(san, survivor, 2)
            await_new_lock(san, survivor)
            pause_s = time.monotonic() - cut_at
            reset_s = await_reset(san, victim, boot_ids[victim]) - cut_at
            log_progress(
                f"{victim} reset after {reset_s:.0f} s, GFS2 resumed after {pause_s:.0f} s"
            )
            assert reset_s < pause_s, "both buildings could write"
            await_records(active_writers[survivor])
    assert_no_loss(san, survivor, active_writers)
    assert "by a fence agent" not in (san.lab.folder / "keeper.log").read_text()
    assert "fail-count-shared" not in san.output_of(survivor, "cibadmin --query --scope status")
    san.lab.power(victim, "reboot")
    san.await_mounted(victim)
    san.output_of(survivor, "crm_resource --cleanup")
    assert_no_loss(san, victim, active_writers)
    assert san.boot_id(survivor) == boot_ids[survivor]


def test_both_members_keep_writing_when_third_location_is_lost(san: SanLab, tmp_path: Path) -> None:
    """The third location has control1, the quorum device, and an SBD disk; 2 of 3 votes remain."""
    with (
        writing(san, tmp_path) as active_writers,
        unplugged(san.lab, "control1", "lan0"),
        without_disks(san, "node1", [SBD_DISKS["control1"]]),
        without_disks(san, "node2", [SBD_DISKS["control1"]]),
    ):
        for node, writer in active_writers.items():
            await_votes(san, node, 2)
            await_records(writer)
        report = b2ct("verify", str(san.site), "node1", "--only=qdevice")
        assert report.returncode == 1, report.stdout + report.stderr
        assert "no vote from control1" in report.stdout
        for writer in active_writers.values():
            await_records(writer)
    assert_no_loss(san, "node1", active_writers)


def test_qdevice_role_rebuilds_arbitrator_without_a_backup(san: SanLab, tmp_path: Path) -> None:
    """``b2ct restore`` runs this role on a reinstalled control node, which has lost its CA."""
    with writing(san, tmp_path) as active_writers:
        san.output_of(
            "control1", "systemctl stop corosync-qnetd && rm -r /etc/corosync/qnetd/nssdb"
        )
        exit_code, output = san.play("--tags=qdevice")
        assert exit_code == 0, output
        for node, writer in active_writers.items():
            await_votes(san, node, 3)
            await_records(writer)
    assert_no_loss(san, "node1", active_writers)


def test_verify_passes_for_cluster_sbd_san_and_qdevice(san: SanLab) -> None:
    san.output_of("node1", "crm_resource --cleanup")
    until("every device answers", lambda: b2ct("fence", "status", str(san.site)).returncode == 0)
    areas = (f"--only={area}" for area in ("cluster", "sbd", "san", "qdevice"))
    b2ct_checked("verify", str(san.site), *areas)


def prune_ids(san: SanLab, field: str) -> set[str]:
    """Run `b2ct prune` and return the IDs in a field of its JSON report.

    Its exit code is ignored, because it always fails in this lab without OpenNebula.
    """
    result = b2ct("prune", str(san.site), "--consent", "--json")
    assert result.stdout, result.stderr
    return {leftover["id"] for leftover in json.loads(result.stdout)[field]}


def test_prune_removes_qdevice_keys_only_after_cluster_has_stopped(san: SanLab) -> None:
    """Once site.yml has no arbitrator, its keys are only reported while the cluster runs."""
    san.edit_site("  arbitrator: control1\n", "")
    keys = {"control1:files:qnetd", "node1:files:qdevice", "node2:files:qdevice"}
    assert prune_ids(san, "leftovers") >= keys
    for unit in ("pacemaker", "corosync"):
        for node in MEMBERS:
            san.output_of(node, f"systemctl stop {unit}")
    assert prune_ids(san, "removed") >= keys
    for node in SBD_DISKS:
        assert san.output_of(node, "find /etc/corosync -name nssdb") == ""
