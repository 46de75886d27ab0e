"""No change of a datastore strands its VMs or images."""

import pytest

from tests.support.doubles.oned.stage import OnedStage
from tests.support.opennebula.fixtures import cloud

__all__ = ["cloud"]  # for pytest

CEPH = {"DISK_TYPE": "RBD", "BRIDGE_LIST": "node1"}


def add_image(cloud, datastore="default"):
    cloud.run_ok("image", name="disk", datastore=datastore, type="datablock", size=1)


def add_vm(cloud, state="running", driver="local"):
    add_image(cloud)
    OnedStage(cloud.oned, "node1").add_vm("node1", extra_template="DISK=[IMAGE_ID=0]", state=state)
    cloud.oned.world.get("vm", 0)["history"][-1]["TM_MAD"] = driver


@pytest.mark.parametrize("state", ["running", "undeployed"])
@pytest.mark.parametrize("name", ["system", "default"])
def test_the_driver_of_a_vm_is_kept(cloud, name, state):
    add_vm(cloud, state)
    for check in (True, False):
        message = cloud.run_failing("datastore", name=name, tm_mad="qcow2", check=check)
        assert "changing TM_MAD from local to qcow2 would strand VM 0" in message
    assert cloud.attributes("datastore", name)["TM_MAD"] == "local"


@pytest.mark.parametrize("name", ["system", "default"])
def test_a_datastore_can_get_the_driver_that_its_vms_run_with(cloud, name):
    add_vm(cloud, driver="qcow2")
    assert cloud.run_ok("datastore", name=name, tm_mad="qcow2")["changed"]


def test_files_do_not_become_images_of_ceph(cloud):
    add_image(cloud)
    message = cloud.run_failing(
        "datastore", name="default", ds_mad="ceph", tm_mad="ceph", template=CEPH
    )
    assert "changing DS_MAD from fs to ceph would strand image 0" in message
    assert "changing TM_MAD from local to ceph would strand image 0" in message


def test_a_pool_changes_only_while_it_is_empty(cloud):
    cloud.run_ok("datastore", name="rbd", ds_mad="ceph", tm_mad="ceph", template=CEPH)
    cloud.run_ok("datastore", name="rbd", template={"POOL_NAME": "ssd"})
    add_image(cloud, "rbd")
    message = cloud.run_failing("datastore", name="rbd", template={"POOL_NAME": "one"})
    assert "changing POOL_NAME from ssd to one would strand image 0" in message


def test_an_export_does_not_hide_the_folders_of_vms(cloud):
    add_vm(cloud)
    message = cloud.run_failing("datastore", name="system", template={"NFS_AUTO_ENABLE": True})
    assert "changing NFS_AUTO_ENABLE from NO to YES would strand VM 0" in message


def test_defaults_and_other_attributes_can_be_written_at_any_time(cloud):
    add_vm(cloud)
    attributes = {"NFS_AUTO_ENABLE": "no", "POOL_NAME": "one", "BRIDGE_LIST": "a", "LIMIT_MB": 9}
    assert cloud.run_ok("datastore", name="system", template=attributes)["changed"]


def test_a_server_can_get_another_name_but_not_be_replaced(cloud):
    cloud.run_ok("datastore", name="default", template={"RSYNC_HOST": "127.0.0.1"})
    add_image(cloud)
    assert cloud.run_ok("datastore", name="default", template={"RSYNC_HOST": "localhost"})[
        "changed"
    ]
    message = cloud.run_failing("datastore", name="default", template={"RSYNC_HOST": "127.0.0.2"})
    assert "from localhost to 127.0.0.2 would strand image 0" in message


def test_backups_keep_the_password_that_opens_them(cloud):
    old = {"RESTIC_PASSWORD": "first-word"}
    cloud.run_ok("datastore", name="default", template=old)
    add_image(cloud)
    assert not cloud.run_ok("datastore", name="default", template=old)["changed"]
    message = cloud.run_failing(
        "datastore", name="default", template={"RESTIC_PASSWORD": "second-word"}
    )
    assert "only its present RESTIC_PASSWORD opens" in message
    assert "-word" not in message
    assert cloud.attributes("datastore", "default")["RESTIC_PASSWORD"] == "first-word"


@pytest.mark.parametrize("name", ["system", "default"])
@pytest.mark.parametrize("driver", ["fs_lvm", "fs_lvm_ssh"])
def test_the_disk_type_follows_the_driver(cloud, name, driver):
    cloud.run_ok("datastore", name=name, tm_mad=driver)
    assert cloud.find_object("datastore", name)["disk"] == 2
    cloud.run_ok("datastore", name=name, tm_mad="local")
    assert cloud.find_object("datastore", name)["disk"] == 0


def test_images_keep_their_disk_type_and_so_their_kind_of_driver(cloud):
    add_image(cloud)
    assert "would strand image 0" in cloud.run_failing(
        "datastore", name="default", tm_mad="fs_lvm_ssh"
    )


def test_images_that_stayed_files_can_leave_lvm(cloud):
    """Earlier releases changed only the driver of a built-in datastore."""
    cloud.run_ok("datastore", name="default", tm_mad="fs_lvm_ssh", template={"DISK_TYPE": "FILE"})
    add_image(cloud)
    assert cloud.run_ok("datastore", name="default", tm_mad="local")["changed"]


def test_block_images_change_only_between_lvm_drivers(cloud):
    cloud.run_ok("datastore", name="default", tm_mad="fs_lvm")
    add_image(cloud)
    assert "would strand image 0" in cloud.run_failing("datastore", name="default", tm_mad="local")
    assert cloud.run_ok("datastore", name="default", tm_mad="fs_lvm_ssh")["changed"]


def test_another_block_driver_keeps_the_disk_type_of_lvm(cloud):
    cloud.run_ok("datastore", name="default", tm_mad="fs_lvm")
    cloud.run_ok("datastore", name="default", tm_mad="dev")
    assert cloud.find_object("datastore", "default")["disk"] == 2
