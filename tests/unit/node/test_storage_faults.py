"""One quick regression test per fault that tests/storage finds with OpenNebula's real scripts."""

import fcntl
import shutil
import subprocess

import pytest

from b2ct.shared.node.storage_drivers import disks_left_behind
from b2ct.shared.node.user_text import read_xml
from b2ct.shared.node.vms import DONE, Vm
from tests.storage.lvm_double import EXTENT_BYTES
from tests.support.node.storage_site import StorageSite
from tests.support.opennebula.fixtures import cloud

__all__ = ["cloud"]  # for pytest

pytestmark = pytest.mark.integration

VOLUME = "vg-one-0/lv-one-0-0"
SPARSE_DATA = b"data".ljust(EXTENT_BYTES, b"\0")
PROLOG_MIGRATE_UNKNOWN = 60
EPILOG = 11


@pytest.fixture
def site(cloud, tmp_path):
    return StorageSite(cloud, tmp_path)


@pytest.fixture
def image(tmp_path):
    """Return an image file whose content is ``saved``."""
    file = tmp_path / "images/image"
    file.parent.mkdir()
    file.write_text("saved")
    return file


def assert_success(result):
    assert result.returncode == 0, result.stderr


def assert_refusal(result, reason):
    assert result.returncode == 1
    assert reason in result.stderr


def files_below(folder):
    """Return the content of each file below a folder, except ``.host``, by relative path."""
    files = [path for path in folder.rglob("*") if path.is_file() and path.name != ".host"]
    return {str(path.relative_to(folder)): path.read_text() for path in files}


def break_tool(site, tool):
    """Make a command fail on the fake hosts."""
    site.replace(tool, "record")
    (site.hosts / f"{tool}.fails").touch()


def run_disk_script(site, script, *arguments, **options):
    """Run a transfer manager script for disk 0 of VM 0 on node1."""
    return site.run(
        f"tm/{script}", f"node1:{site.datastores}/0/0/disk.0", *arguments, 0, 1, **options
    )


def clone_image(site, image, script="fs_lvm_ssh/clone", double="sparse-clone"):
    """Run a driver's ``clone`` script to copy an image to disk 0 of VM 0 on node1."""
    disk = f"node1:{site.datastores}/0/0/disk.0"
    return site.run(f"tm/{script}", f"front:{image}", disk, 0, 1, double=double)


def move_to_node2(site, driver, *, datastore=0, file=""):
    """Run a driver's ``mv`` script to move VM 0's folder, or one file, from node1 to node2."""
    source = f"node1:{site.datastores}/0/0{file}"
    return site.run(f"tm/{driver}/mv", source, f"node2:{site.datastores}/{datastore}/0{file}", 0, 0)


def create_vm_with_file_disk(site, system_driver, state="off"):
    """Create VM 0 with a raw file disk on node1 that contains ``data``; return the file."""
    site.create_vm(system_driver, state, TYPE="FILE", TM_MAD="local", FORMAT="raw")
    disk = site.hosts / "node1/0/0/disk.0"
    disk.write_text("data")
    return disk


@pytest.mark.parametrize("image_format", ["raw", "qcow2"])
def test_cloned_volume_equals_its_image_also_after_a_retry(site, image, image_format):
    """The volume must hold the image's bytes, and zeros up to the end of its LVM extent."""
    site.create_vm("fs_lvm_ssh")
    subprocess.run(["qemu-img", "create", "-q", "-f", image_format, image, "1M"], check=True)
    for _ in range(2):
        assert_success(clone_image(site, image))
        assert site.volumes() == {VOLUME: image.read_bytes().ljust(EXTENT_BYTES, b"\0")}


def test_a_volatile_disk_that_cannot_be_zeroed_is_removed(site):
    """Without ``blkdiscard``, the new volume could show a guest the data of an earlier one."""
    folder = site.create_vm("fs_lvm")
    (site.hosts / "blkdiscard.fails").touch()
    assert site.run("tm/fs_lvm/mkimage", 4, "raw", f"node1:{folder}/disk.0", 0, 0).returncode == 1
    assert site.volumes() == {}


