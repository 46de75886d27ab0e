"""Datastores on NFS and Ceph: from site.yml to oned, and the VMs that `verify` lists."""

import pytest

from b2ct.inventory.roles.opennebula_objects import site_variables
from b2ct.load import load_site
from b2ct.node.client import Client
from b2ct.node.vms import read_vms
from b2ct.opennebula.vms_at_risk import vms_at_risk
from tests.support.doubles.oned.stage import OnedStage
from tests.support.opennebula.fixtures import cloud  # noqa: F401 - a fixture
from tests.support.sites.cloud_sites import check_site, write_site
from tests.support.sites.san_datastores import GFS2, deployed_datastores, san_site
from tests.support.sites.storage_clients import CEPH, DATASTORES_PATH, SHARED, nfs

pytestmark = pytest.mark.integration

BESIDE = "datastores: {rbd: {ds_mad: ceph}, rbd_system: {type: system, tm_mad: ceph}}"
SEPARATE = "\n".join(
    f"ds{n}: {{source: '198.51.100.9:/{n}', mount: {DATASTORES_PATH}/{n}}}" for n in (0, 1)
)
OPTIONS = {"attributes": "template", "driver_attributes": "driver_template"}


@pytest.fixture
def double(cloud):  # noqa: F811 - pytest finds the imported fixture by this name
    return cloud


def deploy(double, file):
    """Run the module for each datastore, and return whether anything has changed."""
    answers = [
        double.run_ok("datastore", **{OPTIONS.get(key, key): value for key, value in store.items()})
        for store in site_variables(load_site(file))["opennebula_objects_datastores"]
    ]
    return any(answer["changed"] for answer in answers)


def add_vm(double, system, driver, source="default", more=""):
    double.run_ok("image", name="disk", datastore=source, type="datablock", size=1)
    OnedStage(double.oned, "node1").add_vm("node1", extra_template=f"DISK=[IMAGE_ID=0]\n{more}")
    vm = double.oned.world.get("vm", 0)
    vm["history"][-1] |= {"DS_ID": system, "TM_MAD": driver}
    dict(vm["machine"])["DISK"]["TM_MAD"] = double.attributes("datastore", source)["TM_MAD"]


def risks(double, file):
    oned = Client(double.oned.endpoint, str(double.auth_file))
    vms = read_vms(oned, pytest.fail)
    return vms_at_risk(load_site(file), oned.info("one.datastorepool.info"), vms)


@pytest.mark.parametrize("driver", ["qcow2", "shared"])
def test_images_on_nfs_get_the_driver_of_their_system_datastore(tmp_path, double, driver):
    stores = f"datastores: {{system: {{tm_mad: {driver}}}, data: {{ds_mad: fs}}}}"
    file = write_site(tmp_path, stores, nfs=nfs())
    assert check_site(file) == ([], [])
    deploy(double, file)
    for name in ("default", "data"):
        assert double.attributes("datastore", name)["TM_MAD"] == driver


@pytest.mark.parametrize(("keys", "mounts"), [("tm_mad: local", nfs()), ("", SEPARATE)])
def test_local_images_are_refused_beside_a_shared_system_datastore(tmp_path, keys, mounts):
    data = f"datastores: {{data: {{ds_mad: fs, {keys}}}}}"
    (problem,), _ = check_site(write_site(tmp_path, SHARED, data, nfs=mounts))
    assert problem.startswith("opennebula.datastores.data: its driver 'local' does not fit")


def test_a_vm_that_an_earlier_release_moved_to_nfs_is_listed(tmp_path, double):
    add_vm(double, 0, "qcow2", more="TM_MAD_SYSTEM=local")
    file = write_site(tmp_path, SHARED, nfs=nfs())
    deploy(double, file)
    listed = risks(double, file)
    pending, deleted = listed
    assert "has changed its driver" in pending
    assert "a disk with the driver local on a shared file system" in deleted
    assert list(listed.values()) == [[0], [0]]


def test_ceph_needs_one_mount_for_each_nfs_datastore(tmp_path, double):
    file = write_site(tmp_path, SHARED, BESIDE, nfs=nfs(), ceph=CEPH)
    (problem,), _ = check_site(file)
    assert "use one mount for each datastore" in problem
    deploy(double, file)
    add_vm(double, 101, "ceph", "rbd")
    assert risks(double, file) == {
        "live migration is refused for VMs with the driver ceph on a shared file system": [0]
    }
    file = write_site(tmp_path, SHARED, BESIDE, nfs=SEPARATE, ceph=CEPH)
    assert check_site(file) == ([], [])
    assert risks(double, file) == {}


@pytest.mark.parametrize("name", ["rbd", "default"])
def test_a_hypervisor_becomes_a_bridge_once_it_is_registered(tmp_path, double, name):
    file = write_site(tmp_path, BESIDE, ceph=CEPH) if name == "rbd" else san_site(tmp_path, GFS2)
    for host, bridges in (("node2", "node2"), ("node1", "node1 node2")):
        OnedStage(double.oned, host)
        deploy(double, file)
        assert double.attributes("datastore", name)["BRIDGE_LIST"] == bridges
        assert not deploy(double, file)


def test_an_admins_bridge_need_not_be_a_hypervisor(tmp_path, double):
    own = "datastores: {rbd: {attributes: {BRIDGE_LIST: node1 gateway}}}"
    OnedStage(double.oned, "node1")
    deploy(double, write_site(tmp_path, BESIDE, own, ceph=CEPH))
    assert double.attributes("datastore", "rbd")["BRIDGE_LIST"] == "node1 gateway"
    assert "STAGING_DIR" not in double.attributes("datastore", "rbd")


