"""Tests of importing an image file from the workstation: copy, checksum, import and cleanup."""

from __future__ import annotations

import hashlib
import json
import os
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from b2ct.opennebula.images import IMAGE_NAMES_SCRIPT
from tests.support.ansible.fast_ansible import FAST
from tests.support.opennebula.fixtures import ModuleCloud, cloud

__all__ = ["cloud"]  # for pytest

ROOT = Path(__file__).parents[3]
PLAY = "- {hosts: all, gather_facts: false, roles: [b2ct.cloud.opennebula_objects]}\n"
IMAGE_DATA = b"QFI\xfb" + b"a disk" * 1000

pytestmark = pytest.mark.slow


@pytest.fixture(autouse=True)
def assert_no_copies_left(tmp_path: Path) -> Iterator[None]:
    """Assert after each test that no temporary copy is left on the front-end."""
    yield
    assert temporary_copies(tmp_path) == []


def temporary_copies(folder: Path) -> list[Path]:
    return sorted(folder.glob("b2ct-image.*"))


@pytest.fixture
def image_file(tmp_path: Path) -> Path:
    path = tmp_path / "worker.qcow2"
    path.write_bytes(IMAGE_DATA)
    return path


def image_entry(file: Path, **overrides: Any) -> dict[str, Any]:
    """Return an entry of ``opennebula_objects_images`` that imports ``file``."""
    sha256 = hashlib.sha256(IMAGE_DATA).hexdigest()
    return {
        "name": "worker",
        "datastore": "default",
        "file": str(file),
        "sha256": sha256,
        **overrides,
    }


def run_role(
    cloud: ModuleCloud, folder: Path, entry: dict[str, Any], *options: str
) -> tuple[int, str]:
    """Run the role for one image; return the exit code, and the output without line breaks."""
    (folder / "play.yml").write_text(PLAY)
    variables = {
        "ansible_connection": "local",
        "ansible_python_interpreter": sys.executable,
        "opennebula_objects_endpoint": cloud.oned.endpoint,
        "opennebula_objects_auth_file": str(cloud.auth_file),
        "opennebula_objects_copy_folder": str(folder),
        "opennebula_objects_images": [entry],
    }
    result = subprocess.run(
        [
            str(Path(sys.executable).with_name("ansible-playbook")),
            *("-i", "control1,", "-e", json.dumps(variables), *options, str(folder / "play.yml")),
        ],
        cwd=ROOT,
        env=os.environ
        | {
            "ANSIBLE_STDOUT_CALLBACK": "ansible.builtin.default",
            "ANSIBLE_NOCOLOR": "1",
            "ANSIBLE_LOCAL_TEMP": str(folder / "local"),
            "ANSIBLE_REMOTE_TEMP": str(folder / "remote"),
            **FAST,
        },
        capture_output=True,
        text=True,
        check=False,
    )
    return result.returncode, " ".join((result.stdout + result.stderr).split())


def test_image_file_is_imported_only_once(
    cloud: ModuleCloud, tmp_path: Path, image_file: Path
) -> None:
    entry = image_entry(image_file, attributes={"DEV_PREFIX": "vd"}, mode="644")
    exit_code, output = run_role(cloud, tmp_path, entry, "--check")
    assert (exit_code, cloud.oned.changes()) == (0, []), output
    assert "changed=2 " in output  # the image, and the default quota of a new cloud

    exit_code, output = run_role(cloud, tmp_path, entry)
    assert exit_code == 0, output
    assert temporary_copies(tmp_path) == []
    imported = cloud.find_object("image", "worker")
    assert imported is not None
    assert imported["path"].startswith(f"{tmp_path}/b2ct-image.")
    assert cloud.attributes("image", "worker")["DEV_PREFIX"] == "vd"

    list_images_argv = [
        sys.executable,
        "-c",
        IMAGE_NAMES_SCRIPT,
        cloud.oned.endpoint,
        str(cloud.auth_file),
        "",
    ]
    assert json.loads(subprocess.check_output(list_images_argv)) == ["worker"]

    # Once the image exists, neither a missing file nor a different checksum changes anything.
    image_file.unlink()
    exit_code, output = run_role(cloud, tmp_path, {**entry, "sha256": "0" * 64})
    assert exit_code == 0, output
    assert "changed=0 " in output


def test_next_run_removes_copy_left_by_killed_run(
    cloud: ModuleCloud, tmp_path: Path, image_file: Path
) -> None:
    """The first round simulates a kill during the copy, the second one after the import."""
    for _ in range(2):
        stale_copy = tmp_path / "b2ct-image.killed"
        stale_copy.mkdir()
        (stale_copy / "part").write_bytes(IMAGE_DATA[:100])
        exit_code, output = run_role(cloud, tmp_path, image_entry(image_file))
        assert exit_code == 0, output
        assert temporary_copies(tmp_path) == []
        assert len(cloud.oned.world.pool("image")) == 1


def test_file_with_wrong_checksum_is_not_imported(
    cloud: ModuleCloud, tmp_path: Path, image_file: Path
) -> None:
    image_file.write_bytes(IMAGE_DATA + b"x")
    exit_code, output = run_role(cloud, tmp_path, image_entry(image_file))
    assert exit_code == 2
    assert f"{image_file} is not the expected file: its SHA256 on the front-end is" in output
    assert cloud.find_object("image", "worker") is None


def test_image_marked_existing_fails_if_opennebula_lacks_it(
    cloud: ModuleCloud, tmp_path: Path
) -> None:
    exit_code, output = run_role(cloud, tmp_path, {"name": "os", "existing": True})
    assert exit_code == 2
    assert "has existing: true, but OpenNebula does not have it" in output


def test_missing_cloud_image_error_names_the_fetch_command(
    cloud: ModuleCloud, tmp_path: Path
) -> None:
    entry = {"name": "debian-13", "datastore": "default", "cloud_image": "debian-13-cloud"}
    exit_code, output = run_role(cloud, tmp_path, entry)
    assert exit_code == 2
    assert "Download it with: b2ct base fetch debian-13-cloud, or without internet" in output
