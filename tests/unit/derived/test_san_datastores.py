"""Datastores on a SAN: what b2ct derives from ``san``, and what `b2ct check` refuses."""

import pytest

from b2ct.derived.storage import placements
from b2ct.inventory.roles.opennebula_objects import site_variables
from b2ct.load import load_site
from tests.support.sites.cloud_sites import check_site
from tests.support.sites.san_datastores import GFS2, deployed_datastores, san_site

THICK_LVM = "driver: lvm, volume_group: vg-one-0"
THIN_LVM = "driver: lvm, volume_group: vg-one-100"
LVM_STORES = "datastores: {a: {ds_mad: lvm}, b: {type: system, tm_mad: lvm}}"
NFS = "one: {source: '198.51.100.9:/one'}"
DATASTORES_DIR = "/var/lib/one/datastores"
MEMBERS_AS_BRIDGES = {"BRIDGE_LIST": "node1 node2"}


def test_gfs2_without_datastore_settings_derives_qcow2_datastores(tmp_path):
    file = san_site(tmp_path, GFS2)
    assert check_site(file) == ([], [])
    assert deployed_datastores(file) == {
        "system": ("qcow2", MEMBERS_AS_BRIDGES),
        "default": ("qcow2", MEMBERS_AS_BRIDGES | {"STAGING_DIR": DATASTORES_DIR}),
    }


def test_lvm_defaults_to_thick_volumes_with_images_on_frontend(tmp_path):
    file = san_site(tmp_path, THICK_LVM)
    assert check_site(file) == ([], [])
    assert deployed_datastores(file) == {
        "system": ("fs_lvm_ssh", MEMBERS_AS_BRIDGES | {"DISK_TYPE": "BLOCK"}),
        "default": ("fs_lvm_ssh", {"DISK_TYPE": "BLOCK"}),
    }


def test_both_datastores_of_the_driver_lvm_get_bridges_and_block_disks(tmp_path):
    """Bridges are the hosts in BRIDGE_LIST. Each datastore maps to (tm_mad, attributes)."""
    block = MEMBERS_AS_BRIDGES | {"DISK_TYPE": "BLOCK"}
    assert deployed_datastores(san_site(tmp_path, THIN_LVM, LVM_STORES)) == {
        "a": ("lvm", block | {"STAGING_DIR": DATASTORES_DIR}),
        "b": ("lvm", block),
        "default": (None, {}),
    }


def test_explicit_settings_win_and_new_datastores_follow_them(tmp_path):
    """The image datastores get the system datastore's explicit driver, but not its BRIDGE_LIST."""
    stores = "{system: {tm_mad: shared, attributes: {BRIDGE_LIST: node2}}, more: {ds_mad: fs}}"
    file = san_site(tmp_path, GFS2, f"datastores: {stores}")
    assert check_site(file) == ([], [])
    datastores = deployed_datastores(file)
    assert datastores["system"] == ("shared", {"BRIDGE_LIST": "node2"})
    assert (
        datastores["more"]
        == datastores["default"]
        == ("shared", MEMBERS_AS_BRIDGES | {"STAGING_DIR": DATASTORES_DIR})
    )


def test_derived_driver_changes_only_while_all_its_datastores_are_unused(tmp_path):
    """b2ct derives the driver of ``system`` and ``default``, and changes them only together.

    The datastore ``mine`` sets its own driver, so it gets no such condition.
    """
    file = san_site(tmp_path, GFS2, "datastores: {mine: {ds_mad: fs, tm_mad: qcow2}}")
    variables = site_variables(load_site(file))
    assert {
        store["name"]: (store.get("update_tm_mad"), store.get("change_with"))
        for store in variables["opennebula_objects_datastores"]
    } == {
        "mine": (None, None),
        "system": ("while_unused", ["system", "default"]),
        "default": ("while_unused", ["system", "default"]),
    }


@pytest.mark.parametrize(
    ("san", "on_front_end"), [(GFS2, ["files"]), (THICK_LVM, ["system", "default", "files"])]
)
def test_placements_list_datastores_stored_on_frontend(tmp_path, san, on_front_end):
    """``sharing`` has the hosts that share a datastore's file system, which needs GFS2."""
    by_datastore = placements(load_site(san_site(tmp_path, san)))
    assert [
        name for name, placement in by_datastore.items() if placement.on_front_end
    ] == on_front_end
    assert by_datastore["system"].sharing == (("node1", "node2") if san == GFS2 else ())


