"""The datastore module refuses changes that would make existing VMs or images unusable."""

import pytest

from tests.support.doubles.oned.stage import OnedStage
from tests.support.opennebula.fixtures import cloud

__all__ = ["cloud"]  # for pytest

CEPH_ATTRIBUTES = {"DISK_TYPE": "RBD", "BRIDGE_LIST": "node1"}


def add_image(cloud, datastore="default"):
    cloud.run_ok("image", name="disk", datastore=datastore, type="datablock", size=1)


def add_vm(cloud, state="running", driver="local"):
    """Create image 0, and VM 0 whose history says that it uses the given transfer driver."""
    add_image(cloud)
    OnedStage(cloud.oned, "node1").add_vm("node1", extra_template="DISK=[IMAGE_ID=0]", state=state)
    cloud.oned.world.get("vm", 0)["history"][-1]["TM_MAD"] = driver


@pytest.mark.parametrize("state", ["running", "undeployed"])
@pytest.mark.parametrize("name", ["system", "default"])
def test_tm_mad_cannot_change_while_a_vm_uses_the_datastore(cloud, name, state):
    add_vm(cloud, state)
    for check in (True, False):
        message = cloud.run_failing("datastore", name=name, tm_mad="qcow2", check=check)
        assert "changing TM_MAD from local to qcow2 would strand VM 0" in message
    assert cloud.attributes("datastore", name)["TM_MAD"] == "local"


@pytest.mark.parametrize("name", ["system", "default"])
def test_tm_mad_can_change_to_the_driver_that_the_vms_already_use(cloud, name):
    add_vm(cloud, driver="qcow2")
    assert cloud.run_ok("datastore", name=name, tm_mad="qcow2")["changed"]


def test_datastore_with_file_images_cannot_switch_to_ceph(cloud):
    add_image(cloud)
    message = cloud.run_failing(
        "datastore", name="default", ds_mad="ceph", tm_mad="ceph", template=CEPH_ATTRIBUTES
    )
    assert "changing DS_MAD from fs to ceph would strand image 0" in message
    assert "changing TM_MAD from local to ceph would strand image 0" in message


def test_ceph_pool_name_can_change_only_while_the_datastore_is_empty(cloud):
    cloud.run_ok("datastore", name="rbd", ds_mad="ceph", tm_mad="ceph", template=CEPH_ATTRIBUTES)
    cloud.run_ok("datastore", name="rbd", template={"POOL_NAME": "ssd"})
    add_image(cloud, "rbd")
    message = cloud.run_failing("datastore", name="rbd", template={"POOL_NAME": "one"})
    assert "changing POOL_NAME from ssd to one would strand image 0" in message


def test_nfs_automount_cannot_be_enabled_over_existing_vm_folders(cloud):
    add_vm(cloud)
    message = cloud.run_failing("datastore", name="system", template={"NFS_AUTO_ENABLE": True})
    assert "changing NFS_AUTO_ENABLE from NO to YES would strand VM 0" in message


def test_default_values_and_harmless_attributes_can_be_set_while_in_use(cloud):
    add_vm(cloud)
    attributes = {"NFS_AUTO_ENABLE": "no", "POOL_NAME": "one", "BRIDGE_LIST": "a", "LIMIT_MB": 9}
    assert cloud.run_ok("datastore", name="system", template=attributes)["changed"]


def test_rsync_host_in_use_can_change_only_to_a_name_of_the_same_server(cloud):
    cloud.run_ok("datastore", name="default", template={"RSYNC_HOST": "127.0.0.1"})
    add_image(cloud)
    assert cloud.run_ok("datastore", name="default", template={"RSYNC_HOST": "localhost"})[
        "changed"
    ]
    message = cloud.run_failing("datastore", name="default", template={"RSYNC_HOST": "127.0.0.2"})
    assert "from localhost to 127.0.0.2 would strand image 0" in message


def test_restic_password_cannot_change_while_backups_exist(cloud):
    current_password = {"RESTIC_PASSWORD": "first-word"}
    cloud.run_ok("datastore", name="default", template=current_password)
    add_image(cloud)
    assert not cloud.run_ok("datastore", name="default", template=current_password)["changed"]
    message = cloud.run_failing(
        "datastore", name="default", template={"RESTIC_PASSWORD": "second-word"}
    )
    assert "only its present RESTIC_PASSWORD opens" in message
    assert "-word" not in message
    assert cloud.attributes("datastore", "default")["RESTIC_PASSWORD"] == "first-word"


@pytest.mark.parametrize("name", ["system", "default"])
@pytest.mark.parametrize("driver", ["fs_lvm", "fs_lvm_ssh"])
def test_the_disk_type_follows_the_driver(cloud, name, driver):
    """oned's disk type 2 is BLOCK, and 0 is FILE."""
    cloud.run_ok("datastore", name=name, tm_mad=driver)
    assert cloud.find_object("datastore", name)["disk"] == 2
    cloud.run_ok("datastore", name=name, tm_mad="local")
    assert cloud.find_object("datastore", name)["disk"] == 0


def test_datastore_with_file_images_cannot_switch_to_an_lvm_driver(cloud):
    add_image(cloud)
    assert "would strand image 0" in cloud.run_failing(
        "datastore", name="default", tm_mad="fs_lvm_ssh"
    )


def test_lvm_datastore_whose_images_are_files_can_switch_to_local(cloud):
    """Earlier releases changed the driver of a built-in datastore, but not its disk type."""
    cloud.run_ok("datastore", name="default", tm_mad="fs_lvm_ssh", template={"DISK_TYPE": "FILE"})
    add_image(cloud)
    assert cloud.run_ok("datastore", name="default", tm_mad="local")["changed"]


def test_datastore_with_block_images_can_switch_only_between_lvm_drivers(cloud):
    cloud.run_ok("datastore", name="default", tm_mad="fs_lvm")
    add_image(cloud)
    assert "would strand image 0" in cloud.run_failing("datastore", name="default", tm_mad="local")
    assert cloud.run_ok("datastore", name="default", tm_mad="fs_lvm_ssh")["changed"]


def test_another_block_driver_keeps_the_disk_type_of_lvm(cloud):
    """oned's disk type 2 is BLOCK."""
    cloud.run_ok("datastore", name="default", tm_mad="fs_lvm")
    cloud.run_ok("datastore", name="default", tm_mad="dev")
    assert cloud.find_object("datastore", "default")["disk"] == 2
