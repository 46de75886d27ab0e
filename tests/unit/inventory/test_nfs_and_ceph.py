"""Datastores on NFS and Ceph: from site.yml to oned, and the VMs that `verify` lists."""

import pytest

from b2ct.inventory.roles.opennebula_objects import site_variables
from b2ct.load import load_site
from b2ct.opennebula.vms_at_risk import vms_at_risk
from b2ct.shared.node.client import Client
from b2ct.shared.node.vms import read_vms
from tests.support.doubles.oned.stage import OnedStage
from tests.support.opennebula.fixtures import cloud  # noqa: F401 - a fixture
from tests.support.sites.cloud_sites import check_site, write_site
from tests.support.sites.san_datastores import GFS2, deployed_datastores, san_site
from tests.support.sites.storage_clients import CEPH, DATASTORES_PATH, SHARED, nfs

pytestmark = pytest.mark.integration

CEPH_DATASTORES = "datastores: {rbd: {ds_mad: ceph}, rbd_system: {type: system, tm_mad: ceph}}"
SEPARATE_MOUNTS = "\n".join(
    f"ds{n}: {{source: '198.51.100.9:/{n}', mount: {DATASTORES_PATH}/{n}}}" for n in (0, 1)
)
MODULE_OPTION_NAMES = {"attributes": "template", "driver_attributes": "driver_template"}


@pytest.fixture
def fake_cloud(cloud):  # noqa: F811 - pytest finds the imported fixture by this name
    return cloud


def deploy_datastores(fake_cloud, file):
    """Run the module for each datastore, and return whether anything has changed."""
    results = [
        fake_cloud.run_ok(
            "datastore",
            **{MODULE_OPTION_NAMES.get(key, key): value for key, value in store.items()},
        )
        for store in site_variables(load_site(file))["opennebula_objects_datastores"]
    ]
    return any(result["changed"] for result in results)


def add_vm(fake_cloud, system_ds_id, driver, image_datastore="default", extra_template=""):
    """Add VM 0 with one disk, on the given system datastore and transfer driver."""
    fake_cloud.run_ok("image", name="disk", datastore=image_datastore, type="datablock", size=1)
    OnedStage(fake_cloud.oned, "node1").add_vm(
        "node1", extra_template=f"DISK=[IMAGE_ID=0]\n{extra_template}"
    )
    vm = fake_cloud.oned.world.get("vm", 0)
    vm["history"][-1] |= {"DS_ID": system_ds_id, "TM_MAD": driver}
    dict(vm["machine"])["DISK"]["TM_MAD"] = fake_cloud.attributes("datastore", image_datastore)[
        "TM_MAD"
    ]


def vms_by_risk(fake_cloud, file):
    """Return the IDs of the VMs at risk, keyed by the description of the risk."""
    oned = Client(fake_cloud.oned.endpoint, str(fake_cloud.auth_file))
    vms = read_vms(oned, pytest.fail)
    return vms_at_risk(load_site(file), oned.info("one.datastorepool.info"), vms)


@pytest.mark.parametrize("driver", ["qcow2", "shared"])
def test_images_on_nfs_get_the_driver_of_their_system_datastore(tmp_path, fake_cloud, driver):
    stores = f"datastores: {{system: {{tm_mad: {driver}}}, data: {{ds_mad: fs}}}}"
    file = write_site(tmp_path, stores, nfs=nfs())
    assert check_site(file) == ([], [])
    deploy_datastores(fake_cloud, file)
    for name in ("default", "data"):
        assert fake_cloud.attributes("datastore", name)["TM_MAD"] == driver


@pytest.mark.parametrize(("settings", "mounts"), [("tm_mad: local", nfs()), ("", SEPARATE_MOUNTS)])
def test_local_images_are_refused_beside_a_shared_system_datastore(tmp_path, settings, mounts):
    """The image datastore has the driver ``local``: explicitly, or because no mount covers it."""
    data = f"datastores: {{data: {{ds_mad: fs, {settings}}}}}"
    (problem,), _ = check_site(write_site(tmp_path, SHARED, data, nfs=mounts))
    assert problem.startswith("opennebula.datastores.data: its driver 'local' does not fit")


