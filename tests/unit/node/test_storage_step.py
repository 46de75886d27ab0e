"""storage_step, the wrapper between oned's storage drivers and their scripts.

The scripts are fakes that only record their calls.
"""

import os
import shutil
import subprocess
from pathlib import Path
from xml.etree import ElementTree

import pytest

from tests.support.node.storage_site import DOUBLES, FILES, StorageSite
from tests.support.opennebula.fixtures import cloud

__all__ = ["cloud"]  # for pytest

pytestmark = pytest.mark.integration


@pytest.fixture
def site(cloud, tmp_path):
    return StorageSite(cloud, tmp_path)


@pytest.mark.parametrize(
    ("system_driver", "disk_attributes", "is_shared", "refusal"),
    [
        ("qcow2", {"TM_MAD": "local"}, True, "which the driver local would delete"),
        ("shared", {"TM_MAD": "ssh"}, True, "which the driver ssh would delete"),
        ("local", {"TM_MAD": "local"}, True, "which the driver local would delete"),
        ("ceph", {"TM_MAD": "ceph"}, True, "which the driver ceph would delete"),
        ("ceph", {"TM_MAD": "local"}, False, "a file disk on a Ceph system"),
        ("ceph", {"TM_MAD": "qcow2", "CLONE": "YES"}, False, "a file disk on a Ceph system"),
        ("fs_lvm_ssh", {}, True, "which the driver fs_lvm_ssh would delete"),
        ("local", {"TM_MAD": "ceph"}, False, "a Ceph disk on a local system"),
        ("lvm", {}, False, "thin LVM volumes"),
        ("local", {"TM_MAD": "lvm"}, False, "thin LVM volumes"),
        ("fs_lvm_ssh", {"LVM_THIN_ENABLE": "yes"}, False, "thin LVM volumes"),
    ],
)
def test_unsafe_live_migration_is_refused_without_running_a_script(
    site, system_driver, disk_attributes, is_shared, refusal
):
    """``is_shared`` makes both hosts see one datastores folder.

    oned runs ``failmigrate`` after the refusal, which must not run a driver script either.
    """
    folder = site.create_vm(system_driver, **disk_attributes)
    if is_shared:
        site.share_datastores()
    result = site.migrate(f"tm/{system_driver}/premigrate", folder)
    assert result.returncode == 1
    assert refusal in result.stderr
    assert result.stderr.endswith("Use a cold migration: onevm migrate 0 node2\n")
    assert site.migrate(f"tm/{system_driver}/failmigrate", folder).returncode == 0
    assert site.calls() == []
    assert list((site.hosts / "node1/0/0").iterdir()) == []


@pytest.mark.parametrize(
    ("system_driver", "disk_driver", "is_shared"),
    [
        ("qcow2", "qcow2", True),
        ("qcow2", "ceph", True),
        ("ceph", "ceph", False),
        ("ceph", "qcow2", False),
        ("local", "local", False),
        ("fs_lvm_ssh", "fs_lvm_ssh", False),
        ("fs_lvm", "fs_lvm", True),
    ],
)
def test_safe_live_migration_runs_the_premigrate_script(
    site, system_driver, disk_driver, is_shared
):
    folder = site.create_vm(system_driver, TM_MAD=disk_driver)
    (site.hosts / "node2/0/0").mkdir(parents=True)  # left over from an earlier attempt
    if is_shared:
        site.share_datastores()
    assert site.migrate(f"tm/{system_driver}/premigrate", folder).returncode == 0
    assert site.calls() == ["front premigrate node1 node2 DS/0/0 0 0"]


def test_unreachable_target_is_not_mistaken_for_unshared_storage(site):
    folder = site.create_vm("qcow2", TM_MAD="local")
    (site.hosts / "node2").rmdir()
    assert "node2: No route to host" in site.migrate("tm/qcow2/premigrate", folder).stderr
    assert site.calls() == []


