"""One quick test for each fault that tests/storage finds with OpenNebula's real scripts."""

import fcntl
import shutil
import subprocess

import pytest

from b2ct.node.storage_drivers import disks_left_behind
from b2ct.node.user_text import read_xml
from b2ct.node.vms import Vm
from tests.storage.lvm_double import EXTENT_BYTES
from tests.support.node.storage_site import StorageSite
from tests.support.opennebula.fixtures import cloud

__all__ = ["cloud"]  # for pytest

pytestmark = pytest.mark.integration

VOLUME = "vg-one-0/lv-one-0-0"
SPARSE = b"data".ljust(EXTENT_BYTES, b"\0")
PROLOG_MIGRATE_UNKNOWN = 60
EPILOG = 11


@pytest.fixture
def site(cloud, tmp_path):
    return StorageSite(cloud, tmp_path)


@pytest.fixture
def image(tmp_path):
    file = tmp_path / "images/image"
    file.parent.mkdir()
    file.write_text("saved")
    return file


def assert_success(done):
    assert done.returncode == 0, done.stderr


def assert_refusal(done, reason):
    assert done.returncode == 1
    assert reason in done.stderr


def files_below(folder):
    files = [path for path in folder.rglob("*") if path.is_file() and path.name != ".host"]
    return {str(path.relative_to(folder)): path.read_text() for path in files}


def break_tool(site, tool):
    site.replace(tool, "record")
    (site.hosts / f"{tool}.fails").touch()


def disk_step(site, script, *arguments, **options):
    return site.run(
        f"tm/{script}", f"node1:{site.datastores}/0/0/disk.0", *arguments, 0, 1, **options
    )


def clone(site, image, script="fs_lvm_ssh/clone", double="sparse-clone"):
    disk = f"node1:{site.datastores}/0/0/disk.0"
    return site.run(f"tm/{script}", f"front:{image}", disk, 0, 1, double=double)


def move(site, driver, *, datastore=0, file=""):
    source = f"node1:{site.datastores}/0/0{file}"
    return site.run(f"tm/{driver}/mv", source, f"node2:{site.datastores}/{datastore}/0{file}", 0, 0)


def vm_with_file(site, system, state="off"):
    site.create_vm(system, state, TYPE="FILE", TM_MAD="local", FORMAT="raw")
    disk = site.hosts / "node1/0/0/disk.0"
    disk.write_text("data")
    return disk


@pytest.mark.parametrize("kind", ["raw", "qcow2"])
def test_a_new_volume_equals_its_image_also_after_a_retry(site, image, kind):
    site.create_vm("fs_lvm_ssh")
    subprocess.run(["qemu-img", "create", "-q", "-f", kind, image, "1M"], check=True)
    for _ in range(2):
        assert_success(clone(site, image))
        assert site.volumes() == {VOLUME: image.read_bytes().ljust(EXTENT_BYTES, b"\0")}


def test_a_volatile_disk_that_cannot_be_zeroed_is_removed(site):
    folder = site.create_vm("fs_lvm")
    (site.hosts / "blkdiscard.fails").touch()
    assert site.run("tm/fs_lvm/mkimage", 4, "raw", f"node1:{folder}/disk.0", 0, 0).returncode == 1
    assert site.volumes() == {}


def test_a_disk_that_only_claims_to_be_thin_is_refused(site, image):
    site.create_vm("fs_lvm_ssh", LVM_THIN_ENABLE="yes")
    assert_refusal(clone(site, image), "no thin volumes")
    assert not (site.devices / VOLUME).exists()


def test_a_volume_of_unknown_origin_is_neither_replaced_nor_deleted(site, image):
    site.create_vm("fs_lvm_ssh")
    site.add_volume(b"data")
    assert_refusal(clone(site, image), "already exists")
    assert_success(disk_step(site, "fs_lvm_ssh/delete"))
    assert site.volumes() == {VOLUME: b"data"}


