"""Images from files of the workstation: the role copies, checks, imports and cleans up."""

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
DATA = b"QFI\xfb" + b"a disk" * 1000

pytestmark = pytest.mark.slow


@pytest.fixture(autouse=True)
def no_copies(tmp_path: Path) -> Iterator[None]:
    """No copy is left on the front-end, whatever a test does."""
    yield
    assert copies(tmp_path) == []


def copies(folder: Path) -> list[Path]:
    return sorted(folder.glob("b2ct-image.*"))


@pytest.fixture
def file(tmp_path: Path) -> Path:
    path = tmp_path / "worker.qcow2"
    path.write_bytes(DATA)
    return path


def image(file: Path, **more: Any) -> dict[str, Any]:
    sha256 = hashlib.sha256(DATA).hexdigest()
    return {"name": "worker", "datastore": "default", "file": str(file), "sha256": sha256, **more}


def play(cloud: ModuleCloud, folder: Path, one: dict[str, Any], *options: str) -> tuple[int, str]:
    """Run the role for one image; return the exit code, and the output without line breaks."""
    (folder / "play.yml").write_text(PLAY)
    variables = {
        "ansible_connection": "local",
        "ansible_python_interpreter": sys.executable,
        "opennebula_objects_endpoint": cloud.oned.endpoint,
        "opennebula_objects_auth_file": str(cloud.auth_file),
        "opennebula_objects_copy_folder": str(folder),
        "opennebula_objects_images": [one],
    }
    done = subprocess.run(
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
    return done.returncode, " ".join((done.stdout + done.stderr).split())


def test_a_file_is_imported_once(cloud: ModuleCloud, tmp_path: Path, file: Path) -> None:
    one = image(file, attributes={"DEV_PREFIX": "vd"}, mode="644")
    code, output = play(cloud, tmp_path, one, "--check")
    assert (code, cloud.oned.changes()) == (0, []), output
    assert "changed=1 " in output

    code, output = play(cloud, tmp_path, one)
    assert code == 0, output
    assert copies(tmp_path) == []
    made = cloud.find_object("image", "worker")
    assert made is not None
    assert made["path"].startswith(f"{tmp_path}/b2ct-image.")
    assert cloud.attributes("image", "worker")["DEV_PREFIX"] == "vd"

    names = [
        sys.executable,
        "-c",
        IMAGE_NAMES_SCRIPT,
        cloud.oned.endpoint,
        str(cloud.auth_file),
        "",
    ]
    assert json.loads(subprocess.check_output(names)) == ["worker"]

    # Neither the file nor another build of it matters from now on.
    file.unlink()
    code, output = play(cloud, tmp_path, {**one, "sha256": "0" * 64})
    assert code == 0, output
    assert "changed=0 " in output


def test_after_a_kill_the_next_run_cleans_up(
    cloud: ModuleCloud, tmp_path: Path, file: Path
) -> None:
    """Killed while it copied; and killed after the import, before the copy was removed."""
    for _ in range(2):
        left = tmp_path / "b2ct-image.killed"
        left.mkdir()
        (left / "part").write_bytes(DATA[:100])
        code, output = play(cloud, tmp_path, image(file))
        assert code == 0, output
        assert copies(tmp_path) == []
        assert len(cloud.oned.world.pool("image")) == 1


def test_a_wrong_file_is_not_imported(cloud: ModuleCloud, tmp_path: Path, file: Path) -> None:
    file.write_bytes(DATA + b"x")
    code, output = play(cloud, tmp_path, image(file))
    assert code == 2
    assert f"{file} is not the expected file: its SHA256 on the front-end is" in output
    assert cloud.find_object("image", "worker") is None


def test_an_image_made_by_hand_needs_no_file(cloud: ModuleCloud, tmp_path: Path) -> None:
    code, output = play(cloud, tmp_path, {"name": "os", "existing": True})
    assert code == 2
    assert "has existing: true, but OpenNebula does not have it" in output


def test_a_missing_cloud_image_names_the_command(cloud: ModuleCloud, tmp_path: Path) -> None:
    one = {"name": "debian-13", "datastore": "default", "cloud_image": "debian-13-cloud"}
    code, output = play(cloud, tmp_path, one)
    assert code == 2
    assert "Download it with: b2ct base fetch debian-13-cloud, or without internet" in output