def test_vm_with_local_driver_disk_on_nfs_is_listed_as_at_risk(tmp_path, fake_cloud):
    """An earlier release moved the VM's datastore to NFS."""
    add_vm(fake_cloud, 0, "qcow2", extra_template="TM_MAD_SYSTEM=local")
    file = write_site(tmp_path, SHARED, nfs=nfs())
    deploy_datastores(fake_cloud, file)
    at_risk = vms_by_risk(fake_cloud, file)
    driver_risk, disk_risk = at_risk
    assert "has changed its driver" in driver_risk
    assert "a disk with the driver local on a shared file system" in disk_risk
    assert list(at_risk.values()) == [[0], [0]]


def test_ceph_needs_one_mount_for_each_nfs_datastore(tmp_path, fake_cloud):
    """One mount for all datastores would put the Ceph system datastore (ID 101) on NFS too."""
    file = write_site(tmp_path, SHARED, CEPH_DATASTORES, nfs=nfs(), ceph=CEPH)
    (problem,), _ = check_site(file)
    assert "use one mount for each datastore" in problem
    deploy_datastores(fake_cloud, file)
    add_vm(fake_cloud, 101, "ceph", "rbd")
    assert vms_by_risk(fake_cloud, file) == {
        "live migration is refused for VMs with the driver ceph on a shared file system": [0]
    }
    file = write_site(tmp_path, SHARED, CEPH_DATASTORES, nfs=SEPARATE_MOUNTS, ceph=CEPH)
    assert check_site(file) == ([], [])
    assert vms_by_risk(fake_cloud, file) == {}


@pytest.mark.parametrize("name", ["rbd", "default"])
def test_hypervisor_joins_bridge_list_once_it_is_registered(tmp_path, fake_cloud, name):
    file = (
        write_site(tmp_path, CEPH_DATASTORES, ceph=CEPH)
        if name == "rbd"
        else san_site(tmp_path, GFS2)
    )
    for host, bridges in (("node2", "node2"), ("node1", "node1 node2")):
        OnedStage(fake_cloud.oned, host)
        deploy_datastores(fake_cloud, file)
        assert fake_cloud.attributes("datastore", name)["BRIDGE_LIST"] == bridges
        assert not deploy_datastores(fake_cloud, file)


def test_explicit_bridge_list_may_name_hosts_that_are_no_hypervisors(tmp_path, fake_cloud):
    explicit_bridges = "datastores: {rbd: {attributes: {BRIDGE_LIST: node1 gateway}}}"
    OnedStage(fake_cloud.oned, "node1")
    deploy_datastores(
        fake_cloud, write_site(tmp_path, CEPH_DATASTORES, explicit_bridges, ceph=CEPH)
    )
    assert fake_cloud.attributes("datastore", "rbd")["BRIDGE_LIST"] == "node1 gateway"
    assert "STAGING_DIR" not in fake_cloud.attributes("datastore", "rbd")


def test_imports_are_staged_on_the_datastore_volume(tmp_path):
    """Image datastores with a BRIDGE_LIST get a STAGING_DIR; system datastores need none."""
    bridged = "datastores: {default: {attributes: {BRIDGE_LIST: node1}}}"
    stores = deployed_datastores(
        write_site(tmp_path, SHARED, CEPH_DATASTORES, bridged, nfs=SEPARATE_MOUNTS, ceph=CEPH)
    )
    staging = {name: attributes.get("STAGING_DIR") for name, (_, attributes) in stores.items()}
    assert staging == {
        "system": None,
        "default": DATASTORES_PATH,
        "rbd": DATASTORES_PATH,
        "rbd_system": None,
    }


def compatible_sys_ds(fake_cloud, name="default"):
    return fake_cloud.attributes("datastore", name).get("COMPATIBLE_SYS_DS")


def test_file_datastore_is_marked_incompatible_with_ceph_system_datastore(tmp_path, fake_cloud):
    """COMPATIBLE_SYS_DS lists all system datastores but Ceph's. An admin's own value stays."""
    file = write_site(tmp_path, CEPH_DATASTORES, ceph=CEPH)
    deploy_datastores(fake_cloud, file)
    assert (compatible_sys_ds(fake_cloud), compatible_sys_ds(fake_cloud, "rbd")) == ("0", None)
    fake_cloud.run_ok("datastore", name="by_hand", type="system", tm_mad="local")
    deploy_datastores(fake_cloud, file)
    assert compatible_sys_ds(fake_cloud) == "0,102"
    fake_cloud.run_ok("datastore", name="default", template={"COMPATIBLE_SYS_DS": "102"})
    assert not deploy_datastores(fake_cloud, file)


