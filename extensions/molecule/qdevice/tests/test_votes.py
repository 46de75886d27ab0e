"""Who has quorum while a voter is gone, and what a deployment does to a running cluster."""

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


def play(*arguments: str) -> subprocess.CompletedProcess[str]:
    argv = ["ansible-playbook", "-i", SCENARIO / "inventory", SCENARIO / "converge.yml", *arguments]
    return subprocess.run(argv, capture_output=True, text=True, check=False)


def failed_checks() -> str:
    argv = ["b2ct", "verify", SCENARIO / "inventory", "node1", "--only", "qdevice"]
    report = subprocess.run(argv, capture_output=True, text=True, check=False)
    assert report.returncode == 1, report.stdout + report.stderr
    return report.stdout


def await_votes(node: str, *, members: int, votes: int, quorate: str = "Yes") -> None:
    def has_them() -> bool:
        status = " ".join(run(node, "corosync-quorumtool -s || :").split())
        wanted = (f"Nodes: {members}", f"Total votes: {votes}", f"Quorate: {quorate}")
        return all(words in status for words in wanted)

    until(f"{node} has {votes} votes", has_them, pause_s=3)


@pytest.fixture(autouse=True)
def _all_votes_return() -> Iterator[None]:
    yield
    for node in MEMBERS:
        await_votes(node, members=2, votes=3)


@contextmanager
def stopped(node: str, unit: str) -> Iterator[None]:
    run(node, f"systemctl stop {unit}")
    try:
        yield
    finally:
        run(node, f"systemctl start {unit}")


@contextmanager
def hanging(member: str) -> Iterator[None]:
    """Freeze a member. Pacemaker is off meanwhile, because a container cannot be fenced."""
    with stopped("node1", "pacemaker"), stopped("node2", "pacemaker"):
        run(member, "systemctl kill --signal STOP corosync corosync-qdevice")
        try:
            yield
        finally:
            run(member, "systemctl kill --signal CONT corosync corosync-qdevice")
            run(member, "systemctl stop corosync")  # Pacemaker must start both again


@pytest.mark.parametrize(("victim", "survivor"), [MEMBERS, MEMBERS[::-1]])
def test_either_member_keeps_quorum(victim: str, survivor: str) -> None:
    with hanging(victim):
        await_votes(survivor, members=1, votes=2)


def test_without_the_arbitrator_a_single_member_needs_the_admin() -> None:
    with stopped("control1", "corosync-qnetd"):
        await_votes("node1", members=2, votes=2)
        assert "no vote from control1" in failed_checks()
        with hanging("node2"):
            await_votes("node1", members=1, votes=1, quorate="No")
            run("node1", restore_quorum_command(load_site(SCENARIO / "inventory"), 1))
            await_votes("node1", members=1, votes=1)
    await_votes("node2", members=2, votes=3)
    assert "the vote was set to 0" in failed_checks()
    run("node1", "corosync-cfgtool -R && systemctl restart corosync-qdevice")


def test_a_new_ca_needs_no_restart_of_the_cluster() -> None:
    certificate = "sha256sum /etc/corosync/qdevice/net/nssdb/member.crt"
    ring = "corosync-quorumtool -s | grep Ring"
    old_certificate = run("node1", certificate)
    old_ring = run("node1", ring)
    run("control1", "rm -r /etc/corosync/qnetd/nssdb")
    done = play("--tags", "qdevice")
    assert done.returncode == 0, done.stdout
    assert run("node1", certificate) != old_certificate
    assert run("node1", ring) == old_ring


def test_a_running_cluster_keeps_its_arbitrator() -> None:
    done = play("--extra-vars", "cluster_arbitrator_address=")
    assert done.returncode != 0
    assert "cluster.arbitrator changes from 10.89.0.11 to none" in done.stdout