def test_a_volume_grows_only_by_zeroed_space(site):
    site.create_vm("fs_lvm_ssh")
    site.add_volume(SPARSE)
    (site.hosts / "blkdiscard.fails").touch()
    assert disk_step(site, "fs_lvm_ssh/resize", 2).returncode == 1
    assert site.volumes()[VOLUME] == SPARSE
    (site.hosts / "blkdiscard.fails").unlink()
    for _ in range(2):
        assert_success(disk_step(site, "fs_lvm_ssh/resize", 2))
        assert site.volumes() == {VOLUME: SPARSE + bytes(EXTENT_BYTES)}


def test_a_volume_moves_to_another_group_with_its_zeros(site):
    site.create_vm("fs_lvm_ssh", "off")
    site.add_volume(SPARSE)
    for _ in range(2):
        assert_success(move(site, "fs_lvm_ssh", datastore=100, file="/disk.0"))
        assert site.volumes() == {"vg-one-100/lv-one-0-0": SPARSE}


@pytest.mark.parametrize("driver", ["local", "ssh", "ceph", "lvm", "fs_lvm_ssh"])
def test_the_retry_of_a_finished_move_keeps_the_only_copy(site, driver):
    vm_with_file(site, driver)
    for _ in range(2):
        assert_success(move(site, driver))
        assert files_below(site.hosts) == {"node2/0/0/disk.0": "data"}


@pytest.mark.parametrize("tool", ["tar", "sync", "mv"])
def test_a_failed_move_keeps_the_source(site, tool):
    disk = vm_with_file(site, "lvm")
    break_tool(site, tool)
    assert move(site, "lvm").returncode == 1
    assert disk.read_text() == "data"
    assert files_below(site.hosts / "node2") == {}


def test_a_move_from_an_unreachable_host_keeps_a_shared_folder(site):
    vm_with_file(site, "ssh")
    (site.hosts / "node1").replace(site.hosts / "node2")
    assert_refusal(move(site, "ssh"), "node1: No route to host")
    assert files_below(site.hosts) == {"node2/0/0/disk.0": "data"}


def test_a_move_does_not_replace_a_disk_that_only_the_target_has(site):
    disk = vm_with_file(site, "ceph")
    shutil.copytree(site.hosts / "node1/0", site.hosts / "node2/0")
    disk.rename(disk.with_name("deployment.1"))
    assert_refusal(move(site, "ceph"), "lacks disk.0")
    assert (site.hosts / "node2/0/0/disk.0").read_text() == "data"


def test_a_move_without_any_copy_fails(site):
    vm_with_file(site, "local").unlink()
    assert_refusal(move(site, "local"), "neither node1:")


