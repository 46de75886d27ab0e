"""Checks of datastores whose transfer driver needs a shared file system or volume group."""

from __future__ import annotations

from typing import Any

import pytest

from b2ct.opennebula.shared_datastores import (
    lvm_problems,
    select_shared,
    sharing_problems,
    volume_groups,
)
from b2ct.remote.hosts import RemoteHosts
from b2ct.verify.failure import CheckError
from b2ct.verify.job import Job

GROUPS = ("control",)
OF_HYPERVISORS = ("test_folders_are_shared", "test_volume_groups")
ROLES = ("opennebula_objects",)


def test_folders_are_shared(oned_datastores: list[dict[str, Any]], job: Job) -> None:
    """All hosts of a shared datastore see a file that oneadmin writes there"""
    stores = list(select_shared(oned_datastores, job.target.name))
    if not stores:
        pytest.skip("no datastore has a shared transfer driver")
    names: set[str] = set()
    for store in stores:
        names.update(store.nodes)
    with job.open(RemoteHosts, names.intersection(job.fleet.groups["all"])) as hosts:
        findings = [sharing_problems(hosts, store) for store in stores]
    _assert_no_findings("mount the same file system on all its hosts:", findings)


def test_volume_groups(oned_datastores: list[dict[str, Any]], job: Job) -> None:
    """All hosts of an LVM datastore have the volume group that its driver looks for"""
    nodes_by_group = volume_groups(oned_datastores)
    if not nodes_by_group:
        pytest.skip("no datastore has an LVM driver")
    names: set[str] = set()
    for nodes in nodes_by_group.values():
        names.update(nodes)
    with job.open(RemoteHosts, names.intersection(job.fleet.groups["all"])) as hosts:
        findings = [lvm_problems(hosts, group, nodes) for group, nodes in nodes_by_group.items()]
    _assert_no_findings("its name must end with the ID of the datastore:", findings)


def _assert_no_findings(heading: str, findings: list[dict[str, str]]) -> None:
    """Fail if any datastore has problems. ``findings`` has those of each datastore, by node."""
    lines = [heading]
    nodes: list[str] = []
    for problems in findings:
        lines += problems.values()
        nodes += problems.keys()
    if nodes:
        raise CheckError("\n".join(lines), nodes=nodes)
