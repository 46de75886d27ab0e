"""Test quorum with a QDevice while a voter is down, and deployments to a running cluster."""

from __future__ import annotations

import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
import testinfra

from b2ct.check.nodes.buildings import restore_quorum_command
from b2ct.load import load_site
from tests.support.waiting import until

SCENARIO = Path(__file__).resolve().parents[1]
MEMBERS = ("node1", "node2")


def run(node: str, command: str) -> str:
    return testinfra.get_host(f"podman://{node}").check_output(command)


def converge(*arguments: str) -> subprocess.CompletedProcess[str]:
    argv = ["ansible-playbook", "-i", SCENARIO / "inventory", SCENARIO / "converge.yml", *arguments]
    return subprocess.run(argv, capture_output=True, text=True, check=False)


def failed_checks() -> str:
    """Run the qdevice checks on node1, which must fail, and return the report."""
    argv = ["b2ct", "verify", SCENARIO / "inventory", "node1", "--only", "qdevice"]
    report = subprocess.run(argv, capture_output=True, text=True, check=False)
    assert report.returncode == 1, report.stdout + report.stderr
    return report.stdout


def await_votes(node: str, *, members: int, votes: int, quorate: str = "Yes") -> None:
    """Wait until corosync on a node reports these numbers of members and votes."""

    def status_matches() -> bool:
        status = " ".join(run(node, "corosync-quorumtool -s || :").split())
        expected_fields = (f"Nodes: {members}", f"Total votes: {votes}", f"Quorate: {quorate}")
        return all(field in status for field in expected_fields)

    until(f"{node} has {votes} votes", status_matches, pause_s=3)


@pytest.fixture(autouse=True)
def _wait_for_all_votes_afterwards() -> Iterator[None]:
    yield
    for node in MEMBERS:
        await_votes(node, members=2, votes=3)


@contextmanager
def unit_stopped(node: str, unit: str) -> Iterator[None]:
    run(node, f"systemctl stop {unit}")
    try:
        yield
    finally:
        run(node, f"systemctl start {unit}")


@contextmanager
def member_frozen(member: str) -> Iterator[None]:
    """Freeze a member. Pacemaker is off meanwhile, because a container cannot be fenced."""
    with unit_stopped("node1", "pacemaker"), unit_stopped("node2", "pacemaker"):
        run(member, "systemctl kill --signal STOP corosync corosync-qdevice")
        try:
            yield
        finally:
            run(member, "systemctl kill --signal CONT corosync corosync-qdevice")
            run(member, "systemctl stop corosync")  # so that Pacemaker starts both daemons again


@pytest.mark.parametrize(("victim", "survivor"), [MEMBERS, MEMBERS[::-1]])
def test_survivor_keeps_quorum_when_other_member_hangs(victim: str, survivor: str) -> None:
    """The survivor has two of three votes: its own and the QDevice's."""
    with member_frozen(victim):
        await_votes(survivor, members=1, votes=2)


def test_lone_member_without_arbitrator_needs_manual_quorum_restore() -> None:
    """With the arbitrator and node2 down, node1 has quorum only after b2ct's suggested command.

    That command sets the QDevice's vote to 0, which verify must report until it is undone.
    """
    with unit_stopped("control1", "corosync-qnetd"):
        await_votes("node1", members=2, votes=2)
        assert "no vote from control1" in failed_checks()
        with member_frozen("node2"):
            await_votes("node1", members=1, votes=1, quorate="No")
            run("node1", restore_quorum_command(load_site(SCENARIO / "inventory"), 1))
            await_votes("node1", members=1, votes=1)
    await_votes("node2", members=2, votes=3)
    assert "the vote was set to 0" in failed_checks()
    run("node1", "corosync-cfgtool -R && systemctl restart corosync-qdevice")


def test_a_new_ca_needs_no_restart_of_the_cluster() -> None:
    """Delete the arbitrator's CA, so that the role gives the members new certificates.

    An unchanged ring ID proves that no member restarted.
    """
    hash_certificate = "sha256sum /etc/corosync/qdevice/net/nssdb/member.crt"
    show_ring_id = "corosync-quorumtool -s | grep Ring"
    old_certificate = run("node1", hash_certificate)
    old_ring = run("node1", show_ring_id)
    run("control1", "rm -r /etc/corosync/qnetd/nssdb")
    result = converge("--tags", "qdevice")
    assert result.returncode == 0, result.stdout
    assert run("node1", hash_certificate) != old_certificate
    assert run("node1", show_ring_id) == old_ring


def test_removing_arbitrator_of_running_cluster_is_refused() -> None:
    result = converge("--extra-vars", "cluster_arbitrator_address=")
    assert result.returncode != 0
    assert "cluster.arbitrator changes from 10.89.0.11 to none" in result.stdout
