"""The folder of the datastores becomes a link to their volume, and no disk is hidden by it."""

from __future__ import annotations

import json
import os
from pathlib import Path
from typing import Any

import pytest
from ansible.module_utils import basic
from ansible_collections.b2ct.cloud.plugins.modules import datastore_folder


class Node:
    """A node with empty datastores, and a volume."""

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

    def changed(self, **more: Any) -> bool:
        given = {
            "ANSIBLE_MODULE_ARGS": {"path": str(self.path), "volume": str(self.volume), **more}
        }
        self.patch.setattr(basic, "_ANSIBLE_ARGS", json.dumps(given).encode())
        self.patch.setattr(basic, "_ANSIBLE_PROFILE", "legacy", raising=False)
        with pytest.raises(SystemExit, match="0"):
            datastore_folder.main()
        return bool(json.loads(self.output.readouterr().out)["changed"])


@pytest.fixture
def node(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture) -> Node:
    return Node(tmp_path, monkeypatch, capsys)


def test_empty_datastores_move_to_the_volume_once(node: Node) -> None:
    assert node.changed(_ansible_check_mode=True)
    assert list(node.volume.iterdir()) == []
    assert node.changed()
    assert node.path.readlink() == node.volume / "datastores"
    assert (node.path / "0").stat().st_mode & 0o777 == 0o750
    assert (node.path / "0/.monitor").read_text() == "local\n"
    assert not node.changed()
    assert node.warnings == []


def test_a_kept_volume_is_used_again(node: Node) -> None:
    (node.volume / "datastores/0/7").mkdir(parents=True)
    (node.volume / "datastores/0/7/disk.0").write_text("kept")
    assert node.changed()
    assert (node.path / "0/7/disk.0").read_text() == "kept"


@pytest.mark.parametrize("case", ["disk", "link to a volume of LVM", "mount", "no volume"])
def test_nothing_is_hidden_or_moved(node: Node, case: str) -> None:
    if case == "disk":
        (node.path / "0/disk.0").touch()
    elif case == "mount":
        node.mounts.add(node.path / "0")
    elif case == "no volume":
        node.mounts.clear()
    else:
        (node.path / "0/disk.0").symlink_to("/dev/vg-one-100/lv-one-7-0")
    before = sorted(node.path.parents[1].rglob("*"))
    assert not node.changed()
    assert sorted(node.path.parents[1].rglob("*")) == before
    (warning,) = node.warnings
    assert f"does not use the volume at {node.volume}" in warning


def test_links_of_the_admin_count(node: Node) -> None:
    (node.path / "100").symlink_to(node.volume / "100")
    assert not node.changed()
    assert node.warnings == []
