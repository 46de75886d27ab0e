"""Checks of the role ``batch``: the Slurm controller, and the worker VMs that it starts."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

import pytest
from testinfra.host import Host

from b2ct.model.services.batch import BATCH_HOMES
from b2ct.shared.node.causes import Cause, Problem
from b2ct.verify.failure import assert_none

GROUPS = ("batch",)
UNITS = ("slurmctld", "slurmdbd", "munge", "b2ct-batch", "nfs-server")
OF_OTHERS = ("test_partitions_take_jobs", "test_machines_can_be_started")


def test_controller_answers(host: Host) -> None:
    """The Slurm controller answers, and starts at boot"""
    assert host.service("slurmctld").is_enabled, "it will not start at boot"
    result = host.run("scontrol ping")
    assert result.rc == 0, result.stderr.strip()
    assert "is UP" in result.stdout, result.stdout.strip()


def test_partitions_have_their_nodes(host: Host, variables: Mapping[str, Any]) -> None:
    """Each partition has as many nodes as workers are allowed"""
    node_partitions = host.check_output("sinfo --noheader --Node --format=%R").split()
    pools = (*variables["batch_pools"], *variables.get("batch_clouds", ()))
    expected = {pool["name"]: pool["number"] for pool in pools}
    assert {name: node_partitions.count(name) for name in {*node_partitions, *expected}} == expected


def test_partitions_take_jobs(host: Host, variables: Mapping[str, Any]) -> None:
    """Each partition is up, and has a node that is neither down nor drained"""
    lines = host.check_output("sinfo --noheader --Node --format='%R %a %T'").splitlines()
    rows = [line.split() for line in lines]
    usable = {
        name
        for name, available, state in rows
        if available == "up" and not state.startswith(("down", "drain", "fail", "inval"))
    }
    # While a cloud is paused, its nodes without a VM are drained, and jobs go to the next cloud.
    # sinfo marks a powered-down node with ~, and a node that is powering down with % or !.
    clouds = variables.get("batch_clouds", ())
    may_pause = {cloud[key] for cloud in clouds for key in ("name", "overflow_of")}
    usable |= {
        name
        for name, available, state in rows
        if name in may_pause and available == "up" and state.endswith(("~", "%", "!"))
    }
    refused = {name for name, _, state in rows if state.startswith("inval")}
    stuck = {name for name, _, _ in rows} - usable - refused
    # A remote cloud can make its workers fail, but only this site can set their partition down.
    up_partitions = {name for name, available, _ in rows if available == "up"}
    remote_partitions = up_partitions.intersection(cloud["name"] for cloud in clouds)
    assert_none(
        Problem(
            f"{message} in {', '.join(sorted(names))}; see: sinfo --list-reasons",
            Cause.OUTSIDE if names <= remote_partitions else Cause.SITE,
        )
        for message, names in (("Slurm refuses a worker", refused), ("no job can start", stuck))
        if names
    )


def test_machines_can_be_started(host: Host) -> None:
    """The workers' users can log in to OpenNebula, and use their template and image"""
    assert host.service("b2ct-batch.timer").is_running, "b2ct-batch.timer does not run"
    result = host.run("runuser --user slurm -- /usr/local/sbin/b2ct-batch --check")
    assert result.rc == 0, result.stderr.strip()


def test_groups_have_their_shares(host: Host, variables: Mapping[str, Any]) -> None:
    """The controller shares the workers between the groups as site.yml says"""
    if not variables["batch_shares"]:
        pytest.skip("site.yml has no batch.shares")
    result = host.run("/usr/local/sbin/b2ct-batch-shares --check")
    assert result.rc == 0, result.stderr.strip()
    assert not result.stdout, f"the accounting needs these changes: {result.stdout.strip()}"
    rows = host.check_output("sshare --noheader --parsable2 --format=account,rawshares").split()
    for group, share in variables["batch_shares"].items():
        assert f"{group}|{share}" in rows, f"the controller does not know the share of {group}"


def test_passwords_and_key_are_private(host: Host) -> None:
    """Only root and Slurm can read the passwords and the key of the queue"""
    modes = host.check_output("stat --format='%a %U %G' /etc/b2ct/batch /etc/munge/munge.key")
    folder_stat, key_stat = modes.splitlines()
    assert folder_stat == "750 root slurm"
    assert key_stat.split()[:2] in (["400", "munge"], ["600", "munge"])


def test_homes_are_exported(host: Host, variables: Mapping[str, Any]) -> None:
    """The workers can mount the home directories of the queue's users"""
    if not variables["batch_serve_homes"]:
        pytest.skip("batch_serve_homes is off")
    # exportfs lists its table also while the server is stopped.
    assert host.service("nfs-server").is_running, "start it: systemctl start nfs-server"
    exported = host.check_output("exportfs -s")
    missing = [
        network
        for network in variables["batch_networks"]
        if f"{BATCH_HOMES}  {network}(" not in exported
    ]
    assert not missing, f"{BATCH_HOMES} is not exported to {', '.join(missing)}"
