"""Checks of datastores whose transfer driver needs a shared file system or volume group."""

from __future__ import annotations

import json
from collections.abc import Mapping
from typing import Any

import pytest
from testinfra.host import Host

from b2ct.opennebula.frontend import Frontend, is_active
from b2ct.opennebula.shared_datastores import (
    DATASTORES,
    lvm_problems,
    problems,
    shared,
    volume_groups,
)
from b2ct.remote.hosts import RemoteHosts
from b2ct.verify.job import Job

GROUPS = ("control",)
ROLES = ("opennebula_objects",)


@pytest.fixture(scope="module")
def datastores(host: Host, variables: Mapping[str, Any], job: Job) -> list[dict[str, Any]]:
    """Return oned's datastores."""
    if not is_active(host.check_output, variables):
        pytest.skip("this front-end is a standby")
    front = Frontend.of(job.target.name, variables)
    words = (DATASTORES, front.endpoint, front.auth_file, front.ca_file)
    done = host.run("python3 -c %s %s %s %s", *words)
    assert done.rc == 0, f"oned gives no answer: {done.stderr.strip().splitlines()[-1:]}"
    return list(json.loads(done.stdout))


def test_folders_are_shared(datastores: list[dict[str, Any]], job: Job) -> None:
    """All hosts of a shared datastore see a file that oneadmin writes there"""
    stores = list(shared(datastores, job.target.name))
    if not stores:
        pytest.skip("no datastore has a shared transfer driver")
    names = {name for store in stores for name in store.machines} & set(job.fleet.groups["all"])
    with job.open(RemoteHosts, names) as hosts:
        found = [line for store in stores for line in problems(hosts, store)]
    assert not found, "\n".join(["mount the same file system on all its hosts:", *found])


def test_volume_groups(datastores: list[dict[str, Any]], job: Job) -> None:
    """All hosts of an LVM datastore have the volume group that its driver looks for"""
    groups = volume_groups(datastores)
    if not groups:
        pytest.skip("no datastore has an LVM driver")
    names = {name for hosts in groups.values() for name in hosts} & set(job.fleet.groups["all"])
    with job.open(RemoteHosts, names) as hosts:
        found = [line for one, its in groups.items() for line in lvm_problems(hosts, one, its)]
    assert not found, "\n".join(["its name must end with the ID of the datastore:", *found])
