"""Checks of what is in the datastores: orphaned disks, missing or unsafe images, and capacities."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator
from typing import Any

import pytest
from testinfra.host import Host

from b2ct.opennebula import dependent_images, storage_contents
from b2ct.opennebula.oned import Oned
from b2ct.opennebula.storage_contents import SharedStorage
from b2ct.opennebula.vms_at_risk import vms_at_risk
from b2ct.remote.hosts import RemoteHosts
from b2ct.shared.node.storage_drivers import LVM_DRIVERS, SHARED_FS_DRIVERS
from b2ct.shared.node.vms import Vm
from b2ct.verify.companions import assert_drivers_guarded
from b2ct.verify.job import Job

GROUPS = ("control",)
UNITS = ("opennebula",)
# No role can remove an orphaned disk or restore a missing image.
ROLES = ()

#: oned measures a reconfigured datastore only in its next monitoring cycle, within five minutes.
_MEASURE_TIMEOUT_S = 330
_POLL_INTERVAL_S = 5


@pytest.fixture(scope="module")
def storages(oned_datastores: list[dict[str, Any]]) -> list[SharedStorage]:
    """Return the datastores' shared folders and volume groups; skip the check without any."""
    shared_storages = list(storage_contents.shared_storages(oned_datastores))
    if not shared_storages:
        pytest.skip("no datastore is on shared storage")
    return shared_storages


@pytest.fixture(scope="module")
def shared_storage(oned_datastores: list[dict[str, Any]], job: Job) -> None:
    """Skip a check on a site that has only local disks."""
    drivers = {store["driver"] for store in oned_datastores}
    if drivers.isdisjoint((*SHARED_FS_DRIVERS, *LVM_DRIVERS, "ceph")) and not (
        job.site.nfs or job.site.san
    ):
        pytest.skip("no datastore is on shared storage")


@pytest.fixture(scope="module")
def hosts(storages: list[SharedStorage], job: Job) -> Iterator[RemoteHosts]:
    """Return connections to the nodes that have the shared storage."""
    names = {node for storage in storages for node in storage.nodes}
    with job.open(RemoteHosts, names & set(job.fleet.groups["all"])) as connections:
        yield connections


@pytest.mark.usefixtures("shared_storage")
def test_drivers_are_guarded(host: Host) -> None:
    """The storage drivers run through b2ct's guard, which refuses unsafe migrations"""
    assert_drivers_guarded(host)


def test_capacities(storages: list[SharedStorage], hosts: RemoteHosts, oned: Oned) -> None:
    """OpenNebula knows the true capacity of each shared datastore"""
    measured = [(storage, storage_contents.read_contents(hosts, storage)) for storage in storages]
    deadline = time.monotonic() + _MEASURE_TIMEOUT_S
    while True:
        problems = []
        for storage, contents in measured:
            if problem := storage_contents.capacity_mismatch(oned, storage, contents):
                problems.append(problem)
        if not problems or time.monotonic() > deadline:
            break
        time.sleep(_POLL_INTERVAL_S)
    assert not problems, "\n".join(
        ["its BRIDGE_LIST must name hosts that have the storage:", *problems]
    )


def test_disks_and_images(storages: list[SharedStorage], hosts: RemoteHosts, oned: Oned) -> None:
    """Shared storage has each image, and no orphaned disk"""
    problems = []
    for storage in storages:
        orphans, missing = storage_contents.find_orphans_and_missing(oned, hosts, storage)
        if orphans:
            problems.append(
                f"{storage.name}: no VM or image owns these in {storage.location}: "
                f"{' '.join(orphans)}; delete them once you are sure that nobody needs them"
            )
        if missing:
            problems.append(
                f"{storage.name}: {storage.location} lacks the images {' '.join(missing)}; look for"
                " them on the front-end's own disk, or restore them"
            )
    assert not problems, "\n".join(problems)


def test_users_images_are_self_contained(
    job: Job, oned: Oned, oned_datastores: list[dict[str, Any]], warn: Callable[[str], None]
) -> None:
    """No user's image refers to another file"""
    images = dependent_images.users_files(oned)
    if not images:
        return
    nodes = [job.target.name]
    for datastore in oned_datastores:
        nodes += [name for name in datastore["bridges"] if name in job.fleet.groups["all"]]
    nodes = list(dict.fromkeys(nodes))
    with job.open(RemoteHosts, nodes) as hosts:
        dependent = dependent_images.find_dependent(hosts, nodes, images)
    for reason, ids in dependent.items():
        warn(
            f"images {' '.join(map(str, ids))}: {reason}"
            " (see docs/reference/storage-guard.md, New images)"
        )


@pytest.mark.usefixtures("shared_storage")
def test_vms_can_migrate_live(job: Job, oned: Oned, warn: Callable[[str], None]) -> None:
    """VMs that cannot be migrated live or rescheduled are listed"""
    vms = map(Vm, oned.pool("one.vmpool.infoextended"))
    for risk, vm_ids in vms_at_risk(job.site, oned.info("one.datastorepool.info"), vms).items():
        warn(
            f"{risk}: {' '.join(map(str, vm_ids))}"
            " (see docs/reference/storage-guard.md, VMs at risk)"
        )
