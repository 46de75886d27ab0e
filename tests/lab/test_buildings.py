"""GFS2 survives the loss of each building, on a site from ``b2ct new`` and the how-to.

This tests quorum and fencing, not an array's mirror: one LUN stands for both copies. A member that
is cut off keeps that LUN and its power, so only its watchdog keeps it from writing.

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
from tests.lab.runs import BOOT_ID, FIREWALL, b2ct, played, told, unplugged
from tests.lab.sans import MOUNT, San, Writer, lost, until, writers
from tests.support.pages import section
from tests.support.project.page_sites import merge_yaml_nodes, site_yaml_blocks
from tests.support.sites.site_texts import SSH_KEY

pytestmark = [pytest.mark.lab, pytest.mark.xdist_group("lab-buildings")]

HOW_TO = section("optional/span-two-buildings.md", "Keep the SAN running: quorum device and SBD")
MEMBERS = ("node1", "node2")
#: The SBD disk in the building of each node.
DISKS = {"node1": "sbd_a", "node2": "sbd_b", "control1": "sbd_c"}
NEW = (
    "--yes --release debian-12 --domain lab.example.org --admin ada --disk only --card lan0"
    " --hypervisors 2 --dns 10.0.2.3 --ntp 10.0.2.2 --vm-range none"
)
SMALL = "san: {filesystem: {journal_size: 32MiB}}"


def write_site(folder: Path) -> None:
    succeed("new", str(folder), *NEW.split(), "--ssh-key", SSH_KEY)
    site = yaml.compose((folder / "site.yml").read_text())
    for block in (*site_yaml_blocks(HOW_TO), SMALL):
        site = merge_yaml_nodes(site, yaml.compose(block))
    (folder / "site.yml").write_text(yaml.serialize(site))
    sizes = dict.fromkeys(DISKS.values(), "8MiB") | {"disk1": "1GiB"}
    luns = {name: {"size": size, "nodes": [*MEMBERS]} for name, size in sizes.items()}
    (folder / "lab.yml").write_text(yaml.safe_dump({"watchdogs": [*MEMBERS], "luns": luns}))


def succeed(*arguments: str) -> str:
    done = b2ct(*arguments)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout + done.stderr


@pytest.fixture(scope="module")
def san(tmp_path_factory: pytest.TempPathFactory) -> Iterator[San]:
    kept = os.environ.get("B2CT_TEST_KEEP")
    folder = Path(kept or tmp_path_factory.mktemp("site")) / "buildings"
    is_new = not folder.exists()
    if is_new:
        write_site(folder)
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("XDG_STATE_HOME", str(folder.with_name("state")))
        lab = up(folder, told, lambda *_: None).lab
        if is_new:
            fill_disks(lab)
        yield San(lab)
        if not kept:
            lab.down()


@contextmanager
def without_disks(san: San, node: str, disks: Sequence[str]) -> Iterator[None]:
    with ExitStack() as repairs:
        for path in (f"{disk}-path{number}" for disk in disks for number in (0, 1)):
            san.lab.break_disk(node, path)
            repairs.callback(san.lab.mend_disk, node, path)
        yield


@contextmanager
def without_bmc(san: San, node: str, verdict: str) -> Iterator[None]:
    """Block a member's packets to the lab's power switch, which is the other member's BMC."""
    switch = json.loads(san.said(node, "cat /etc/b2ctlab/power.json"))
    rule = f"ip daddr {switch['ip']} tcp dport {switch['ipport']} {verdict}"
    chain = f"chain out {{ type filter hook output priority 0; {rule}; }}"
    san.said(node, f"nft 'table ip bmc {{ {chain}; }}'")
    try:
        yield
    finally:
        san.answer(node, "nft delete table ip bmc")  # it is gone after a reset


@contextmanager
def writing(san: San, folder: Path) -> Iterator[dict[str, Writer]]:
    """Let both members write. Their numbers differ from those of any earlier test or run."""
    for node in MEMBERS:
        san.await_mounted(node)
        await_votes(san, node, 3)
    with writers(san, MEMBERS, folder, first=time.time_ns()) as running:
        for writer in running.values():
            await_records(writer)
        yield running


def await_votes(san: San, node: str, votes: int) -> None:
    has_votes = f"corosync-quorumtool -s | grep -x 'Total votes: *{votes} *'"
    until(f"{node} has {votes} votes", lambda: bool(san.answer(node, has_votes)), pause_s=5)


def await_reset(san: San, node: str, old_boot: str) -> float:
    """Return the latest time at which the node's new kernel can have started."""
    until(f"{node} resets", lambda: san.answer(node, BOOT_ID) not in {None, old_boot}, pause_s=5)
    uptime, _ = san.said(node, "cat /proc/uptime").split()
    return time.monotonic() - float(uptime)


def await_records(writer: Writer) -> None:
    wanted = len(writer.numbers()) + 20
    until(f"{writer.name} writes", lambda: len(writer.numbers()) >= wanted)


def await_new_lock(san: San, node: str) -> None:
    """A new file must wait for fencing. A writer that already has its file's lock need not."""
    name = f"created-{time.time_ns()}"
    san.said(node, f"systemd-run touch {MOUNT}/{name} /run/{name}")
    until(f"{node} creates a file", lambda: bool(san.answer(node, f"ls /run/{name}")), pause_s=5)


