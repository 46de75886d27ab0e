"""Comparing the contents of shared storage with the VMs and images that oned knows."""

import json
import subprocess
import sys

import pytest

from b2ct.errors import B2ctError
from b2ct.opennebula import storage_contents
from b2ct.opennebula.shared_datastores import DATASTORES_SCRIPT
from b2ct.opennebula.storage_contents import SharedStorage, StorageContents
from b2ct.remote.hosts import CommandResult
from b2ct.shared.node.client import Client
from b2ct.shared.node.pools import read_pool
from b2ct.verify.checks import test_storage_contents as checks
from tests.support.doubles.oned.stage import OnedStage
from tests.support.opennebula.fixtures import cloud  # noqa: F401 - a fixture

ORPHAN_IMAGE = "0123456789abcdef" * 2


class PoolClient(Client):
    def pool(self, method, leave_out):
        return list(read_pool(self.info, method, leave_out))


class FakeHosts:
    """Two hosts: node1 is dead; node2 returns the next listing, or runs the command locally."""

    connections = ("node1", "node2")

    def __init__(self, *listings):
        self.listings = list(listings)

    def run_each(self, commands):
        ((node, command),) = commands.items()
        if node == "node1":
            return {node: CommandResult(255, "")}
        if self.listings:
            return {node: CommandResult(0, self.listings.pop(0))}
        command = command.removeprefix("runuser -u oneadmin -- ")
        result = subprocess.run(command, shell=True, capture_output=True, text=True, check=False)
        return {node: CommandResult(result.returncode, result.stdout.strip())}


@pytest.fixture
def populated_cloud(cloud):  # noqa: F811
    """Return the oned mock with two hosts, the undeployed VM 0 and image 0."""
    OnedStage(cloud.oned, "node1", "node2").add_vm("node1", state="undeployed")
    cloud.run_ok("image", name="disk", datastore="default", type="datablock", size=1)
    return cloud


@pytest.fixture
def oned(populated_cloud):
    return PoolClient(populated_cloud.oned.endpoint, str(populated_cloud.auth_file))


def san_storage(datastore_id, location):
    """Return a datastore of node1 and node2; ``location`` is a folder or a volume group."""
    return SharedStorage(datastore_id, "san", str(location), ("node1", "node2"))


def test_the_folder_of_a_terminated_vm_is_an_orphan(oned, tmp_path):
    """The result is (orphans, missing images). oned has VM 0, but no VM 6."""
    for name in ("0", "6", "lost+found"):
        (tmp_path / "0" / name).mkdir(parents=True)
    assert storage_contents.find_orphans_and_missing(
        oned, FakeHosts(), san_storage(0, tmp_path / "0")
    ) == (["6"], [])


def test_image_without_a_file_is_missing_and_unknown_file_is_an_orphan(oned, tmp_path):
    """The result is (orphans, missing images). oned has only image 0."""
    images = san_storage(1, tmp_path / "1")
    assert storage_contents.find_orphans_and_missing(oned, FakeHosts(), images) == ([], ["0"])
    (tmp_path / "1").mkdir()
    name = oned.info("one.image.info", 0).findtext("SOURCE").rpartition("/")[2]
    for file in (name, f"{name}.snap", ORPHAN_IMAGE):
        (tmp_path / "1" / file).touch()
    assert storage_contents.find_orphans_and_missing(oned, FakeHosts(), images) == (
        [ORPHAN_IMAGE],
        [],
    )


def test_volumes_created_or_removed_during_the_check_are_not_orphans(oned):
    """The storage is listed twice, and only a volume in both listings can be an orphan.

    A listing is the size in MiB, then the volumes. oned has only VM 0 and image 0.
    """
    in_both_listings = (
        "4092.00 lv-one-0-0 vm-one-0-pool lv-one-6-0 vm-one-7-pool img-one-9-pool root"
    )
    hosts = FakeHosts(f"{in_both_listings} lv-one-5-0", f"{in_both_listings} lv-one-8-0")
    orphans, _ = storage_contents.find_orphans_and_missing(oned, hosts, san_storage(0, "vg-one-0"))
    assert orphans == ["img-one-9-pool", "lv-one-6-0", "vm-one-7-pool"]


def test_storage_that_no_host_can_read_is_an_error_rather_than_empty(tmp_path):
    with pytest.raises(B2ctError, match="no host of the datastore san can read"):
        storage_contents.read_contents(FakeHosts(), san_storage(0, tmp_path / "unmounted/0"))


def test_capacity_is_reported_only_if_it_differs_clearly_from_oneds(oned):
    """oned reports 100000 MiB. The host measures 100001, and then 4096."""
    san = san_storage(0, "/san/0")
    assert not storage_contents.capacity_mismatch(
        oned, san, StorageContents("node2", 100001, frozenset())
    )
    assert storage_contents.capacity_mismatch(
        oned, san, StorageContents("node2", 4096, frozenset())
    ) == ("san: OpenNebula reports 100000 MiB, and node2 measures 4096 MiB in /san/0")


def test_shared_folders_and_volume_groups_are_read_from_oned(populated_cloud):
    populated_cloud.oned.world.get("vm", 0)["history"][-1]["TM_MAD"] = "qcow2"
    populated_cloud.run_ok(
        "datastore", name="system", tm_mad="qcow2", template={"BRIDGE_LIST": "node2"}
    )
    populated_cloud.run_ok("datastore", name="images", ds_mad="fs", tm_mad="fs_lvm_ssh")
    populated_cloud.run_ok("datastore", name="volumes", type="system", tm_mad="fs_lvm_ssh")
    argv = [
        sys.executable,
        "-c",
        DATASTORES_SCRIPT,
        populated_cloud.oned.endpoint,
        str(populated_cloud.auth_file),
        "",
    ]
    assert set(storage_contents.shared_storages(json.loads(subprocess.check_output(argv)))) == {
        SharedStorage(0, "system", "/var/lib/one/datastores/0", ("node2", "node1")),
        SharedStorage(101, "volumes", "vg-one-101", ("node2", "node1")),
    }


def test_verify_fails_for_an_orphan_a_missing_image_and_a_wrong_capacity(
    oned, tmp_path, monkeypatch
):
    """oned has VM 0 and image 0, and reports 100000 MiB. The folder ``6`` is the orphan."""
    system, images = (
        san_storage(datastore_id, tmp_path / str(datastore_id)) for datastore_id in (0, 1)
    )
    (tmp_path / "0/0").mkdir(parents=True)
    checks.test_disks_and_images([system], FakeHosts(), oned)
    (tmp_path / "0/6").mkdir()
    with pytest.raises(AssertionError, match=r"owns these in \S+: 6;.*\n.*lacks the images 0;"):
        checks.test_disks_and_images([system, images], FakeHosts(), oned)
    monkeypatch.setattr(checks, "_MEASURE_TIMEOUT_S", 0)
    volume_group = san_storage(0, "vg-one-0")
    checks.test_capacities([volume_group], FakeHosts("100000.00"), oned)
    with pytest.raises(AssertionError, match="node2 measures 4096 MiB"):
        checks.test_capacities([volume_group], FakeHosts("4096.00"), oned)
