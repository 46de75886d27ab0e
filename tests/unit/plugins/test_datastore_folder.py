"""The datastores folder becomes a symlink to the volume, unless that would hide a disk."""

from __future__ import annotations

import json
import os
from pathlib import Path
from typing import Any

import pytest
from ansible.module_utils import basic
from ansible_collections.b2ct.cloud.plugins.modules import datastore_folder


class DatastoreNode:
    """A node with an empty datastores folder and a mounted volume."""

    def __init__(
        self, root: Path, patch: pytest.MonkeyPatch, output: pytest.CaptureFixture
    ) -> None:
        self.path = root / "one/datastores"
        self.volume = root / "mnt"
        self.mounts = {self.volume}
        self.patch = patch
        self.output = output
        self.warnings: list[str] = []
        (self.path / "0").mkdir(parents=True, mode=0o750)
        (self.path / "0/.monitor").write_text("local\n")
        self.volume.mkdir()
        patch.setattr(os.path, "ismount", lambda path: Path(path) in self.mounts)
        patch.setattr(basic.AnsibleModule, "warn", lambda _, text: self.warnings.append(text))

    def run_module(self, **extra_arguments: Any) -> bool:
        """Run the module, and return whether it reports a change."""
        module_arguments = {
            "ANSIBLE_MODULE_ARGS": {
                "path": str(self.path),
                "volume": str(self.volume),
                **extra_arguments,
            }
        }
        self.patch.setattr(basic, "_ANSIBLE_ARGS", json.dumps(module_arguments).encode())
        self.patch.setattr(basic, "_ANSIBLE_PROFILE", "legacy", raising=False)
        with pytest.raises(SystemExit, match="0"):
            datastore_folder.main()
        return bool(json.loads(self.output.readouterr().out)["changed"])


@pytest.fixture
def node(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture
) -> DatastoreNode:
    return DatastoreNode(tmp_path, monkeypatch, capsys)


def test_empty_datastores_move_to_the_volume_once(node: DatastoreNode) -> None:
    assert node.run_module(_ansible_check_mode=True)
    assert list(node.volume.iterdir()) == []
    assert node.run_module()
    assert node.path.readlink() == node.volume / "datastores"
    assert (node.path / "0").stat().st_mode & 0o777 == 0o750
    assert (node.path / "0/.monitor").read_text() == "local\n"
    assert not node.run_module()
    assert node.warnings == []


def test_existing_disks_on_the_volume_are_reachable_through_the_new_link(
    node: DatastoreNode,
) -> None:
    (node.volume / "datastores/0/7").mkdir(parents=True)
    (node.volume / "datastores/0/7/disk.0").write_text("kept")
    assert node.run_module()
    assert (node.path / "0/7/disk.0").read_text() == "kept"


@pytest.mark.parametrize("case", ["disk", "link to a volume of LVM", "mount", "no volume"])
def test_module_only_warns_if_the_folder_is_in_use_or_the_volume_is_missing(
    node: DatastoreNode, case: str
) -> None:
    if case == "disk":
        (node.path / "0/disk.0").touch()
    elif case == "mount":
        node.mounts.add(node.path / "0")
    elif case == "no volume":
        node.mounts.clear()
    else:
        (node.path / "0/disk.0").symlink_to("/dev/vg-one-100/lv-one-7-0")
    before = sorted(node.path.parents[1].rglob("*"))
    assert not node.run_module()
    assert sorted(node.path.parents[1].rglob("*")) == before
    (warning,) = node.warnings
    assert f"does not use the volume at {node.volume}" in warning


def test_admins_own_symlink_into_the_volume_needs_no_change_or_warning(node: DatastoreNode) -> None:
    (node.path / "100").symlink_to(node.volume / "100")
    assert not node.run_module()
    assert node.warnings == []