def test_disk_marked_thin_is_refused_if_the_datastore_has_no_thin_volumes(site, image):
    site.create_vm("fs_lvm_ssh", LVM_THIN_ENABLE="yes")
    assert_refusal(clone_image(site, image), "no thin volumes")
    assert not (site.devices / VOLUME).exists()


def test_a_volume_of_unknown_origin_is_neither_replaced_nor_deleted(site, image):
    """A volume with the name of the VM's disk exists, but was not created for this VM."""
    site.create_vm("fs_lvm_ssh")
    site.add_volume(b"data")
    assert_refusal(clone_image(site, image), "already exists")
    assert_success(run_disk_script(site, "fs_lvm_ssh/delete"))
    assert site.volumes() == {VOLUME: b"data"}


def test_resize_grows_a_volume_only_if_the_new_space_can_be_zeroed(site):
    site.create_vm("fs_lvm_ssh")
    site.add_volume(SPARSE_DATA)
    (site.hosts / "blkdiscard.fails").touch()
    assert run_disk_script(site, "fs_lvm_ssh/resize", 2).returncode == 1
    assert site.volumes()[VOLUME] == SPARSE_DATA
    (site.hosts / "blkdiscard.fails").unlink()
    for _ in range(2):
        assert_success(run_disk_script(site, "fs_lvm_ssh/resize", 2))
        assert site.volumes() == {VOLUME: SPARSE_DATA + bytes(EXTENT_BYTES)}


def test_move_to_another_volume_group_also_copies_the_zero_blocks(site):
    site.create_vm("fs_lvm_ssh", "off")
    site.add_volume(SPARSE_DATA)
    for _ in range(2):
        assert_success(move_to_node2(site, "fs_lvm_ssh", datastore=100, file="/disk.0"))
        assert site.volumes() == {"vg-one-100/lv-one-0-0": SPARSE_DATA}


@pytest.mark.parametrize("driver", ["local", "ssh", "ceph", "lvm", "fs_lvm_ssh"])
def test_the_retry_of_a_finished_move_keeps_the_only_copy(site, driver):
    create_vm_with_file_disk(site, driver)
    for _ in range(2):
        assert_success(move_to_node2(site, driver))
        assert files_below(site.hosts) == {"node2/0/0/disk.0": "data"}


@pytest.mark.parametrize("tool", ["tar", "sync", "mv"])
def test_a_failed_move_keeps_the_source(site, tool):
    disk = create_vm_with_file_disk(site, "lvm")
    break_tool(site, tool)
    assert move_to_node2(site, "lvm").returncode == 1
    assert disk.read_text() == "data"
    assert files_below(site.hosts / "node2") == {}


def test_a_move_from_an_unreachable_host_keeps_a_shared_folder(site):
    """Renaming node1's folder makes node1 unreachable, and shows its disk on node2."""
    create_vm_with_file_disk(site, "ssh")
    (site.hosts / "node1").replace(site.hosts / "node2")
    assert_refusal(move_to_node2(site, "ssh"), "node1: No route to host")
    assert files_below(site.hosts) == {"node2/0/0/disk.0": "data"}


def test_a_move_does_not_replace_a_disk_that_only_the_target_has(site):
    """The VM's folder is on both hosts, but the source has only a deployment file left."""
    disk = create_vm_with_file_disk(site, "ceph")
    shutil.copytree(site.hosts / "node1/0", site.hosts / "node2/0")
    disk.rename(disk.with_name("deployment.1"))
    assert_refusal(move_to_node2(site, "ceph"), "lacks disk.0")
    assert (site.hosts / "node2/0/0/disk.0").read_text() == "data"


def test_move_fails_if_neither_source_nor_target_has_the_disk(site):
    create_vm_with_file_disk(site, "local").unlink()
    assert_refusal(move_to_node2(site, "local"), "neither node1:")