def test_imports_are_staged_on_the_datastore_volume(tmp_path):
    bridged = "datastores: {default: {attributes: {BRIDGE_LIST: node1}}}"
    stores = deployed_datastores(
        write_site(tmp_path, SHARED, BESIDE, bridged, nfs=SEPARATE, ceph=CEPH)
    )
    staging = {name: attributes.get("STAGING_DIR") for name, (_, attributes) in stores.items()}
    assert staging == {
        "system": None,
        "default": DATASTORES_PATH,
        "rbd": DATASTORES_PATH,
        "rbd_system": None,
    }


def compatible(double, name="default"):
    return double.attributes("datastore", name).get("COMPATIBLE_SYS_DS")


def test_image_files_are_kept_off_the_system_datastore_of_ceph(tmp_path, double):
    file = write_site(tmp_path, BESIDE, ceph=CEPH)
    deploy(double, file)
    assert (compatible(double), compatible(double, "rbd")) == ("0", None)
    double.run_ok("datastore", name="by_hand", type="system", tm_mad="local")
    deploy(double, file)
    assert compatible(double) == "0,102"
    double.run_ok("datastore", name="default", template={"COMPATIBLE_SYS_DS": "102"})
    assert not deploy(double, file)


def test_a_vm_on_ceph_with_an_attached_file_is_not_left_stranded(tmp_path, double):
    file = write_site(tmp_path, BESIDE, ceph=CEPH)
    deploy(double, file)
    add_vm(double, 101, "ceph")
    excluded, live = risks(double, file)
    assert "COMPATIBLE_SYS_DS of datastore 1" in excluded
    assert "a file disk on a Ceph system datastore" in live
    deploy(double, file)
    assert list(risks(double, file)) == [live]


@pytest.mark.parametrize(("more", "expected"), [("", "0"), ("TM_MAD_SYSTEM: ceph", None)])
def test_a_template_may_put_an_image_file_on_ceph(tmp_path, double, more, expected):
    image = "images: {a: {path: /var/tmp/a}}"
    template = (
        f"templates: {{a: {{attributes: {{CPU: 1, MEMORY: 512, DISK: [{{IMAGE: a}}], {more}}}}}}}"
    )
    file = write_site(tmp_path, BESIDE, image, template, ceph=CEPH)
    assert [note for note in check_site(file)[1] if "scheduler" in note] == []
    deploy(double, file)
    assert compatible(double) == expected


@pytest.mark.parametrize(
    ("name", "store", "is_refused"),
    [
        ("a.xz", "rbd", True),
        ("a.GZ?v=1", "rbd", True),
        ("a", "rbd", False),
        ("a.xz", "default", False),
    ],
)
def test_a_compressed_image_is_refused_for_ceph(tmp_path, name, store, is_refused):
    image = f"images: {{a: {{path: 'https://example.org/{name}', datastore: {store}}}}}"
    problems, _ = check_site(write_site(tmp_path, BESIDE, image, ceph=CEPH))
    assert ["does not decompress" in problem for problem in problems] == [True] * is_refused


def test_the_front_end_needs_the_mount(tmp_path):
    problems, _ = check_site(write_site(tmp_path, SHARED, nfs=nfs("nodes: [node1, node2]")))
    assert len(problems) == 2
    assert all("nfs.one.nodes: without this mount, control1" in problem for problem in problems)


def test_the_mount_of_one_datastore_does_not_count_for_another(tmp_path):
    _, (note,) = check_site(write_site(tmp_path, SHARED, nfs=nfs(f"mount: {DATASTORES_PATH}/0")))
    assert "datastores.default.tm_mad: 'qcow2' needs one shared file system" in note


def test_a_template_is_kept_on_ceph_as_long_as_its_image_is(tmp_path, double):
    def requirement(store):
        image = f"images: {{a: {{path: /var/tmp/a, datastore: {store}}}}}"
        template = "templates: {a: {attributes: {CPU: 1, MEMORY: 512, DISK: {IMAGE: a}}}}"
        file = write_site(tmp_path, BESIDE, image, template, ceph=CEPH)
        assert [note for note in check_site(file)[1] if "scheduler" in note] == []
        (entry,) = site_variables(load_site(file))["opennebula_objects_templates"]
        task = {"template": entry["attributes"], "system_drivers": entry.get("system_drivers", [])}
        double.run_ok("template", name="a", **task)
        assert not double.run_ok("template", name="a", **task)["changed"]
        return double.attributes("template", "a").get("SCHED_DS_REQUIREMENTS")

    assert requirement("rbd") == 'TM_MAD = "ceph"'
    assert requirement("default") == 'TM_MAD = "*"'
    double.run_ok("template", name="a", template={"SCHED_DS_REQUIREMENTS": "ID = 101"})
    assert requirement("rbd") == "ID = 101"


@pytest.mark.parametrize("marked", ["YES", "NO"])
def test_a_marked_vm_that_cannot_be_relaunched_is_listed(tmp_path, double, marked):
    add_vm(double, 0, "fs_lvm_ssh", more=f"B2CT_RELAUNCH={marked}")
    listed = risks(double, write_site(tmp_path, SHARED))
    assert any("B2CT_RELAUNCH" in risk for risk in listed) == (marked == "YES")
