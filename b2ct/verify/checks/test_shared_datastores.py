"""Checks of datastores whose transfer driver needs a shared file system."""

from __future__ import annotations

import json
from collections.abc import Mapping
from typing import Any

import pytest
from testinfra.host import Host

from b2ct.cloud.frontend import Frontend, is_active
from b2ct.cloud.shared_datastores import DATASTORES, problems, shared
from b2ct.remote.hosts import RemoteHosts
from b2ct.verify.job import Job

GROUPS = ("control",)
ROLES = ("opennebula_objects",)


def test_folders_are_shared(host: Host, variables: Mapping[str, Any], job: Job) -> None:
    """All hosts of a shared datastore see a file that oneadmin writes there"""
    if not is_active(host.check_output, variables):
        pytest.skip("this front-end is a standby")
    front = Frontend.of(job.target.name, variables)
    words = (DATASTORES, front.endpoint, front.auth_file, front.ca_file)
    done = host.run("python3 -c %s %s %s %s", *words)
    assert done.rc == 0, f"oned gives no answer: {done.stderr.strip().splitlines()[-1:]}"
    stores = list(shared(json.loads(done.stdout), front.name))
    if not stores:
        pytest.skip("no datastore has a shared transfer driver")
    names = {name for store in stores for name in store.machines} & set(job.fleet.groups["all"])
    with job.open(RemoteHosts, names) as hosts:
        found = [line for store in stores for line in problems(hosts, store)]
    assert not found, "\n".join(["mount the same file system on all its hosts:", *found])