def test_retry_is_refused_while_the_first_attempt_holds_the_lock(site):
    disk = create_vm_with_file_disk(site, "local")
    (site.folder / "vms/0").mkdir(parents=True)
    with (site.folder / "vms/0/b2ct-step.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        assert_refusal(move_to_node2(site, "local"), "still running")
    assert disk.exists()


def test_move_from_a_dead_host_is_refused_until_its_files_are_reachable(site):
    create_vm_with_file_disk(site, "ceph")
    site.set_lcm_state(PROLOG_MIGRATE_UNKNOWN)
    dead_host_files = (site.hosts / "node1").rename(site.folder / "dead")
    assert_refusal(move_to_node2(site, "ceph"), "only on node1")
    dead_host_files.rename(site.hosts / "node1")
    assert_success(move_to_node2(site, "ceph"))
    assert files_below(site.hosts) == {"node2/0/0/disk.0": "data"}


def test_kernel_from_a_datastore_counts_as_left_behind_on_a_dead_host():
    vm = Vm(read_xml("<VM><TEMPLATE><OS><KERNEL_DS>a</KERNEL_DS></OS></TEMPLATE></VM>"))
    assert disks_left_behind(vm) == ["kernel"]


def test_a_relaunched_vm_gets_the_link_to_its_volume(site):
    """After a host failure, the target needs its own symlink to the volume on the SAN."""
    site.create_vm("fs_lvm_ssh", "off")
    site.set_lcm_state(PROLOG_MIGRATE_UNKNOWN)
    assert_success(move_to_node2(site, "fs_lvm_ssh", file="/disk.0"))
    assert (site.hosts / "node2/0/0/disk.0").readlink() == site.devices / VOLUME


@pytest.mark.parametrize("hosts_running_vm", [["node2"], ["node1", "node2"], []])
def test_a_retried_live_migration_does_not_clear_the_target(site, hosts_running_vm):
    """oned shows the VM as off, while its QEMU process runs on ``hosts_running_vm``.

    ``premigrate`` always fails. If only the target has the guest, the first attempt has moved it,
    and ``postmigrate`` finishes that.
    """
    folder = site.create_vm("local", "off")
    for host in hosts_running_vm:
        (site.hosts / f"{host}.qemu").touch()
    site.install_driver_script("tm/local/postmigrate")
    assert site.migrate("tm/local/premigrate", folder).returncode == 1
    is_finished = hosts_running_vm == ["node2"]
    assert site.calls() == (["front postmigrate node1 node2 DS/0/0 0 0"] if is_finished else [])


@pytest.mark.parametrize("driver", ["local", "ssh", "fs_lvm", "fs_lvm_ssh"])
def test_persistent_disk_replaces_its_image_only_with_enough_free_space(site, image, driver):
    """``mvds`` copies a persistent disk back. At first, a fake ``df`` reports a full disk.

    The copy must then be repeatable, stay sparse, and leave no temporary file.
    """
    with create_vm_with_file_disk(site, driver).open("a") as disk:
        disk.truncate(EXTENT_BYTES)
    site.add_volume(SPARSE_DATA)
    site.replace("df", "df")
    assert_refusal(run_disk_script(site, f"{driver}/mvds", image), "not enough free space")
    assert files_below(image.parent) == {"image": "saved"}
    (site.folder / "bin/df").unlink()
    for _ in range(2):
        assert_success(run_disk_script(site, f"{driver}/mvds", image))
        assert image.read_bytes() == SPARSE_DATA
    assert image.stat().st_blocks * 512 < EXTENT_BYTES / 4
    assert list(image.parent.iterdir()) == [image]


@pytest.mark.parametrize("cat_reports_error", [True, False])
def test_incomplete_read_of_a_volume_keeps_both_volume_and_image(site, image, cat_reports_error):
    """The fake ``cat`` delivers none of the volume, with or without an error code."""
    site.create_vm("fs_lvm_ssh")
    site.add_volume(SPARSE_DATA)
    site.replace("cat", "record")
    if cat_reports_error:
        (site.hosts / "cat.fails").touch()
    assert_refusal(run_disk_script(site, "fs_lvm_ssh/mvds", image), "not read to its end")
    assert image.read_text() == "saved"
    assert site.volumes() == {VOLUME: SPARSE_DATA}


@pytest.mark.parametrize("script", ["local/mvds", "fs_lvm_ssh/mvds", "ceph/mvds.ssh"])
def test_saving_a_missing_disk_fails_and_keeps_the_image(site, image, script):
    site.create_vm("local")
    assert_refusal(run_disk_script(site, script, image), "keeps the last saved version")
    assert image.read_text() == "saved"


@pytest.mark.parametrize("script", ["local/mvds", "qcow2/mvds.ssh"])
def test_saved_qcow2_chain_is_readable_after_the_vms_files_are_gone(site, image, script):
    site.create_vm("local")
    chain = site.hosts / "node1/0/0/disk.0.snap"
    chain.mkdir()
    chain.with_name("disk.0").symlink_to("disk.0.snap/1")
    original = site.folder / "original"
    original.write_bytes(SPARSE_DATA)
    subprocess.run(["qemu-img", "convert", "-Oqcow2", original, chain / "0"], check=True)
    create_overlay = ["qemu-img", "create", "-qfqcow2", "-Fqcow2", "-b", chain / "0", chain / "1"]
    subprocess.run(create_overlay, check=True)
    assert_success(run_disk_script(site, script, image))
    assert not chain.exists()
    assert subprocess.call(["qemu-img", "compare", original, image.resolve()]) == 0
    if script == "qcow2/mvds.ssh":
        assert subprocess.call(["qemu-img", "compare", original, image]) == 0


def test_the_retry_for_an_undeployed_vm_finds_its_folder_on_the_front_end(site, image):
    """oned names node1 in the retried calls, although the VM's folder is on the front-end."""
    create_vm_with_file_disk(site, "local")
    (site.hosts / "node1/0").rename(site.datastores / "0")
    site.set_lcm_state(EPILOG)
    assert_success(run_disk_script(site, "local/mvds", image))
    assert image.read_text() == "data"
    assert_success(site.run("tm/local/delete", f"node1:{site.datastores}/0/0", 0, 0))
    assert list((site.datastores / "0").iterdir()) == []


@pytest.mark.parametrize("has_link", [True, False])
def test_repeated_delete_skips_the_script_that_would_remove_the_thin_pool(site, has_link):
    """The volume is already gone. The driver's script could then remove all the VM's disks."""
    site.create_vm("fs_lvm_ssh", LVM_THIN_ENABLE="yes")
    link = site.hosts / "node1/0/0/disk.0"
    if has_link:
        link.symlink_to(site.devices / VOLUME)
    assert_success(run_disk_script(site, "fs_lvm_ssh/delete"))
    assert site.calls() == []
    assert not link.is_symlink()


def test_snapshot_revert_replaces_the_persistent_image_or_changes_nothing(site, image):
    """The first revert fails, because snapshot 0 does not exist yet."""
    site.create_vm("shared", FORMAT="raw", CLONE="NO", SOURCE=str(image))
    link = site.hosts / "node1/0/0/disk.0"
    link.symlink_to(image)
    assert run_disk_script(site, "shared/snap_revert", 0).returncode == 1
    assert files_below(image.parent) == {"image": "saved"}
    image.with_suffix(".snap").mkdir()
    (image.with_suffix(".snap") / "0").write_text("older")
    assert_success(run_disk_script(site, "shared/snap_revert", 0))
    assert (link.readlink(), image.read_text()) == (image, "older")


def test_an_interrupted_revert_of_a_thin_volume_is_repeated_under_the_lock(site):
    """The first attempt has removed the volume, so only its snapshot is left.

    The fake script removes the volume again. ``volumes`` asserts that LVM was changed only under
    the lock.
    """
    site.create_vm("fs_lvm_ssh", LVM_THIN_ENABLE="yes")
    site.add_volume(b"data", f"{VOLUME}_s0", pool="lv-one-0-pool")
    assert_success(run_disk_script(site, "fs_lvm_ssh/snap_revert", 0, double="remove-volume"))
    assert site.volumes() == {f"{VOLUME}_s0": b"data"}


def test_disk_save_removes_the_temporary_export_of_a_killed_save(site, image):
    """``cpds`` saves a disk as an image. ``disk.0.a1B2c3D4`` is the leftover of a killed one."""
    disk = create_vm_with_file_disk(site, "local")
    disk.with_name("disk.0.a1B2c3D4").write_text("da")
    assert_success(run_disk_script(site, "local/cpds", image, -1))
    assert list(disk.parent.iterdir()) == [disk]


def test_interrupted_ceph_clone_revert_and_delete_can_be_retried(site):
    """Each rbd call repairs what an interrupted attempt has left.

    They resize a clone, create the missing image that the revert script needs, and protect the base
    snapshot after a failed clone.
    """
    site.create_vm("ceph", SOURCE="one/one-3", TYPE="RBD", SIZE="8", ORIGINAL_SIZE="1")
    assert_success(clone_image(site, "one/one-3", "ceph/clone", "record"))
    assert_success(run_disk_script(site, "ceph/snap_revert", 0))
    (site.hosts / "delete.fails").touch()
    assert_success(run_disk_script(site, "ceph/delete"))
    (site.hosts / "clone.fails").touch()
    assert clone_image(site, "one/one-3", "ceph/clone", "record").returncode == 1
    assert [call for call in site.calls() if " rbd " in call] == [
        "node1 rbd resize --size=8 one/one-3-0-0",
        "node1 rbd create --size=1 one/one-3-0-0",
        "node1 rbd snap protect one/one-3@snap",
    ]


def test_creating_and_resizing_a_volatile_ceph_disk_can_be_retried(site):
    """A second ``mkimage`` first removes the old RBD image. A finished resize runs nothing."""
    disk = f"node1:{site.create_vm('ceph')}/disk.0"
    for _ in range(2):
        assert_success(site.run("tm/ceph/mkimage", 1, "raw", disk, 0, 0))
        (site.hosts / "pool").write_text("one-sys-0-0")
    assert_success(run_disk_script(site, "ceph/resize", 1))
    mkimage_call = "front mkimage 1 raw node1:DS/0/0/disk.0 0 0"
    assert site.calls() == [mkimage_call, "node1 rbd rm one/one-sys-0-0", mkimage_call]


def test_a_missing_script_is_reported_in_one_line(site):
    site.create_vm("qcow2")
    (line,) = run_disk_script(site, "qcow2/delete", double="missing").stderr.splitlines()
    assert line.startswith("b2ct: ")
    assert "tm/qcow2/delete" in line


@pytest.mark.parametrize("driver", ["local", "fs_lvm_ssh"])
def test_a_second_terminate_keeps_a_disk_that_could_not_be_saved(site, image, driver):
    """Saving the persistent disk (``mvds``) fails, so the later ``delete`` must refuse."""
    site.create_vm(driver, SAVE="YES")
    site.add_volume(SPARSE_DATA)
    (site.hosts / "node1/0/0/disk.0").symlink_to(site.lvm / "0")
    break_tool(site, "mktemp")
    assert run_disk_script(site, f"{driver}/mvds", image).returncode == 1
    assert_refusal(run_disk_script(site, f"{driver}/delete"), "was not saved")
    assert site.volumes() == {VOLUME: SPARSE_DATA}
    assert not any(" delete " in call for call in site.calls())


@pytest.mark.parametrize("driver", ["local", "ssh", "fs_lvm", "fs_lvm_ssh"])
def test_terminating_a_failed_vm_keeps_its_persistent_disk(site, driver):
    """oned runs only ``delete``, when the VM is already done."""
    image_id = site.cloud.run_ok("image", name="data", datastore="default", size=1)["id"]
    site.create_vm(driver, SAVE="YES", TM_MAD=driver, IMAGE_ID=str(image_id))
    site.add_volume(SPARSE_DATA)
    (site.hosts / "node1/0/0/disk.0").symlink_to(site.lvm / "0")
    site.cloud.oned.world.get("vm", 0).update(state=DONE, lcm=0)
    assert_refusal(run_disk_script(site, f"{driver}/delete"), "was not saved")
    assert site.volumes() == {VOLUME: SPARSE_DATA}
    assert not any(" delete " in call for call in site.calls())
    assert "disk.0 is kept" in site.cloud.attributes("image", "data")["ERROR"]


@pytest.mark.parametrize(("driver", "attach"), [("shared", "NO"), ("local", "YES")])
def test_link_to_a_persistent_image_and_copy_of_a_failed_attach_are_deleted(
    site, image, driver, attach
):
    site.create_vm(driver, SAVE="YES", TM_MAD=driver, ATTACH=attach)
    (site.hosts / "node1/0/0/disk.0").symlink_to(image)
    assert_success(run_disk_script(site, f"{driver}/delete"))
    assert any(" delete " in call for call in site.calls())


def undeploy_and_lose_host(site, *, has_finished=True):
    """Move VM 0's folder to the front-end, begin its termination, and take node1 down."""
    (site.hosts / "node1/0").rename(site.datastores / "0")
    (site.hosts / "node1").rmdir()
    site.cloud.oned.world.get("vm", 0)["history"][-1]["EETIME"] = int(has_finished)
    site.set_lcm_state(EPILOG)


@pytest.mark.parametrize("driver", ["local", "ssh", "fs_lvm_ssh"])
def test_retried_termination_of_an_undeployed_vm_does_not_need_its_last_host(site, image, driver):
    site.create_vm(driver, "off", SAVE="YES", TM_MAD=driver, FORMAT="raw")
    (site.hosts / "node1/0/0/disk.0").write_bytes(SPARSE_DATA)
    site.add_volume(SPARSE_DATA)
    undeploy_and_lose_host(site)
    assert_success(run_disk_script(site, f"{driver}/mvds", image))
    assert image.read_bytes() == SPARSE_DATA
    assert_success(site.run(f"tm/{driver}/delete", f"node1:{site.datastores}/0/0", 0, 0))
    assert list((site.datastores / "0").iterdir()) == []


def test_stale_folder_on_the_front_end_is_not_saved_for_a_vm_on_a_dead_host(site, image):
    create_vm_with_file_disk(site, "local")
    undeploy_and_lose_host(site, has_finished=False)
    assert_refusal(run_disk_script(site, "local/mvds", image), "No route to host")
    assert image.read_text() == "saved"


def test_persistent_disk_is_saved_if_a_revert_replaced_its_link_by_a_file(site, image):
    site.create_vm("shared", FORMAT="raw", CLONE="NO", SOURCE=str(image))
    (site.hosts / "node1/0/0/disk.0").write_text("data")
    image.with_suffix(".snap").mkdir()
    (image.with_suffix(".snap") / "0").write_text("older")
    assert_success(run_disk_script(site, "shared/snap_revert", 0))
    assert_success(run_disk_script(site, "shared/mvds", image))
    assert files_below(image.parent) == {"image": "older", "image.snap/0": "older"}


@pytest.mark.parametrize("is_attach", [True, False])
def test_clone_may_be_repeated_in_a_new_history_record_only_for_an_attach(site, image, is_attach):
    """A clone may replace only a volume that an earlier attempt of the same operation left.

    Each attempt to attach a disk starts a new history record. Otherwise, a new record means another
    operation.
    """
    site.create_vm("fs_lvm_ssh", ATTACH="YES" if is_attach else "NO")
    assert_success(clone_image(site, image))
    history = site.cloud.oned.world.get("vm", 0)["history"]
    history.append(history[-1] | {"SEQ": 1})
    assert (clone_image(site, image).returncode == 0) == is_attach


def test_a_read_only_copy_is_refused_before_lvm_removes_its_image(site, image):
    """The ``lvm`` driver's clone script would fail for a read-only disk, and remove the image."""
    site.create_vm("lvm", TM_MAD="lvm", READONLY="YES", DATASTORE_ID="100", IMAGE_ID="3")
    site.add_volume(b"data", "vg-one-100/img-one-3")
    assert_refusal(clone_image(site, image, "lvm/clone"), "Remove READONLY")


@pytest.mark.parametrize("driver", ["local", "fs_lvm"])
def test_a_disk_is_not_saved_to_an_empty_mount_point(site, image, driver):
    """A missing image file suggests that its datastore is not mounted."""
    disk = create_vm_with_file_disk(site, driver)
    site.add_volume(SPARSE_DATA)
    image.unlink()
    assert_refusal(run_disk_script(site, f"{driver}/mvds", image), "Mount its datastore")
    assert disk.exists()
    assert site.volumes() == {VOLUME: SPARSE_DATA}


def test_stale_copy_on_the_target_does_not_replace_disk_of_a_dead_host(site):
    """Renaming node1's folder makes node1 unreachable, and leaves a copy of the disk on node2."""
    create_vm_with_file_disk(site, "ceph")
    site.set_lcm_state(PROLOG_MIGRATE_UNKNOWN)
    (site.hosts / "node1").replace(site.hosts / "node2")
    assert_refusal(move_to_node2(site, "ceph"), "only on node1")


def test_the_next_step_removes_the_copy_of_an_interrupted_save(site, image):
    """A broken ``rm`` makes the first save (``cpds``) fail, and leave its temporary copy."""
    site.create_vm("fs_lvm_ssh")
    site.add_volume(SPARSE_DATA)
    break_tool(site, "rm")
    assert run_disk_script(site, "fs_lvm_ssh/cpds", image.with_name("first"), -1).returncode == 1
    (site.folder / "bin/rm").unlink()
    assert_success(run_disk_script(site, "fs_lvm_ssh/cpds", image.with_name("second"), -1))
    assert sorted(files_below(image.parent)) == ["image", "second"]


@pytest.mark.parametrize(("content", "code"), [(b"data\0\0", 0), (b"da\0\0\0\0", 1)])
def test_enlarged_clone_is_accepted_only_if_it_begins_with_the_image(site, content, code):
    """The image holds ``data``. The second clone has the right size, but was cut short."""
    site.create_vm("shared", FORMAT="raw", SIZE="2", ORIGINAL_SIZE="1")
    (site.hosts / "node1/1").mkdir()
    (site.hosts / "node1/1/image").write_text("data")
    (site.hosts / "node1/0/0/disk.0").write_bytes(content)
    assert (
        clone_image(site, site.datastores / "1/image", "shared/clone", "record").returncode == code
    )


def test_failed_deletion_deactivates_the_volume_on_the_bridge_host(site):
    """A host from ``BRIDGE_LIST`` deletes the volumes of an undeployed VM for the front-end."""
    folder = site.create_vm("fs_lvm", "undeployed", bridges="node1")
    site.add_volume(b"data")
    (site.hosts / "node1/0/0/disk.0").symlink_to(site.devices / VOLUME)
    (site.hosts / "delete.fails").touch()
    assert site.run("tm/fs_lvm/delete", f"front:{folder}/disk.0", 0, 1).returncode == 1
    assert site.calls()[-1] == f"node1 lvchange -an {VOLUME}"


def test_retried_deletion_removes_the_link_left_on_the_bridge_host(site):
    """The failed attempt has copied the volume's link to node2, from ``BRIDGE_LIST``.

    oned's retry names node1, but must clean up on node2.
    """
    folder = site.create_vm("fs_lvm_ssh", "undeployed", bridges="node2")
    site.set_lcm_state(EPILOG)
    site.add_volume(b"data")
    folder.mkdir(parents=True)
    (folder / "disk.0").symlink_to(site.devices / VOLUME)
    (site.hosts / "delete.fails").touch()
    assert site.run("tm/fs_lvm_ssh/delete", f"front:{folder}/disk.0", 0, 1).returncode == 1
    (site.hosts / "delete.fails").unlink()
    assert_success(run_disk_script(site, "fs_lvm_ssh/delete"))
    assert site.volumes() == {}
    assert not (site.hosts / "node2/0/0").exists()