def test_a_file_datastore_stays_on_the_front_end(tmp_path):
    cloud = "datastores: {context: {type: file, ds_mad: fs, tm_mad: shared}}"
    assert deployed_datastores(san_site(tmp_path, GFS2, cloud))["context"] == ("shared", {})


def test_a_host_without_the_san_is_refused_in_the_cluster_of_its_datastore(tmp_path):
    node3_yaml = """node3: {roles: [hypervisor], hardware: box, nics: [eno1, ens1f0, ens1f1],
                       addresses: {service: 10.20.0.23}}"""
    members = "{name: unit, nodes: [node1, node2]}"
    problems, _ = check_site(san_site(tmp_path, THICK_LVM, nodes=node3_yaml, cluster=members))
    assert "node3 would use that without access to the SAN" in "\n".join(problems)


def with_bridge_list(names):
    """Return the YAML that sets the default datastore's BRIDGE_LIST to these hosts."""
    return f"datastores: {{default: {{attributes: {{BRIDGE_LIST: '{names}'}}}}}}"


@pytest.mark.parametrize(
    ("san", "cloud", "message"),
    [
        (GFS2, with_bridge_list("node1 nod2"), "'nod2' is not a member of the SAN's cluster"),
        (GFS2, with_bridge_list("control1"), "'control1' is not a member"),
        (GFS2, with_bridge_list("node1,node2"), "'node1,node2' is not a member"),
        (GFS2, with_bridge_list(""), "it is empty, and the front-end has no access to the SAN"),
        (THICK_LVM, with_bridge_list("node1"), "reads its images on the front-end"),
        (
            "filesystem: {mount: /srv/san}",
            "datastores: {system: {tm_mad: qcow2}, default: {tm_mad: qcow2}}",
            "outside the shared file system",
        ),
        (GFS2, "datastores: {system: {tm_mad: local}}", "would delete the disks of a VM"),
        (GFS2, "datastores: {default: {tm_mad: ssh}}", "would delete all disks of the VM"),
        (THICK_LVM, "datastores: {system: {attributes: {DISK_TYPE: FILE}}}", "are block devices"),
        (
            THIN_LVM,
            f"{{{LVM_STORES}, settings: {{DATASTORE_LOCATION: /srv/one}}}}",
            "'lvm' ignores it",
        ),
        (THIN_LVM, f"{{{LVM_STORES}, version: '7.2'}}", "7.2 lack the driver 'lvm'"),
        (THIN_LVM, f"{{{LVM_STORES}, version: '6.10'}}", "6.10 lack the driver 'lvm'"),
    ],
)
def test_unworkable_datastores_fail_check_but_site_still_loads(tmp_path, san, cloud, message):
    """``san`` and ``cloud`` are YAML for the sections ``san`` and ``opennebula``."""
    file = san_site(tmp_path, san, cloud)
    problems, _ = check_site(file)
    assert problems and all(message in problem for problem in problems)
    assert load_site(file).san is not None


def test_lvm_driver_is_allowed_before_7_4_with_subscription_repository(tmp_path):
    cloud = f"{{{LVM_STORES}, version: '7.2', repository: 'https://packages.example.org/one'}}"
    problems, notes = check_site(san_site(tmp_path, THIN_LVM, cloud))
    assert problems == []
    assert any("do not lock the volume group" in note for note in notes)


def test_thin_volumes_get_a_warning(tmp_path):
    cloud = "datastores: {default: {attributes: {LVM_THIN_ENABLE: 'YES'}}}"
    problems, (note,) = check_site(san_site(tmp_path, THICK_LVM, cloud))
    assert problems == []
    assert "live migration is refused" in note


def test_fs_lvm_ssh_driver_is_refused_on_nfs(tmp_path):
    (problem,), _ = check_site(san_site(tmp_path, THICK_LVM, nfs=NFS))
    assert "the driver 'fs_lvm_ssh' would delete the files of a VM" in problem


def test_lvm_image_datastore_can_be_added_beside_file_based_one(tmp_path):
    existing = "system: {tm_mad: fs_lvm_ssh}, default: {tm_mad: local}"
    added = "raw: {ds_mad: fs, tm_mad: fs_lvm_ssh}"
    file = san_site(tmp_path, THICK_LVM, f"datastores: {{{existing}, {added}}}")
    assert check_site(file) == ([], [])
    assert deployed_datastores(file)["raw"] == ("fs_lvm_ssh", {"DISK_TYPE": "BLOCK"})
