"""Which of Ansible's packed modules are kept, and for how long."""

from __future__ import annotations

import os
import tempfile
from pathlib import Path

import pytest

from b2ct.deploy.packed_modules import kept

STAT = "ansible.modules.stat-ZIP_DEFLATED-none"


@pytest.fixture
def source(tmp_path: Path) -> Path:
    """A file of Ansible's Python package."""
    file = tmp_path / "ansible" / "modules" / "stat.py"
    file.parent.mkdir(parents=True)
    file.touch()
    return file


def run(tmp_path: Path, *packed: str) -> dict[str, str]:
    """Pack modules as Ansible would, and return those that were there at the start."""
    temporary = Path(tempfile.mkdtemp(dir=tmp_path))
    with kept(temporary, tmp_path / "store", tmp_path / "ansible"):
        found = {file.name: file.read_text() for file in temporary.iterdir()}
        for name in packed:
            (temporary / name).write_text("packed")
    return found


@pytest.mark.usefixtures("source")
def test_only_complete_modules_of_ansible_itself_are_kept(tmp_path: Path) -> None:
    other = "ansible_collections.b2ct.cloud.plugins.modules.precheck-ZIP_DEFLATED-none"
    assert run(tmp_path, STAT, f"{STAT}-part", f"{STAT}.lock", other) == {}
    assert run(tmp_path) == {STAT: "packed"}


def test_a_change_of_ansible_empties_the_store(tmp_path: Path, source: Path) -> None:
    run(tmp_path, STAT)
    os.utime(source, (0, 0))
    assert run(tmp_path) == {}
    assert not list((tmp_path / "store").rglob(STAT))


@pytest.mark.usefixtures("source")
def test_a_store_that_cannot_be_used_does_no_harm(tmp_path: Path) -> None:
    (tmp_path / "store").write_text("not a folder")
    assert run(tmp_path, STAT) == {}