def assert_no_loss(san: San, reader: str, finished: dict[str, Writer]) -> None:
    assert lost(san.said(reader, f"cat {MOUNT}/all").split("\n"), finished) == []
    told(f"{reader} has all {sum(len(writer.numbers()) for writer in finished.values())} records")


def test_deploy(san: San) -> None:
    assert "survives the loss of hall-a or hall-b unattended" in succeed("check", str(san.site))
    played(san.site, FIREWALL, "--extra-vars=firewalled=all")
    code, output = san.play()
    assert code == 2, output
    assert [disk for disk in DISKS.values() if f"{disk}: 'data " not in output] == []
    san.consent("    disks:\n")
    code, output = san.play()
    assert code == 0, output


# A silent BMC makes the longest pause. One that fails at once leaves the watchdog the least time.
@pytest.mark.parametrize(
    ("victim", "survivor", "verdict"),
    [("node1", "node2", "drop"), ("node2", "node1", "reject")],
    ids=["hall-a", "hall-b"],
)
def test_the_other_building_writes_on(
    san: San, tmp_path: Path, victim: str, survivor: str, verdict: str
) -> None:
    with writing(san, tmp_path) as running:
        boots = {node: san.boot(node) for node in MEMBERS}
        # The victim takes a lock that Pacemaker's monitor needs on the survivor.
        san.said(victim, f"systemd-run sh -c 'while touch {MOUNT}; do sleep 1; done'")
        with (
            without_bmc(san, survivor, verdict),
            without_bmc(san, victim, verdict),
            without_disks(san, victim, [DISKS[survivor], DISKS["control1"]]),
            without_disks(san, survivor, [DISKS[victim]]),
            unplugged(san.lab, victim, "lan0"),  # last, so that no poison pill reaches it
        ):
            cut_at = time.monotonic()
            await_votes(san, survivor, 2)
            await_new_lock(san, survivor)
            pause_s = time.monotonic() - cut_at
            reset_s = await_reset(san, victim, boots[victim]) - cut_at
            told(f"{victim} reset after {reset_s:.0f} s, GFS2 resumed after {pause_s:.0f} s")
            assert reset_s < pause_s, "both buildings could write"
            await_records(running[survivor])
    assert_no_loss(san, survivor, running)
    assert "by a fence agent" not in (san.lab.folder / "keeper.log").read_text()
    assert "fail-count-shared" not in san.said(survivor, "cibadmin --query --scope status")
    san.lab.power(victim, "reboot")
    san.await_mounted(victim)
    san.said(survivor, "crm_resource --cleanup")
    assert_no_loss(san, victim, running)
    assert san.boot(survivor) == boots[survivor]


def test_both_write_on_without_the_third_location(san: San, tmp_path: Path) -> None:
    with (
        writing(san, tmp_path) as running,
        unplugged(san.lab, "control1", "lan0"),
        without_disks(san, "node1", [DISKS["control1"]]),
        without_disks(san, "node2", [DISKS["control1"]]),
    ):
        for node, writer in running.items():
            await_votes(san, node, 2)
            await_records(writer)
        report = b2ct("verify", str(san.site), "node1", "--only=qdevice")
        assert report.returncode == 1, report.stdout + report.stderr
        assert "no vote from control1" in report.stdout
        for writer in running.values():
            await_records(writer)
    assert_no_loss(san, "node1", running)


def test_the_arbitrator_needs_no_backup(san: San, tmp_path: Path) -> None:
    """``b2ct restore`` runs this role for a reinstalled control node, which has lost its CA."""
    with writing(san, tmp_path) as running:
        san.said("control1", "systemctl stop corosync-qnetd && rm -r /etc/corosync/qnetd/nssdb")
        code, output = san.play("--tags=qdevice")
        assert code == 0, output
        for node, writer in running.items():
            await_votes(san, node, 3)
            await_records(writer)
    assert_no_loss(san, "node1", running)


def test_verify(san: San) -> None:
    san.said("node1", "crm_resource --cleanup")
    until("every device answers", lambda: b2ct("fence", "status", str(san.site)).returncode == 0)
    areas = (f"--only={area}" for area in ("cluster", "sbd", "san", "qdevice"))
    succeed("verify", str(san.site), *areas)


def prune(san: San, field: str) -> set[str]:
    """Return the IDs in a field of the report. The exit code is no use without OpenNebula."""
    done = b2ct("prune", str(san.site), "--consent", "--json")
    assert done.stdout, done.stderr
    return {leftover["id"] for leftover in json.loads(done.stdout)[field]}


def test_prune_removes_the_keys_only_after_the_cluster_has_stopped(san: San) -> None:
    san.change("  arbitrator: control1\n", "")
    keys = {"control1:files:qnetd", "node1:files:qdevice", "node2:files:qdevice"}
    assert prune(san, "leftovers") >= keys
    for unit in ("pacemaker", "corosync"):
        for node in MEMBERS:
            san.said(node, f"systemctl stop {unit}")
    assert prune(san, "removed") >= keys
    for node in DISKS:
        assert san.said(node, "find /etc/corosync -name nssdb") == ""