@pytest.mark.parametrize("is_shared", [True, False])
def test_local_driver_removes_the_source_folder_only_if_it_is_not_shared(site, is_shared):
    folder = site.create_vm("local")
    (site.hosts / "node1/0/0/disk.0").write_text("data")
    if is_shared:
        site.share_datastores()
    assert site.run("tm/local/mv", f"node1:{folder}", f"node2:{folder}", 0, 0).returncode == 0
    assert (site.hosts / "node2/0/0/disk.0").read_text() == "data"
    assert (site.hosts / "node1/0/0").exists() == is_shared


@pytest.mark.parametrize("source_state", ["runs the VM", "has rebooted", "is dead"])
def test_a_vm_in_the_state_unknown_moves_only_if_its_host_does_not_run_it(site, source_state):
    """LCM state 60 is PROLOG_MIGRATE_UNKNOWN."""
    disk = site.create_vm("fs_lvm") / "disk.0"
    site.cloud.oned.world.get("vm", 0)["lcm"] = 60
    if source_state == "is dead":
        shutil.rmtree(site.hosts / "node1")
    elif source_state == "has rebooted":
        (site.hosts / "node1.qemu").unlink()
    result = site.run("tm/fs_lvm/mv", f"node1:{disk}", f"node2:{disk}", 0, 1)
    is_moved = "front mv node1:DS/0/0/disk.0 node2:DS/0/0/disk.0 0 1" in site.calls()
    assert is_moved == (source_state != "runs the VM")
    assert ("the VM still runs on node1" in result.stderr) != is_moved


@pytest.mark.parametrize("fault", ["dead", "unmounted", "disabled", "in error"])
def test_undeployed_vm_is_deleted_on_a_healthy_host_with_the_san_mounted(site, fault):
    """oned names the front-end, which lacks the SAN. node1 has the fault, so node2 is used."""
    folder = site.create_vm("qcow2", "undeployed")
    if fault == "dead":
        shutil.rmtree(site.hosts / "node1")
    elif fault == "unmounted":
        (site.hosts / "node1.unmounted").touch()
    elif fault == "disabled":
        site.stage.host("node1")["status"] = 1
    else:
        site.stage.host("node1")["lost"] = True
    for _ in range(3):
        assert site.run("tm/qcow2/delete", f"front:{folder}", 0, 0).returncode == 0
    assert site.calls() == ["front delete node2:DS/0/0 0 0"] * 3


def test_deletion_fails_if_no_host_can_reach_the_datastore(site):
    folder = site.create_vm("qcow2", "undeployed", bridges="node2")
    (site.hosts / "node2").rmdir()
    result = site.run("tm/qcow2/delete", f"front:{folder}", 0, 0)
    assert result.returncode == 1
    assert "no host can reach the datastore system (node2: No route to host)" in result.stderr
    assert site.calls() == []


def test_vm_whose_host_lacks_the_mount_is_deleted_on_another_host(site):
    folder = site.create_vm("qcow2", "off")
    (site.hosts / "node1.unmounted").touch()
    assert site.run("tm/qcow2/delete", f"node1:{folder}", 0, 0).returncode == 0
    assert site.calls() == ["front delete node2:DS/0/0 0 0"]


@pytest.mark.parametrize(("host", "bridges"), [("node1", "node2"), ("front", "")])
def test_deletion_is_not_rerouted_for_a_healthy_host_or_without_bridges(site, host, bridges):
    """``bridges`` is the datastore's ``BRIDGE_LIST``: hosts that may act in another's place."""
    folder = site.create_vm("qcow2", bridges=bridges)
    assert site.run("tm/qcow2/delete", f"{host}:{folder}", 0, 0).returncode == 0
    assert site.calls() == [f"front delete {host}:DS/0/0 0 0"]


@pytest.mark.parametrize("driver", ["fs_lvm_ssh", "fs_lvm"])
def test_a_persistent_volume_is_active_while_it_is_copied_back(site, driver):
    """``mvds`` saves the disk of an undeployed VM on node2, the host in ``BRIDGE_LIST``."""
    folder = site.create_vm(driver, "undeployed", bridges="node2")
    site.add_volume(b"data")
    image = site.folder / "image"
    image.touch()
    assert site.run(f"tm/{driver}/mvds", f"front:{folder}/disk.0", image, 0, 1).returncode == 0
    assert image.read_text() == "data"
    assert site.calls() == [
        "node2 lvchange -K -ay vg-one-0/lv-one-0-0",
        "node2 lvchange -an vg-one-0/lv-one-0-0",
    ]


