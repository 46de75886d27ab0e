"""Notes about hypervisors, and the folders of datastores that their role gets."""

from __future__ import annotations

from pathlib import Path

import pytest

from b2ct.inventory import inventory
from b2ct.load import load_site
from tests.support.sites.site_texts import BASE, notes_of

VOLUME = "mount: /var/lib/one}"
BACKUP = "{type: backup, ds_mad: rsync, attributes: {RSYNC_HOST: 192.0.2.40, RSYNC_USER: one}}"


def about(word: str, folder: Path, text: str) -> list[str]:
    return [note for note in notes_of(folder, text) if word in note]


def variable(name: str, folder: Path) -> object:
    return inventory(load_site(folder)).host_variables["node1"].get(f"opennebula_node_{name}")


@pytest.mark.parametrize(
    ("mount", "direct", "more"),
    [
        ("/var/lib/one", True, None),
        ("/var", True, None),
        ("/var/lib/one/datastores", True, None),
        ("/var/lib/one/datastores/0", True, "/var/lib/one/datastores/0"),
        ("/mnt/datastore", False, "/mnt/datastore"),
        ("/var/lib/one2", False, None),
        # Other programs have their files there.
        ("/home", False, None),
    ],
)
def test_a_volume_for_datastores_is_used_wherever_it_is_mounted(
    tmp_path: Path, mount: str, direct: bool, more: str | None
) -> None:
    assert about("not use the volume", tmp_path, BASE.replace(VOLUME, f"mount: {mount}}}")) == []
    assert variable("datastore_volume", tmp_path) == (None if direct else mount)
    assert variable("datastore_folders", tmp_path) == (more and ["/var/lib/one/datastores", more])
    front = inventory(load_site(tmp_path)).host_variables["control1"]
    assert front.get("opennebula_frontend_datastore_volume") == (None if direct else mount)


def test_a_second_volume_that_opennebula_does_not_use_is_reported(tmp_path: Path) -> None:
    second = "\n      more: {purpose: datastore, size: 50GiB, mount: /mnt/more}"
    (note,) = about("does not use the volume", tmp_path, BASE.replace(VOLUME, VOLUME + second))
    assert "hardware.box.volumes.more.mount" in note
    assert variable("datastore_volume", tmp_path) is None


def test_the_datastores_can_be_moved_to_the_volume(tmp_path: Path) -> None:
    text = BASE.replace(VOLUME, "mount: /data}")
    text += "opennebula: {settings: {DATASTORE_LOCATION: /data/}}\n"
    assert about("does not use the volume", tmp_path, text) == []
    assert variable("datastore_folders", tmp_path) == ["/data"]
    assert about("DATASTORE_LOCATION", tmp_path, text) == []


@pytest.mark.parametrize(("value", "nfs"), [("true", True), ("'yes'", True), ("'NO'", None)])
def test_nfs_that_opennebula_mounts_reaches_the_role(tmp_path: Path, value: str, nfs: bool) -> None:
    attributes = f"{{NFS_AUTO_ENABLE: {value}, NFS_AUTO_HOST: nas, NFS_AUTO_PATH: /export}}"
    store = f"{{type: system, tm_mad: shared, attributes: {attributes}}}"
    notes_of(tmp_path, f"{BASE}opennebula: {{datastores: {{nas: {store}}}}}\n")
    assert variable("nfs", tmp_path) is nfs


def test_backups_on_debian_get_a_note_about_apparmor(tmp_path: Path) -> None:
    text = f"{BASE}opennebula: {{datastores: {{backups: {BACKUP}}}}}\n"
    assert about("AppArmor", tmp_path, text) == []
    (note,) = about("AppArmor", tmp_path, text.replace("almalinux-9", "debian-12"))
    assert "can fail on node1" in note
    assert "opennebula_node_apparmor: false" in note
