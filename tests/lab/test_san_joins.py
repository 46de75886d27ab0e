"""A two-node GFS2 cluster: how it survives failures, and how a third node joins it.

The tests depend on each other and run in order.
"""

from __future__ import annotations

import re
import time
from pathlib import Path

import pytest

from tests.lab import runs
from tests.lab.conftest import MakeLab
from tests.lab.runs import b2ct, changes_by_host
from tests.lab.sans import MOUNT, SanLab, lost_records, running_writers, until

pytestmark = [pytest.mark.lab, pytest.mark.xdist_group("lab-san-joins")]

TWO_NODES = ("node1", "node2")
THREE_NODES = (*TWO_NODES, "node3")
MEMBERS_LINE = "  nodes: [node1, node2]\n"


@pytest.fixture(scope="module")
def san(make_lab: MakeLab) -> SanLab:
    """Return the three-node lab, with site.yml limited to two members and two journals."""
    san_lab = SanLab(make_lab("san3"))
    san_lab.edit_site("  name: san3\n  links", f"  name: san3\n{MEMBERS_LINE}  links")
    san_lab.edit_site("journals: 3, ", "journals: 2, ")
    return san_lab


def test_two_members_share_gfs2_in_two_node_mode(san: SanLab) -> None:
    """After the first deployment, node3 is not yet a member, so it runs no corosync."""
    exit_code, output = san.play()
    assert exit_code == 0, output
    for name in TWO_NODES:
        assert san.output_of(name, f"findmnt -n -o FSTYPE {MOUNT}") == "gfs2"
    assert "2Node" in san.output_of("node1", "corosync-quorumtool -s")
    assert san.output_of("node3", "systemctl is-active corosync || true") == "inactive"


def test_survivor_of_two_nodes_keeps_writing_after_power_loss(san: SanLab, tmp_path: Path) -> None:
    """The survivor has no majority, but continues once it has fenced its peer.

    Each writer appends numbered records to one file on GFS2. No record that a writer has
    acknowledged may be lost.
    """
    old_boot_id = san.boot_id("node2")
    with running_writers(san, TWO_NODES, tmp_path) as writer_of:
        until(
            "both write", lambda: all(len(writer.numbers()) > 10 for writer in writer_of.values())
        )
        started_at = time.monotonic()
        san.lab.power("node2", "off")
        count_before = len(writer_of["node1"].numbers())
        until("node1 writes on", lambda: len(writer_of["node1"].numbers()) > count_before + 20)
        runs.log_progress(
            f"node1 wrote on {time.monotonic() - started_at:.0f} s after the plug was pulled"
        )
    assert lost_records(san.lines(), writer_of) == []
    san.await_mounted("node2")
    assert san.boot_id("node2") != old_boot_id


def test_split_brain_fences_one_of_two_nodes(san: SanLab, tmp_path: Path) -> None:
    """Both nodes are alive and could write. node2 delays its fencing, so node1 survives.

    The writers append numbered records to one file on GFS2. ``first`` keeps their numbers apart
    from those of earlier tests, as a reused number would hide a lost record.
    """
    old_boot_ids = {name: san.boot_id(name) for name in TWO_NODES}
    with running_writers(san, TWO_NODES, tmp_path, first=100_000) as writer_of:
        until(
            "both write", lambda: all(len(writer.numbers()) > 10 for writer in writer_of.values())
        )
        with runs.unplugged(san.lab, "node2", "lan0", "lan1"):
            count_before = len(writer_of["node1"].numbers())
            until("node1 writes on", lambda: len(writer_of["node1"].numbers()) > count_before + 20)
    assert lost_records(san.lines(), writer_of) == []
    san.await_mounted("node2")
    assert san.boot_id("node2") != old_boot_ids["node2"]
    assert san.boot_id("node1") == old_boot_ids["node1"]


def test_a_third_member_joins_while_the_others_write(san: SanLab, tmp_path: Path) -> None:
    """Adding node3 fences nobody, loses no record, and adds a vote and a GFS2 journal.

    Without ``MEMBERS_LINE`` in site.yml, all three nodes are members. ``first`` keeps the writers'
    record numbers apart from those of earlier tests.
    """
    old_boot_ids = {name: san.boot_id(name) for name in TWO_NODES}
    san.edit_site(MEMBERS_LINE, "")
    san.edit_site("journals: 2, ", "journals: 3, ")
    with running_writers(san, TWO_NODES, tmp_path, first=200_000) as writer_of:
        until(
            "both write", lambda: all(len(writer.numbers()) > 10 for writer in writer_of.values())
        )
        exit_code, output = san.play()
        assert exit_code == 0, output
        counts_before = {name: len(writer_of[name].numbers()) for name in TWO_NODES}
        until(
            "they write on",
            lambda: all(len(writer_of[name].numbers()) > counts_before[name] for name in TWO_NODES),
        )
    assert lost_records(san.lines(), writer_of) == []
    assert {name: san.boot_id(name) for name in TWO_NODES} == old_boot_ids, "nobody was fenced"
    for name in THREE_NODES:
        assert san.output_of(name, f"findmnt -n -o FSTYPE {MOUNT}") == "gfs2"
    quorum = san.output_of("node1", "corosync-quorumtool -s")
    assert "2Node" not in quorum
    assert re.search(r"^Total votes:\s+3$", quorum, re.M), quorum
    journals = san.output_of("node1", "gfs2_edit -p jindex /dev/vg-san/one")
    assert len(set(re.findall(r"\bjournal(\d+)\b", journals))) == 3


def test_a_second_run_changes_nothing(san: SanLab) -> None:
    exit_code, output = san.play()
    assert exit_code == 0, output
    assert changes_by_host(output) == dict.fromkeys(THREE_NODES, 0)


def test_two_of_three_members_keep_writing_after_power_loss(san: SanLab, tmp_path: Path) -> None:
    """The vote of the new member, node3, counts: with node2 it forms a majority.

    ``first`` keeps the writers' record numbers apart from those of earlier tests.
    """
    old_boot_id = san.boot_id("node1")
    with running_writers(san, THREE_NODES, tmp_path, first=300_000) as writer_of:
        until("all write", lambda: all(len(writer.numbers()) > 10 for writer in writer_of.values()))
        san.lab.power("node1", "off")
        counts_before = {name: len(writer_of[name].numbers()) for name in THREE_NODES}
        until(
            "the others write on",
            lambda: all(
                len(writer_of[name].numbers()) > counts_before[name] + 20
                for name in THREE_NODES[1:]
            ),
        )
    san.await_mounted("node1")
    assert san.boot_id("node1") != old_boot_id
    assert lost_records(san.lines(), writer_of) == []


def test_verify_passes_the_cluster_and_san_checks(san: SanLab) -> None:
    result = b2ct("verify", str(san.site), *THREE_NODES, "--only", "cluster", "--only", "san")
    assert result.returncode == 0, result.stdout + result.stderr