@pytest.mark.parametrize(("host", "activating_host"), [("front", "node2"), ("node1", "node1")])
def test_an_image_is_not_emptied_if_its_volume_cannot_be_activated(site, host, activating_host):
    folder = site.create_vm("fs_lvm_ssh", bridges="node2")
    site.add_volume(b"new")
    image = site.folder / "image"
    image.write_text("saved")
    (site.hosts / "lvchange.fails").touch()
    result = site.run("tm/fs_lvm_ssh/mvds", f"{host}:{folder}/disk.0", image, 0, 1)
    assert (result.returncode, result.stderr) == (1, f"b2ct: {activating_host}: exit code 5\n")
    assert image.read_text() == "saved"
    assert list(site.volumes().values()) == [b"new"]


@pytest.mark.parametrize(("lcm", "is_marked"), [(8, True), (30, False)])
def test_move_writes_the_host_marker_for_a_migration_but_not_an_undeploy(site, lcm, is_marked):
    """The host in ``.host`` activates the volumes. 8 is PROLOG_MIGRATE, 30 EPILOG_UNDEPLOY."""
    folder = site.create_vm("fs_lvm_ssh")
    site.cloud.oned.world.get("vm", 0)["lcm"] = lcm
    (site.hosts / "node1/0/0/disk.0").symlink_to("volume")
    assert site.run("tm/fs_lvm_ssh/mv", f"node1:{folder}", f"node2:{folder}", 0, 0).returncode == 0
    assert (site.hosts / "node2/0/0/.host").exists() == is_marked


def test_volume_link_is_copied_to_the_bridge_and_kept_until_deletion_works(site):
    """An undeployed VM's link to its volume is on the front-end, but node2 deletes it.

    node2 is the host in ``BRIDGE_LIST``. The first attempt fails, and the front-end must keep the
    link for the retry.
    """
    folder = site.create_vm("fs_lvm_ssh", "undeployed", bridges="node2")
    folder.mkdir(parents=True)
    (folder / "disk.0").symlink_to(site.devices / "vg-one-0/lv-one-0-0")
    site.add_volume(b"data")
    (site.hosts / "delete.fails").touch()
    assert site.run("tm/fs_lvm_ssh/delete", f"front:{folder}/disk.0", 0, 1).returncode == 1
    assert (site.hosts / "node2/0/0/disk.0").readlink() == (folder / "disk.0").readlink()
    (site.hosts / "delete.fails").unlink()
    assert site.run("tm/fs_lvm_ssh/delete", f"front:{folder}/disk.0", 0, 1).returncode == 0
    assert list(folder.iterdir()) == []
    assert site.run("tm/fs_lvm_ssh/delete", f"front:{folder}", 0, 0).returncode == 0
    assert site.calls()[-1] == "front delete node2:DS/0/0 0 0"
    assert not folder.exists()


def test_lvm_driver_script_runs_with_lvm_fixes_preloaded(site):
    folder = site.create_vm("lvm", "undeployed", bridges="node2")
    assert site.run("tm/lvm/delete", f"front:{folder}", 0, 0).returncode == 0
    fixes = site.program.with_name("lvm_fixes.rb")
    script = site.folder / "remotes/tm/lvm/delete"
    assert site.calls() == [f"front ruby -r{fixes} {script} node2:DS/0/0 0 0"]


def import_image(site):
    """Run the ``fs`` driver's ``cp`` script for a datastore with three bridge hosts."""
    site.cloud.run_ok("datastore", name="default", template={"BRIDGE_LIST": "node1 node2 later"})
    image_xml = "<IMAGE><UID>0</UID><NAME><![CDATA[a <b> & é]]></NAME></IMAGE>"
    datastore_xml = site.client.call("one.datastore.info", 1)
    stdin = f"<DS_DRIVER_ACTION_DATA>{image_xml}{datastore_xml}</DS_DRIVER_ACTION_DATA>"
    return site.run("datastore/fs/cp", 7, stdin=stdin)


