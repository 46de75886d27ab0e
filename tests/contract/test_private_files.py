"""An admin's private files in the checkout never end up in a commit or in the built collection."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
import tarfile
from pathlib import Path

import pytest

pytestmark = pytest.mark.integration

ROOT = Path(__file__).resolve().parents[2]

#: Files that the documented commands create, and files that admins add.
PRIVATE_FILES = (
    *("inventories/torino/site.yml", "inventories/torino/vault.yml", "inventories/vault-password"),
    *("inventories/torino/host_vars/node1.yml", "playbooks/group_vars/all.yml"),
    *(".vault_pass", "vault-password", "vault-password.txt", "password", "hosts.yml"),
    *("torino.img", "torino.iso", "torino-oemdrv.img", "build/torino.img", "roles/torino.img"),
    *("kickstarts/node1.ks", "torino.html", "torino-report.html", "b2ct-cloud-0.1.0.tar.gz"),
    "roles/base/__pycache__/x.pyc",
)
#: Only the collection build excludes these. Git does not, as developers add new files in the same
#: folders.
NOT_GIT_IGNORED = frozenset({"playbooks/group_vars/all.yml"})


def git(folder: Path, *arguments: str) -> list[str]:
    """Run git in a folder and return its output lines."""
    result = subprocess.run(
        # Disregard the global ignore lists of the workstation and of the user.
        ["git", "-c", f"core.excludesFile={os.devnull}", *arguments],
        cwd=folder,
        capture_output=True,
        text=True,
        check=True,
    )
    return result.stdout.splitlines()


@pytest.fixture
def tracked_files() -> list[str]:
    if not (ROOT / ".git").exists():
        pytest.skip("this is no checkout")
    return [name for name in git(ROOT, "ls-files") if (ROOT / name).exists()]


@pytest.fixture
def used_checkout(tmp_path: Path, tracked_files: list[str]) -> Path:
    """Return a copy of the tracked files, with an admin's private files added."""
    folder = tmp_path / "b2ct"
    for name in tracked_files:
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(ROOT / name, folder / name, follow_symlinks=False)
    for name in PRIVATE_FILES:
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text("secret\n")
    return folder


def test_git_add_all_skips_private_files(used_checkout: Path, tracked_files: list[str]) -> None:
    git(used_checkout, "init", "--quiet")
    git(used_checkout, "add", "--all")
    assert set(git(used_checkout, "ls-files")) - NOT_GIT_IGNORED == set(tracked_files)
    assert "inventories/example/site.yml" in tracked_files


def test_built_collection_contains_only_tracked_ansible_files(
    used_checkout: Path, tracked_files: list[str], tmp_path: Path
) -> None:
    build_args = ["galaxy", "collection", "build", "--output-path", str(tmp_path)]
    subprocess.run([sys.executable, "-m", "ansible", *build_args], cwd=used_checkout, check=True)
    (archive,) = tmp_path.glob("*.tar.gz")
    with tarfile.open(archive) as tar:
        packed = {member.name for member in tar if member.isfile()}
    shipped_folders = ("playbooks/", "plugins/", "roles/", "inventories/plain/", "tests/sanity/")
    expected = {name for name in tracked_files if name.startswith(shipped_folders)}
    expected |= {"CHANGELOG.md", "LICENSE", "README.md"}
    expected |= {"meta/runtime.yml", "meta/opennebula_lines.json"}
    assert packed == expected | {"FILES.json", "MANIFEST.json"}
