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
from b2ct.verify.job import Job

GROUPS = ("control",)
OF_HYPERVISORS = ("test_folders_are_shared", "test_volume_groups")
ROLES = ("opennebula_objects",)


def test_folders_are_shared(oned_datastores: list[dict[str, Any]], job: Job) -> None:
    """All hosts of a shared datastore see a file that oneadmin writes there"""
    stores = list(select_shared(oned_datastores, job.target.name))
    if not stores:
        pytest.skip("no datastore has a shared transfer driver")
    names = {name for store in stores for name in store.nodes} & set(job.fleet.groups["all"])
    with job.open(RemoteHosts, names) as hosts:
        findings = [line for store in stores for line in sharing_problems(hosts, store)]
    assert not findings, "\n".join(["mount the same file system on all its hosts:", *findings])


def test_volume_groups(oned_datastores: list[dict[str, Any]], job: Job) -> None:
    """All hosts of an LVM datastore have the volume group that its driver looks for"""
    nodes_by_group = volume_groups(oned_datastores)
    if not nodes_by_group:
        pytest.skip("no datastore has an LVM driver")
    names = {name for hosts in nodes_by_group.values() for name in hosts} & set(
        job.fleet.groups["all"]
    )
    with job.open(RemoteHosts, names) as hosts:
        findings = []
        for group, nodes in nodes_by_group.items():
            findings += lvm_problems(hosts, group, nodes)
    assert not findings, "\n".join(["its name must end with the ID of the datastore:", *findings])