def test_import_gets_a_bridge_list_with_one_working_host(site):
    """Of the three listed hosts, node1 lacks the mount, and ``later`` is not in oned.

    The rest of the driver's input must survive the rewriting.
    """
    (site.hosts / "node1.unmounted").touch()
    assert import_image(site).returncode == 0
    driver_input = ElementTree.parse(site.hosts / "input")
    assert driver_input.findtext("DATASTORE/TEMPLATE/BRIDGE_LIST") == "node2"
    assert driver_input.findtext("IMAGE/NAME") == "a <b> & é"


def test_an_import_fails_while_all_bridges_are_drained(site):
    """The bridges are the hosts in the datastore's ``BRIDGE_LIST``. Status 1 is disabled."""
    for host in ("node1", "node2"):
        site.stage.host(host)["status"] = 1
    result = import_image(site)
    assert result.returncode == 1
    assert "node1: disabled, offline or in error" in result.stderr
    assert site.calls() == []


@pytest.mark.parametrize(
    ("driver", "script", "is_routed"),
    [
        ("one_vmm_exec.rb", "tm/qcow2/premigrate", True),
        ("one_tm.rb", "tm/shared/cpds.ssh", True),
        ("one_tm.rb", "tm/ssh/mv", True),
        ("one_tm.rb", "tm/local/mvds", True),
        ("one_tm.rb", "tm/ceph/mvds", False),
        ("one_tm.rb", "tm/local/clone.b2ct", True),
        ("one_tm.rb", "tm/local/resize", True),
        ("one_tm.rb", "tm/qcow2/restore", True),
        ("one_tm.rb", "tm/ceph/prebackup_live", True),
        ("one_tm.rb", "tm/dummy/prebackup", False),
        ("one_datastore.rb", "datastore/lvm/mkfs", True),
        ("one_datastore.rb", "datastore/fs/stat", True),
        ("one_datastore.rb", "datastore/vendor/cp", True),
        ("one_datastore.rb", "datastore/ceph/cp", True),
        ("one_tm.rb", "tm/ceph/delete", True),
        ("one_market.rb", "market/http/import", True),
        ("one_market.rb", "market/http/monitor", False),
        ("one_market.rb", "datastore/fs/export", True),
        ("onevm", "tm/qcow2/delete", False),
    ],
)
def test_drivers_route_only_the_guarded_scripts_through_storage_step(
    tmp_path, driver, script, is_routed
):
    """The preloaded route_steps.rb puts ``storage_step`` before certain driver scripts.

    It acts only in OpenNebula's drivers, not in a command such as ``onevm``.
    """
    shutil.copy(DOUBLES / "driver.rb", tmp_path / driver)
    command = f"/var/lib/one/remotes/{script} 1"
    environment = os.environ | {"RUBYLIB": str(FILES), "RUBYOPT": "-rroute_steps"}
    executed_command = subprocess.check_output(
        ["ruby", tmp_path / driver, command], env=environment, text=True
    )
    assert executed_command == (f"{FILES}/storage_step {command}" if is_routed else command)


@pytest.mark.parametrize(
    ("host", "file", "runs_on"),
    [("front", "", ["node2", "front"]), ("node1", "", ["node1"]), ("front", "/disk.0", ["front"])],
)
def test_checkpoint_of_a_stopped_vm_is_deleted_on_a_ceph_client_host(site, host, file, runs_on):
    """Deleting a VM's folder on the front-end also runs on node2, which can reach Ceph.

    Deleting a folder on a hypervisor, or a single disk, runs only where oned asks.
    """
    folder = site.create_vm("ceph", "undeployed", bridges="node2")
    assert site.run("tm/ceph/delete", f"{host}:{folder}{file}", 0, 0).returncode == 0
    assert site.calls() == [f"front delete {name}:DS/0/0{file} 0 0" for name in runs_on]