def test_redeploy_allows_ceph_system_datastore_for_vm_with_file_disk(tmp_path, fake_cloud):
    """A VM with a file image already runs on the Ceph system datastore (ID 101).

    The next deploy adapts COMPATIBLE_SYS_DS to it, which leaves only the migration risk.
    """
    file = write_site(tmp_path, CEPH_DATASTORES, ceph=CEPH)
    deploy_datastores(fake_cloud, file)
    add_vm(fake_cloud, 101, "ceph")
    compatibility_risk, migration_risk = vms_by_risk(fake_cloud, file)
    assert "COMPATIBLE_SYS_DS of datastore 1" in compatibility_risk
    assert "a file disk on a Ceph system datastore" in migration_risk
    deploy_datastores(fake_cloud, file)
    assert list(vms_by_risk(fake_cloud, file)) == [migration_risk]


@pytest.mark.parametrize(
    ("extra_attribute", "expected"), [("", "0"), ("TM_MAD_SYSTEM: ceph", None)]
)
def test_template_with_tm_mad_system_ceph_lifts_compatible_sys_ds(
    tmp_path, fake_cloud, extra_attribute, expected
):
    image = "images: {a: {path: /var/tmp/a}}"
    template = (
        f"templates: {{a: {{attributes: {{CPU: 1, MEMORY: 512, DISK: [{{IMAGE: a}}],"
        f" {extra_attribute}}}}}}}"
    )
    file = write_site(tmp_path, CEPH_DATASTORES, image, template, ceph=CEPH)
    assert [note for note in check_site(file)[1] if "scheduler" in note] == []
    deploy_datastores(fake_cloud, file)
    assert compatible_sys_ds(fake_cloud) == expected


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
    problems, _ = check_site(write_site(tmp_path, CEPH_DATASTORES, image, ceph=CEPH))
    assert ["does not decompress" in problem for problem in problems] == [True] * is_refused


def test_nfs_datastore_mount_without_frontend_is_refused(tmp_path):
    """The mount leaves out control1. Each of the two datastores on it gets a problem."""
    problems, _ = check_site(write_site(tmp_path, SHARED, nfs=nfs("nodes: [node1, node2]")))
    assert len(problems) == 2
    assert all("nfs.one.nodes: without this mount, control1" in problem for problem in problems)


def test_the_mount_of_one_datastore_does_not_count_for_another(tmp_path):
    _, (note,) = check_site(write_site(tmp_path, SHARED, nfs=nfs(f"mount: {DATASTORES_PATH}/0")))
    assert "datastores.default.tm_mad: 'qcow2' needs one shared file system" in note


def test_template_requires_ceph_datastore_while_its_image_is_on_ceph(tmp_path, fake_cloud):
    """b2ct sets and relaxes SCHED_DS_REQUIREMENTS, but keeps a value that the admin has set."""

    def requirement(store):
        """Deploy the template with its image in ``store``; return SCHED_DS_REQUIREMENTS."""
        image = f"images: {{a: {{path: /var/tmp/a, datastore: {store}}}}}"
        template = "templates: {a: {attributes: {CPU: 1, MEMORY: 512, DISK: {IMAGE: a}}}}"
        file = write_site(tmp_path, CEPH_DATASTORES, image, template, ceph=CEPH)
        assert [note for note in check_site(file)[1] if "scheduler" in note] == []
        (entry,) = site_variables(load_site(file))["opennebula_objects_templates"]
        task = {"template": entry["attributes"], "system_drivers": entry.get("system_drivers", [])}
        fake_cloud.run_ok("template", name="a", **task)
        assert not fake_cloud.run_ok("template", name="a", **task)["changed"]
        return fake_cloud.attributes("template", "a").get("SCHED_DS_REQUIREMENTS")

    assert requirement("rbd") == 'TM_MAD = "ceph"'
    assert requirement("default") == 'TM_MAD = "*"'
    fake_cloud.run_ok("template", name="a", template={"SCHED_DS_REQUIREMENTS": "ID = 101"})
    assert requirement("rbd") == "ID = 101"


@pytest.mark.parametrize("relaunch", ["YES", "NO"])
def test_vm_marked_for_impossible_relaunch_is_listed_as_at_risk(tmp_path, fake_cloud, relaunch):
    """B2CT_RELAUNCH asks for a restart after a host failure, which this site cannot provide."""
    add_vm(fake_cloud, 0, "fs_lvm_ssh", extra_template=f"B2CT_RELAUNCH={relaunch}")
    at_risk = vms_by_risk(fake_cloud, write_site(tmp_path, SHARED))
    assert any("B2CT_RELAUNCH" in risk for risk in at_risk) == (relaunch == "YES")
