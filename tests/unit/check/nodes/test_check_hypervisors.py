"""Notes about hypervisors, and the datastore folders that the hypervisor role receives."""

from __future__ import annotations

from pathlib import Path

import pytest

from b2ct.inventory import inventory
from b2ct.load import load_site
from tests.support.sites.site_texts import BASE, notes_of

VOLUME_MOUNT = "mount: /var/lib/one}"
BACKUP_DATASTORE = (
    "{type: backup, ds_mad: rsync, attributes: {RSYNC_HOST: 192.0.2.40, RSYNC_USER: one}}"
)


def notes_about(keyword: str, folder: Path, text: str) -> list[str]:
    """Load a site, and return its notes that contain ``keyword``."""
    return [note for note in notes_of(folder, text) if keyword in note]


def node_variable(name: str, folder: Path) -> object:
    """Return node1's variable ``opennebula_node_NAME`` for the site in ``folder``, or None."""
    return inventory(load_site(folder)).host_variables["node1"].get(f"opennebula_node_{name}")


@pytest.mark.parametrize(
    ("mount", "is_on_default_path", "extra_folder"),
    [
        ("/var/lib/one", True, None),
        ("/var", True, None),
        ("/var/lib/one/datastores", True, None),
        ("/var/lib/one/datastores/0", True, "/var/lib/one/datastores/0"),
        ("/mnt/datastore", False, "/mnt/datastore"),
        ("/var/lib/one2", False, None),
        # Other programs also keep their files there.
        ("/home", False, None),
    ],
)
def test_datastore_volume_is_used_wherever_it_is_mounted(
    tmp_path: Path, mount: str, is_on_default_path: bool, extra_folder: str | None
) -> None:
    """A volume outside OpenNebula's default path is passed to the node and front-end roles.

    ``extra_folder`` is what the node role must treat as a datastore folder besides
    /var/lib/one/datastores, if anything.
    """
    assert (
        notes_about("not use the volume", tmp_path, BASE.replace(VOLUME_MOUNT, f"mount: {mount}}}"))
        == []
    )
    assert node_variable("datastore_volume", tmp_path) == (None if is_on_default_path else mount)
    assert node_variable("datastore_folders", tmp_path) == (
        extra_folder and ["/var/lib/one/datastores", extra_folder]
    )
    frontend_variables = inventory(load_site(tmp_path)).host_variables["control1"]
    assert frontend_variables.get("opennebula_frontend_datastore_volume") == (
        None if is_on_default_path else mount
    )


def test_a_second_volume_that_opennebula_does_not_use_is_reported(tmp_path: Path) -> None:
    second_volume = "\n      more: {purpose: datastore, size: 50GiB, mount: /mnt/more}"
    (note,) = notes_about(
        "does not use the volume",
        tmp_path,
        BASE.replace(VOLUME_MOUNT, VOLUME_MOUNT + second_volume),
    )
    assert "hardware.box.volumes.more.mount" in note
    assert node_variable("datastore_volume", tmp_path) is None


def test_datastore_location_may_point_at_the_datastore_volume(tmp_path: Path) -> None:
    text = BASE.replace(VOLUME_MOUNT, "mount: /data}")
    text += "opennebula: {settings: {DATASTORE_LOCATION: /data/}}\n"
    assert notes_about("does not use the volume", tmp_path, text) == []
    assert node_variable("datastore_folders", tmp_path) == ["/data"]
    assert notes_about("DATASTORE_LOCATION", tmp_path, text) == []


@pytest.mark.parametrize(("value", "expected"), [("true", True), ("'yes'", True), ("'NO'", None)])
def test_nfs_auto_enable_sets_the_nfs_variable_of_the_node_role(
    tmp_path: Path, value: str, expected: bool
) -> None:
    attributes = f"{{NFS_AUTO_ENABLE: {value}, NFS_AUTO_HOST: nas, NFS_AUTO_PATH: /export}}"
    datastore = f"{{type: system, tm_mad: shared, attributes: {attributes}}}"
    notes_of(tmp_path, f"{BASE}opennebula: {{datastores: {{nas: {datastore}}}}}\n")
    assert node_variable("nfs", tmp_path) is expected


def test_backups_on_debian_get_a_note_about_apparmor(tmp_path: Path) -> None:
    text = f"{BASE}opennebula: {{datastores: {{backups: {BACKUP_DATASTORE}}}}}\n"
    assert notes_about("AppArmor", tmp_path, text) == []
    (note,) = notes_about("AppArmor", tmp_path, text.replace("almalinux-9", "debian-12"))
    assert "can fail on node1" in note
    assert "opennebula_node_apparmor: false" in note