def staged_import(site, path, driver="ceph"):
    """Run a driver's ``cp`` script for a datastore that stages files on the bridge node2."""
    attributes = {
        "BRIDGE_LIST": "node2 later",
        "DISK_TYPE": "RBD",
        "STAGING_DIR": str(site.datastores),
    }
    site.cloud.run_ok("datastore", name="rbd", ds_mad="ceph", tm_mad="ceph", template=attributes)
    datastore_xml = site.client.call("one.datastore.info", 100)
    stdin = (
        f"<DS_DRIVER_ACTION_DATA><IMAGE><UID>0</UID><PATH>{path}</PATH></IMAGE>"
        f"{datastore_xml}</DS_DRIVER_ACTION_DATA>"
    )
    return site.run(f"datastore/{driver}/cp", 7, stdin=stdin)


@pytest.mark.parametrize("exit_code", [0, 1])
def test_an_import_into_ceph_leaves_nothing_on_its_bridge(site, exit_code):
    """The import stages its file on node2, in a folder of its own that must be removed.

    The existing folder ``0`` beside it must stay.
    """
    (site.hosts / "node2/0").mkdir()
    if exit_code:
        (site.hosts / "cp.fails").touch()
    assert staged_import(site, "/var/tmp/a.qcow2").returncode == exit_code
    attributes = ElementTree.parse(site.hosts / "input").find("DATASTORE/TEMPLATE")
    assert attributes.findtext("BRIDGE_LIST") == "node2"
    assert Path(attributes.findtext("STAGING_DIR")).parent == site.datastores
    assert [path.name for path in (site.hosts / "node2").iterdir()] == ["0"]


def test_a_failed_import_into_lvm_leaves_nothing_on_its_bridge(site):
    """The import's staging folder on node2 must be removed, and the existing ``0`` stay."""
    (site.hosts / "node2/0").mkdir()
    (site.hosts / "ruby.fails").touch()
    assert staged_import(site, "/var/tmp/a.qcow2", "lvm").returncode == 1
    assert "lvm_staging.rb" in site.calls()[0]
    assert [path.name for path in (site.hosts / "node2").iterdir()] == ["0"]


def test_import_of_a_compressed_file_into_ceph_is_refused(site):
    assert "does not decompress" in staged_import(site, "/var/tmp/a.qcow2.xz").stderr
    assert site.calls() == []


@pytest.mark.parametrize(("disk_format", "seen_driver"), [("raw", "shared"), ("qcow2", "qcow2")])
def test_snapshot_of_an_image_is_reverted_in_its_recorded_format(site, disk_format, seen_driver):
    stdin = (
        f"<A><IMAGE><FORMAT>{disk_format}</FORMAT></IMAGE>"
        "<DATASTORE><TM_MAD>qcow2</TM_MAD></DATASTORE></A>"
    )
    assert site.run("datastore/fs/snap_revert", 7, stdin=stdin).returncode == 0
    assert ElementTree.parse(site.hosts / "input").findtext("DATASTORE/TM_MAD") == seen_driver


@pytest.mark.parametrize("disk_format", ["raw", "qcow2"])
def test_host_that_would_guess_the_format_resizes_no_raw_disk(site, disk_format):
    folder = site.create_vm("local", DISK_ID="0", DRIVER=disk_format)
    (site.folder / "bin/qemu-img").unlink()
    result = site.run("tm/local/resize", f"node1:{folder}/disk.0", 2, 0, 0)
    assert ("deploy the host" in result.stderr) == (disk_format == "raw")
    assert bool(site.calls()) == (disk_format == "qcow2")


def test_restore_in_place_tells_the_host_which_disks_are_raw(site):
    """The driver asks qemu-img about all disks of the VM, also those that it has not restored."""
    folder = site.create_vm("local", DISK_ID="0", DRIVER="raw")
    assert site.run("tm/local/restore", f"node1:{folder}", 0, 7, -1, 1).returncode == 0
    assert (site.folder / "lock/b2ct-formats/0.disk.0").readlink().name == "raw"
    assert len(site.calls()) == 1
