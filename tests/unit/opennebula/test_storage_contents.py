"""What is on shared storage, against what oned believes."""

import json
import subprocess
import sys

import pytest

from b2ct.errors import B2ctError
from b2ct.node.client import Client
from b2ct.node.pools import read_pool
from b2ct.opennebula import storage_contents
from b2ct.opennebula.shared_datastores import DATASTORES_SCRIPT
from b2ct.opennebula.storage_contents import SharedStorage, StorageContents
from b2ct.remote.hosts import CommandResult
from b2ct.verify.checks import test_storage_contents as checks
from tests.support.doubles.oned.stage import OnedStage
from tests.support.opennebula.fixtures import cloud  # noqa: F401 - a fixture

OLD_IMAGE = "0123456789abcdef" * 2


class Oned(Client):
    def pool(self, method, leave_out):
        return list(read_pool(self.info, method, leave_out))


class Hosts:
    """node1 is dead; node2 runs the commands here, or answers with the next listing."""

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
        done = subprocess.run(command, shell=True, capture_output=True, text=True, check=False)
        return {node: CommandResult(done.returncode, done.stdout.strip())}


@pytest.fixture
def double(cloud):  # noqa: F811
    OnedStage(cloud.oned, "node1", "node2").add_vm("node1", state="undeployed")
    cloud.run_ok("image", name="disk", datastore="default", type="datablock", size=1)
    return cloud


@pytest.fixture
def oned(double):
    return Oned(double.oned.endpoint, str(double.auth_file))


def storage(number, place):
    return SharedStorage(number, "san", str(place), ("node1", "node2"))


def test_the_folder_of_a_terminated_vm_is_an_orphan(oned, tmp_path):
    for name in ("0", "6", "lost+found"):
        (tmp_path / "0" / name).mkdir(parents=True)
    assert storage_contents.find_orphans_and_missing(oned, Hosts(), storage(0, tmp_path / "0")) == (
        ["6"],
        [],
    )


def test_an_image_that_is_not_on_the_san_is_missing(oned, tmp_path):
    images = storage(1, tmp_path / "1")
    assert storage_contents.find_orphans_and_missing(oned, Hosts(), images) == ([], ["0"])
    (tmp_path / "1").mkdir()
    name = oned.info("one.image.info", 0).findtext("SOURCE").rpartition("/")[2]
    for file in (name, f"{name}.snap", OLD_IMAGE):
        (tmp_path / "1" / file).touch()
    assert storage_contents.find_orphans_and_missing(oned, Hosts(), images) == ([OLD_IMAGE], [])


def test_volumes_that_come_or_go_meanwhile_are_no_orphans(oned):
    kept = "4092.00 lv-one-0-0 vm-one-0-pool lv-one-6-0 vm-one-7-pool img-one-9-pool root"
    hosts = Hosts(f"{kept} lv-one-5-0", f"{kept} lv-one-8-0")
    orphans, _ = storage_contents.find_orphans_and_missing(oned, hosts, storage(0, "vg-one-0"))
    assert orphans == ["img-one-9-pool", "lv-one-6-0", "vm-one-7-pool"]


def test_storage_that_no_host_can_read_is_not_empty(tmp_path):
    with pytest.raises(B2ctError, match="no host of the datastore san can read"):
        storage_contents.read_contents(Hosts(), storage(0, tmp_path / "unmounted/0"))


def test_the_size_of_another_disk_is_a_wrong_capacity(oned):
    san = storage(0, "/san/0")
    assert not storage_contents.capacity_mismatch(
        oned, san, StorageContents("node2", 100001, frozenset())
    )
    assert storage_contents.capacity_mismatch(
        oned, san, StorageContents("node2", 4096, frozenset())
    ) == ("san: OpenNebula reports 100000 MiB, and node2 measures 4096 MiB in /san/0")


def test_the_storages_come_from_oned(double):
    double.oned.world.get("vm", 0)["history"][-1]["TM_MAD"] = "qcow2"
    double.run_ok("datastore", name="system", tm_mad="qcow2", template={"BRIDGE_LIST": "node2"})
    double.run_ok("datastore", name="images", ds_mad="fs", tm_mad="fs_lvm_ssh")
    double.run_ok("datastore", name="volumes", type="system", tm_mad="fs_lvm_ssh")
    argv = [
        sys.executable,
        "-c",
        DATASTORES_SCRIPT,
        double.oned.endpoint,
        str(double.auth_file),
        "",
    ]
    assert set(storage_contents.shared_storages(json.loads(subprocess.check_output(argv)))) == {
        SharedStorage(0, "system", "/var/lib/one/datastores/0", ("node2", "node1")),
        SharedStorage(101, "volumes", "vg-one-101", ("node2", "node1")),
    }


def test_verify_fails_for_an_orphan_a_missing_image_and_a_wrong_capacity(
    oned, tmp_path, monkeypatch
):
    system, images = (storage(number, tmp_path / str(number)) for number in (0, 1))
    (tmp_path / "0/0").mkdir(parents=True)
    checks.test_disks_and_images([system], Hosts(), oned)
    (tmp_path / "0/6").mkdir()
    with pytest.raises(AssertionError, match=r"owns these in \S+: 6;.*\n.*lacks the images 0;"):
        checks.test_disks_and_images([system, images], Hosts(), oned)
    monkeypatch.setattr(checks, "_MEASURE_TIMEOUT_S", 0)
    group = storage(0, "vg-one-0")
    checks.test_capacities([group], Hosts("100000.00"), oned)
    with pytest.raises(AssertionError, match="node2 measures 4096 MiB"):
        checks.test_capacities([group], Hosts("4096.00"), oned)