def test_a_retry_is_refused_while_the_first_step_runs(site):
    disk = vm_with_file(site, "local")
    (site.folder / "vms/0").mkdir(parents=True)
    with (site.folder / "vms/0/b2ct-step.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        assert_refusal(move(site, "local"), "still running")
    assert disk.exists()


def test_a_vm_leaves_a_dead_host_only_with_its_files(site):
    vm_with_file(site, "ceph")
    site.set_lcm_state(PROLOG_MIGRATE_UNKNOWN)
    dead = (site.hosts / "node1").rename(site.folder / "dead")
    assert_refusal(move(site, "ceph"), "only on node1")
    dead.rename(site.hosts / "node1")
    assert_success(move(site, "ceph"))
    assert files_below(site.hosts) == {"node2/0/0/disk.0": "data"}


def test_a_kernel_from_a_datastore_stays_on_a_dead_host():
    vm = Vm(read_xml("<VM><TEMPLATE><OS><KERNEL_DS>a</KERNEL_DS></OS></TEMPLATE></VM>"))
    assert disks_left_behind(vm) == ["kernel"]


def test_a_relaunched_vm_gets_the_link_to_its_volume(site):
    site.create_vm("fs_lvm_ssh", "off")
    site.set_lcm_state(PROLOG_MIGRATE_UNKNOWN)
    assert_success(move(site, "fs_lvm_ssh", file="/disk.0"))
    assert (site.hosts / "node2/0/0/disk.0").readlink() == site.devices / VOLUME


@pytest.mark.parametrize("running", [["node2"], ["node1", "node2"], []])
def test_a_retried_live_migration_does_not_clear_the_target(site, running):
    folder = site.create_vm("local", "off")
    for host in running:
        (site.hosts / f"{host}.qemu").touch()
    site.install_driver_script("tm/local/postmigrate")
    assert site.migrate("tm/local/premigrate", folder).returncode == 1
    is_finished = running == ["node2"]
    assert site.calls() == (["front postmigrate node1 node2 DS/0/0 0 0"] if is_finished else [])


@pytest.mark.parametrize("driver", ["local", "ssh", "fs_lvm", "fs_lvm_ssh"])
def test_a_persistent_disk_replaces_its_image_only_if_there_is_room(site, image, driver):
    with vm_with_file(site, driver).open("a") as disk:
        disk.truncate(EXTENT_BYTES)
    site.add_volume(SPARSE)
    site.replace("df", "df")
    assert_refusal(disk_step(site, f"{driver}/mvds", image), "not enough free space")
    assert files_below(image.parent) == {"image": "saved"}
    (site.folder / "bin/df").unlink()
    for _ in range(2):
        assert_success(disk_step(site, f"{driver}/mvds", image))
        assert image.read_bytes() == SPARSE
    assert image.stat().st_blocks * 512 < EXTENT_BYTES / 4
    assert list(image.parent.iterdir()) == [image]


@pytest.mark.parametrize("is_reported", [True, False])
def test_a_volume_that_is_not_read_to_its_end_is_kept(site, image, is_reported):
    site.create_vm("fs_lvm_ssh")
    site.add_volume(SPARSE)
    site.replace("cat", "record")
    if is_reported:
        (site.hosts / "cat.fails").touch()
    assert_refusal(disk_step(site, "fs_lvm_ssh/mvds", image), "not read to its end")
    assert image.read_text() == "saved"
    assert site.volumes() == {VOLUME: SPARSE}


@pytest.mark.parametrize("script", ["local/mvds", "fs_lvm_ssh/mvds", "ceph/mvds.ssh"])
def test_a_missing_disk_does_not_count_as_saved(site, image, script):
    site.create_vm("local")
    assert_refusal(disk_step(site, script, image), "keeps the last saved version")
    assert image.read_text() == "saved"


@pytest.mark.parametrize("script", ["local/mvds", "qcow2/mvds.ssh"])
def test_a_saved_qcow2_chain_does_not_depend_on_the_vm(site, image, script):
    site.create_vm("local")
    chain = site.hosts / "node1/0/0/disk.0.snap"
    chain.mkdir()
    chain.with_name("disk.0").symlink_to("disk.0.snap/1")
    original = site.folder / "original"
    original.write_bytes(SPARSE)
    subprocess.run(["qemu-img", "convert", "-Oqcow2", original, chain / "0"], check=True)
    overlay = ["qemu-img", "create", "-qfqcow2", "-Fqcow2", "-b", chain / "0", chain / "1"]
    subprocess.run(overlay, check=True)
    assert_success(disk_step(site, script, image))
    assert not chain.exists()
    assert subprocess.call(["qemu-img", "compare", original, image.resolve()]) == 0
    if script == "qcow2/mvds.ssh":
        assert subprocess.call(["qemu-img", "compare", original, image]) == 0


def test_the_retry_for_an_undeployed_vm_finds_its_folder_on_the_front_end(site, image):
    vm_with_file(site, "local")
    (site.hosts / "node1/0").rename(site.datastores / "0")
    site.set_lcm_state(EPILOG)
    assert_success(disk_step(site, "local/mvds", image))
    assert image.read_text() == "data"
    assert_success(site.run("tm/local/delete", f"node1:{site.datastores}/0/0", 0, 0))
    assert list((site.datastores / "0").iterdir()) == []


@pytest.mark.parametrize("has_link", [True, False])
def test_the_script_that_would_remove_the_thin_pool_does_not_run_twice(site, has_link):
    site.create_vm("fs_lvm_ssh", LVM_THIN_ENABLE="yes")
    link = site.hosts / "node1/0/0/disk.0"
    if has_link:
        link.symlink_to(site.devices / VOLUME)
    assert_success(disk_step(site, "fs_lvm_ssh/delete"))
    assert site.calls() == []
    assert not link.is_symlink()


def test_a_revert_replaces_the_persistent_image_or_nothing(site, image):
    site.create_vm("shared", FORMAT="raw", CLONE="NO", SOURCE=str(image))
    link = site.hosts / "node1/0/0/disk.0"
    link.symlink_to(image)
    assert disk_step(site, "shared/snap_revert", 0).returncode == 1
    assert files_below(image.parent) == {"image": "saved"}
    image.with_suffix(".snap").mkdir()
    (image.with_suffix(".snap") / "0").write_text("older")
    assert_success(disk_step(site, "shared/snap_revert", 0))
    assert (link.readlink(), image.read_text()) == (image, "older")


def test_an_interrupted_revert_of_a_thin_volume_is_repeated_under_the_lock(site):
    site.create_vm("fs_lvm_ssh", LVM_THIN_ENABLE="yes")
    site.add_volume(b"data", f"{VOLUME}_s0", pool="lv-one-0-pool")
    assert_success(disk_step(site, "fs_lvm_ssh/snap_revert", 0, double="remove-volume"))
    assert site.volumes() == {f"{VOLUME}_s0": b"data"}


def test_the_export_of_a_killed_save_is_removed(site, image):
    disk = vm_with_file(site, "local")
    disk.with_name("disk.0.a1B2c3D4").write_text("da")
    assert_success(disk_step(site, "local/cpds", image, -1))
    assert list(disk.parent.iterdir()) == [disk]


def test_interrupted_steps_of_ceph_can_be_repeated(site):
    site.create_vm("ceph", SOURCE="one/one-3", TYPE="RBD", SIZE="8", ORIGINAL_SIZE="1")
    assert_success(clone(site, "one/one-3", "ceph/clone", "record"))
    assert_success(disk_step(site, "ceph/snap_revert", 0))
    (site.hosts / "delete.fails").touch()
    assert_success(disk_step(site, "ceph/delete"))
    (site.hosts / "clone.fails").touch()
    assert clone(site, "one/one-3", "ceph/clone", "record").returncode == 1
    assert [call for call in site.calls() if " rbd " in call] == [
        "node1 rbd resize --size=8 one/one-3-0-0",
        "node1 rbd create --size=1 one/one-3-0-0",
        "node1 rbd snap protect one/one-3@snap",
    ]


def test_a_volatile_disk_of_ceph_can_be_created_and_resized_again(site):
    disk = f"node1:{site.create_vm('ceph')}/disk.0"
    for _ in range(2):
        assert_success(site.run("tm/ceph/mkimage", 1, "raw", disk, 0, 0))
        (site.hosts / "pool").write_text("one-sys-0-0")
    assert_success(disk_step(site, "ceph/resize", 1))
    created = "front mkimage 1 raw node1:DS/0/0/disk.0 0 0"
    assert site.calls() == [created, "node1 rbd rm one/one-sys-0-0", created]


def test_a_missing_script_is_reported_in_one_line(site):
    site.create_vm("qcow2")
    (line,) = disk_step(site, "qcow2/delete", double="missing").stderr.splitlines()
    assert line.startswith("b2ct: ")
    assert "tm/qcow2/delete" in line


@pytest.mark.parametrize("driver", ["local", "fs_lvm_ssh"])
def test_a_second_terminate_keeps_a_disk_that_could_not_be_saved(site, image, driver):
    site.create_vm(driver, SAVE="YES")
    site.add_volume(SPARSE)
    (site.hosts / "node1/0/0/disk.0").symlink_to(site.lvm / "0")
    break_tool(site, "mktemp")
    assert disk_step(site, f"{driver}/mvds", image).returncode == 1
    assert_refusal(disk_step(site, f"{driver}/delete"), "was not saved")
    assert site.volumes() == {VOLUME: SPARSE}
    assert not any(" delete " in call for call in site.calls())


def test_a_persistent_disk_that_an_unguarded_revert_has_unlinked_is_saved(site, image):
    site.create_vm("shared", FORMAT="raw", CLONE="NO", SOURCE=str(image))
    (site.hosts / "node1/0/0/disk.0").write_text("data")
    image.with_suffix(".snap").mkdir()
    (image.with_suffix(".snap") / "0").write_text("older")
    assert_success(disk_step(site, "shared/snap_revert", 0))
    assert_success(disk_step(site, "shared/mvds", image))
    assert files_below(image.parent) == {"image": "older", "image.snap/0": "older"}


@pytest.mark.parametrize("is_attach", [True, False])
def test_only_an_attach_is_repeated_in_a_new_record_of_history(site, image, is_attach):
    site.create_vm("fs_lvm_ssh", ATTACH="YES" if is_attach else "NO")
    assert_success(clone(site, image))
    history = site.cloud.oned.world.get("vm", 0)["history"]
    history.append(history[-1] | {"SEQ": 1})
    assert (clone(site, image).returncode == 0) == is_attach


def test_a_read_only_copy_is_refused_before_lvm_removes_its_image(site, image):
    site.create_vm("lvm", TM_MAD="lvm", READONLY="YES", DATASTORE_ID="100", IMAGE_ID="3")
    site.add_volume(b"data", "vg-one-100/img-one-3")
    assert_refusal(clone(site, image, "lvm/clone"), "Remove READONLY")


@pytest.mark.parametrize("driver", ["local", "fs_lvm"])
def test_a_disk_is_not_saved_to_an_empty_mount_point(site, image, driver):
    disk = vm_with_file(site, driver)
    site.add_volume(SPARSE)
    image.unlink()
    assert_refusal(disk_step(site, f"{driver}/mvds", image), "Mount its datastore")
    assert disk.exists()
    assert site.volumes() == {VOLUME: SPARSE}


def test_an_old_copy_does_not_pass_for_the_disk_on_a_dead_host(site):
    vm_with_file(site, "ceph")
    site.set_lcm_state(PROLOG_MIGRATE_UNKNOWN)
    (site.hosts / "node1").replace(site.hosts / "node2")
    assert_refusal(move(site, "ceph"), "only on node1")


def test_the_next_step_removes_the_copy_of_an_interrupted_save(site, image):
    site.create_vm("fs_lvm_ssh")
    site.add_volume(SPARSE)
    break_tool(site, "rm")
    assert disk_step(site, "fs_lvm_ssh/cpds", image.with_name("first"), -1).returncode == 1
    (site.folder / "bin/rm").unlink()
    assert_success(disk_step(site, "fs_lvm_ssh/cpds", image.with_name("second"), -1))
    assert sorted(files_below(image.parent)) == ["image", "second"]


@pytest.mark.parametrize(("content", "code"), [(b"data\0\0", 0), (b"da\0\0\0\0", 1)])
def test_an_enlarged_copy_must_begin_with_its_image(site, content, code):
    site.create_vm("shared", FORMAT="raw", SIZE="2", ORIGINAL_SIZE="1")
    (site.hosts / "node1/1").mkdir()
    (site.hosts / "node1/1/image").write_text("data")
    (site.hosts / "node1/0/0/disk.0").write_bytes(content)
    assert clone(site, site.datastores / "1/image", "shared/clone", "record").returncode == code


def test_a_failed_deletion_leaves_no_volume_active_on_a_bridge(site):
    folder = site.create_vm("fs_lvm", "undeployed", bridges="node1")
    site.add_volume(b"data")
    (site.hosts / "node1/0/0/disk.0").symlink_to(site.devices / VOLUME)
    (site.hosts / "delete.fails").touch()
    assert site.run("tm/fs_lvm/delete", f"front:{folder}/disk.0", 0, 1).returncode == 1
    assert site.calls()[-1] == f"node1 lvchange -an {VOLUME}"


def test_a_retried_deletion_removes_the_link_that_a_bridge_got(site):
    folder = site.create_vm("fs_lvm_ssh", "undeployed", bridges="node2")
    site.set_lcm_state(EPILOG)
    site.add_volume(b"data")
    folder.mkdir(parents=True)
    (folder / "disk.0").symlink_to(site.devices / VOLUME)
    (site.hosts / "delete.fails").touch()
    assert site.run("tm/fs_lvm_ssh/delete", f"front:{folder}/disk.0", 0, 1).returncode == 1
    (site.hosts / "delete.fails").unlink()
    assert_success(disk_step(site, "fs_lvm_ssh/delete"))
    assert site.volumes() == {}
    assert not (site.hosts / "node2/0/0").exists()
