"""NFS, Ceph and LVM datastores: the findings of `b2ct check`, and the roles' variables."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from b2ct.derived.reach import blocked_subnets
from b2ct.inventory import inventory, needed_secrets
from b2ct.inventory.secrets import check_secret
from b2ct.lab.site import lab_site
from b2ct.load import check_text, load_site, read_site
from tests.support.sites.cloud_sites import check_site, write_site
from tests.support.sites.storage_clients import (
    CEPH,
    DATASTORES_PATH,
    FENCED_HARDWARE,
    IN_CEPH,
    SAN,
    SHARED,
    nfs,
)


def host_variables(file: Path, node: str = "node1") -> dict[str, Any]:
    return dict(inventory(load_site(file)).host_variables[node])


def notes_text(file: Path) -> str:
    return "\n".join(map(str, read_site(file).notes))


def test_nfs_entry_with_only_source_mounts_datastores_on_all_nodes(tmp_path: Path) -> None:
    file = write_site(tmp_path, SHARED, nfs=nfs())
    assert check_site(file) == ([], [])
    mount = {
        "source": "198.51.100.9:/export/one",
        "path": DATASTORES_PATH,
        "options": [],
        "datastore": True,
    }
    for node in ("control1", "node1", "node2"):
        assert host_variables(file, node)["nfs_client_mounts"] == [mount]
    assert host_variables(file)["opennebula_node_nfs"]


def test_mount_elsewhere_is_no_datastore_and_only_on_listed_nodes(tmp_path: Path) -> None:
    """The note says that the shared datastore drivers still have no shared file system."""
    file = write_site(tmp_path, SHARED, nfs=nfs("mount: /srv/soft, options: [ro], nodes: [node2]"))
    problems, site_notes = check_site(file)
    assert problems == [] and "the site gives node1 and node2 none" in site_notes[0]
    assert "nfs_client_mounts" not in host_variables(file)
    assert not host_variables(file, "node2")["nfs_client_mounts"][0]["datastore"]


@pytest.mark.parametrize(
    ("section", "message"),
    [
        ("one: {source: filer/one}", "nfs.one.source: 'filer/one' is not an NFS export"),
        (nfs("nodes: [nod1]"), "unknown node 'nod1'; did you mean 'node1'?"),
        (nfs("mount: /var/lib/one"), "would hide /var/lib/one, which each node needs"),
        (nfs("mount: /"), "would hide /boot"),
        (nfs("mount: /srv/../etc"), "has . or .. in it"),
        (nfs("options: [bg]"), "'bg' disturbs that"),
        (nfs("options: ['hard intr']"), "one option in each entry"),
        (nfs("options: [ro]"), "OpenNebula must write to its datastores"),
        (
            f"{nfs()}\ntwo: {{source: 'a:/b', mount: {DATASTORES_PATH}/1}}",
            "one would be inside the other",
        ),
    ],
)
def test_wrong_mounts_are_refused(tmp_path: Path, section: str, message: str) -> None:
    (problem,) = check_site(write_site(tmp_path, SHARED, nfs=section))[0]
    assert message in problem


def test_nfs_mount_that_would_hide_a_volume_is_refused(tmp_path: Path) -> None:
    volume = f"box: {{volumes: {{images: {{mount: {DATASTORES_PATH}/0}}}}}}"
    (problem,) = check_site(write_site(tmp_path, SHARED, nfs=nfs(), hardware=volume))[0]
    assert "would hide the volume images of control1" in problem


def test_nfs_mount_inside_ha_volume_is_refused(tmp_path: Path) -> None:
    text = (Path(__file__).parents[2] / "lab/sites/ha2/site.yml").read_text()
    mount = next(iter(check_text(text, tmp_path).ha.volumes.values())).mount
    (tmp_path / "site.yml").write_text(f"{text}nfs: {{{nfs(f'mount: {mount}/nfs')}}}\n")
    (problem,) = check_site(tmp_path / "site.yml")[0]
    assert "moves with the HA pair" in problem


@pytest.mark.parametrize(
    ("settings", "refused"),
    [
        ("", True),
        (f"mount: {DATASTORES_PATH}/0", True),
        (f"mount: {DATASTORES_PATH}/1", False),
        ("nodes: [node1]", False),
    ],
)
def test_a_driver_that_would_delete_shared_disks_is_refused(
    tmp_path: Path, settings: str, refused: bool
) -> None:
    """The default driver ``local`` is refused only if several hosts share system datastore 0."""
    problems = check_site(write_site(tmp_path, nfs=nfs(settings)))[0]
    assert ["'local' would delete the disks" in problem for problem in problems] == [True] * refused


def test_soft_mounts_get_a_note(tmp_path: Path) -> None:
    assert "can damage" in notes_text(write_site(tmp_path, SHARED, nfs=nfs("options: [soft]")))


def test_volume_with_filesystem_nfs_is_refused_with_hint_to_nfs_section(tmp_path: Path) -> None:
    volume = "box: {volumes: {images: {filesystem: nfs}}}"
    (problem,) = check_site(write_site(tmp_path, hardware=volume))[0]
    assert "list NFS mounts in the section nfs" in problem


def test_datastores_get_their_attributes_from_the_section_ceph(tmp_path: Path) -> None:
    ssd_datastore = "datastores: {fast: {ds_mad: ceph, attributes: {POOL_NAME: ssd}}}"
    file = write_site(tmp_path, IN_CEPH, ssd_datastore, ceph=CEPH)
    assert check_site(file) == ([], [])
    stores = inventory(load_site(file)).site_variables["opennebula_objects_datastores"]
    expected = {
        "DISK_TYPE": "RBD",
        "POOL_NAME": "one",
        "BRIDGE_LIST": "node1 node2",
        "CEPH_HOST": "198.51.100.7 mon2:3300",
        "CEPH_USER": "libvirt",
        "CEPH_SECRET": host_variables(file)["ceph_client_libvirt_uuid"],
        "CEPH_CONF": "/etc/ceph/b2ct.conf",
    }
    assert [store["attributes"] for store in stores] == [
        expected,
        expected | {"STAGING_DIR": DATASTORES_PATH},
        expected | {"STAGING_DIR": DATASTORES_PATH, "POOL_NAME": "ssd"},
    ]
    assert host_variables(file)["ceph_client_pools"] == ["one", "ssd"]
    assert "ceph_client_key" not in host_variables(file, "control1")
    assert "vault_ceph_key" in [secret.name for secret in needed_secrets(load_site(file))]
    assert "has no package ceph-common for node1 and node2" in notes_text(file)


def test_datastore_with_own_ceph_user_keeps_its_attributes(tmp_path: Path) -> None:
    """With its own CEPH_USER, a datastore gets nothing from the ``ceph`` section, only notes."""
    attributes = {"DISK_TYPE": "RBD", "BRIDGE_LIST": "node1", "CEPH_USER": "old"}
    file = write_site(
        tmp_path, f"datastores: {{a: {{ds_mad: ceph, attributes: {attributes}}}}}", ceph=CEPH
    )
    assert "in the section ceph, without CEPH_USER here" in notes_text(file)
    assert "no datastore of OpenNebula uses this cluster" in notes_text(file)
    (store,) = inventory(load_site(file)).site_variables["opennebula_objects_datastores"]
    assert store["attributes"] == attributes


@pytest.mark.parametrize(
    ("settings", "message"),
    [("monitors: ['[2001:db8::1]']", "for IPv6, a name"), ("user: client.one", "write user: one")],
)
def test_wrong_settings_of_ceph_are_refused(tmp_path: Path, settings: str, message: str) -> None:
    file = write_site(tmp_path, IN_CEPH, ceph=f"{CEPH[:-1]}, {settings}}}")
    (problem,) = check_site(file)[0]
    assert message in problem


def test_ceph_keyring_line_is_rejected_as_ceph_key() -> None:
    key = "AQBkZXNpZ25lZBAAb25seS1mb3ItYS10ZXN0MQ=="
    assert list(check_secret(("vault_ceph_key",), key, "vault.yml")) == []
    (problem,) = check_secret(("vault_ceph_key",), f"key = {key}", "vault.yml")
    assert "get-key" in problem.hint and key not in str(problem)


def test_storage_servers_are_unreachable_from_nat_vms_and_lab(tmp_path: Path) -> None:
    """VMs behind NAT are blocked from them, and a rehearsal's site file omits their addresses.

    ``cut_off`` lists the settings that the lab has removed for that reason.
    """
    loaded = read_site(write_site(tmp_path, IN_CEPH, ceph=CEPH, nfs=nfs("mount: /srv/soft")))
    assert {"198.51.100.7/32", "198.51.100.9/32"} <= set(map(str, blocked_subnets(loaded.site)))
    lab = lab_site(loaded, loaded.site.nodes, rehearsal=True)
    assert "198.51.100" not in lab.text and "mon2" not in lab.text
    assert lab.cut_off[:2] == ("nfs.one", "ceph")
    store = check_text(lab.text, tmp_path).opennebula.datastores["default"]
    assert store.attributes["BRIDGE_LIST"] == "node1 node2"


BRIDGED = "attributes: {BRIDGE_LIST: node1}"


@pytest.mark.parametrize(
    ("stores", "message"),
    [
        (f"a: {{type: system, tm_mad: fs_lvm_ssh, {BRIDGED}}}", None),
        (
            f"a: {{ds_mad: lvm, {BRIDGED}}}, b: {{type: system, tm_mad: lvm}}",
            "its volumes are thin",
        ),
        (f"a: {{type: system, tm_mad: fs_lvm, {BRIDGED}}}", "also needs a shared file system"),
        ("a: {type: system, tm_mad: fs_lvm_ssh}", None),
        (f"system: {{tm_mad: fs_lvm_ssh, {BRIDGED}}}", "looks for the volume group vg-one-0,"),
    ],
)
def test_lvm_datastores_get_notes_about_driver_requirements(
    tmp_path: Path, stores: str, message: str | None
) -> None:
    file = write_site(tmp_path, f"datastores: {{{stores}}}", san=SAN, hardware=FENCED_HARDWARE)
    problems, site_notes = check_site(file)
    assert problems == []
    assert len(site_notes) == bool(message) and all(message in note for note in site_notes)
    assert host_variables(file)["opennebula_node_lvm"]
