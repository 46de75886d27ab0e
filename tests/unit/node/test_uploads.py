"""b2ct-uploads against the oned mock; tests/opennebula/real_images.py uses the real drivers."""

from __future__ import annotations

import os
import socket
import subprocess
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from xml.etree import ElementTree

import pytest

from b2ct.shared.node.programs.uploads import ABANDONED_AFTER_S, TMPDIR_LINK
from tests.support.doubles.oned import Oned
from tests.support.node.node_programs import install_program, oned_replacements
from tests.support.opennebula.client import Client
from tests.support.opennebula.fixtures import make_oned
from tests.support.waiting import until

__all__ = ["make_oned"]  # for pytest

pytestmark = pytest.mark.integration


class UploadsFrontend(Client):
    """A front-end whose datastores folder is a symlink to a volume."""

    def __init__(self, oned: Oned, folder: Path) -> None:
        super().__init__(oned)
        self.link = folder / "tmpdir"
        self.datastores = folder / "datastores"
        self.uploads = folder / "volume/.b2ct-uploads"
        self.uploads.parent.mkdir()
        self.datastores.symlink_to("volume")
        self.auth_file = folder / "one_auth"
        self.install(oned.endpoint)

    def install(self, endpoint: str) -> None:
        replacements = oned_replacements(endpoint, self.auth_file) | {
            str(TMPDIR_LINK): str(self.link)
        }
        self.program = install_program("uploads", self.link.with_name("b2ct-uploads"), replacements)

    def run(self, command: str) -> subprocess.CompletedProcess[str]:
        argv = [str(self.program), command, str(self.datastores)]
        return subprocess.run(argv, capture_output=True, text=True, check=False)

    def upload(self, name: str, age_s: int = 0) -> Path:
        """Create an uploaded file of the given age, and return its path through the symlink."""
        (self.link / name).touch()
        set_age(self.link / name, age_s)
        return self.link / name

    def field(self, kind: str, object_id: int, xml_path: str) -> str | None:
        """Return one field from the XML of an oned object."""
        return ElementTree.fromstring(self(f"one.{kind}.info", object_id)).findtext(xml_path)


def set_age(path: Path, age_s: int) -> None:
    os.utime(path, (time.time() - age_s,) * 2, follow_symlinks=False)


@pytest.fixture
def frontend(make_oned: Callable[..., Oned], tmp_path: Path) -> Iterator[UploadsFrontend]:
    with make_oned() as oned:
        yield UploadsFrontend(oned, tmp_path)


def test_link_creates_a_private_upload_folder_on_the_datastore_volume(
    frontend: UploadsFrontend,
) -> None:
    assert frontend.run("link").returncode == 0
    assert frontend.link.readlink() == frontend.uploads
    assert frontend.uploads.stat().st_mode & 0o777 == 0o700


def test_tidy_removes_only_imported_and_abandoned_uploads(frontend: UploadsFrontend) -> None:
    """``waiting`` is old, but oned is still importing it. ``arriving`` is a minute old.

    Image state 1 is READY. An old folder is removed with its content.
    """
    frontend.run("link")
    image = frontend("one.image.allocate", f'NAME=a\nPATH="{frontend.upload("imported")}"', 1)
    until("it is ready", lambda: frontend.field("image", image, "STATE") == "1")
    frontend.oned.world.image_delay = 600
    waiting = frontend.upload("waiting", 2 * ABANDONED_AFTER_S)
    frontend("one.image.allocate", f'NAME=b\nPATH="{waiting}"', 1)
    frontend.upload("arriving", 60)
    frontend.upload("abandoned", 2 * ABANDONED_AFTER_S)
    (frontend.link / "pieces").mkdir()
    frontend.upload("pieces/1")
    set_age(frontend.link / "pieces", 2 * ABANDONED_AFTER_S)
    assert frontend.run("tidy").returncode == 0
    assert {file.name for file in frontend.uploads.iterdir()} == {"waiting", "arriving"}


def test_crafted_image_path_or_symlink_makes_tidy_remove_no_other_file(
    frontend: UploadsFrontend,
) -> None:
    """``tidy`` removes an upload once its image is imported, but users choose the PATH.

    Image state 4 is LOCKED, which lasts during the import.
    """
    frontend.run("link")
    disk = frontend.uploads.with_name("disk")
    disk.touch()
    frontend.upload("arriving")
    for index, path in enumerate(
        (f"{frontend.link}/../disk", f"{frontend.link}/*", "/srv/arriving")
    ):
        frontend("one.image.allocate", f'NAME=i{index}\nPATH="{path}"', 1)
    until("they are ready", lambda: "<STATE>4<" not in frontend("one.imagepool.info", -2, -1, -1))
    (frontend.link / "link").symlink_to(frontend.uploads.parent)
    set_age(frontend.link / "link", 2 * ABANDONED_AFTER_S)
    assert frontend.run("tidy").returncode == 0
    assert disk.exists()
    assert [file.name for file in frontend.uploads.iterdir()] == ["arriving"]


def test_symlinked_upload_folder_is_not_cleaned(frontend: UploadsFrontend, tmp_path: Path) -> None:
    """The link points to the folder of one_auth, which is old enough to look abandoned."""
    set_age(frontend.auth_file, 2 * ABANDONED_AFTER_S)
    frontend.uploads.symlink_to(tmp_path)
    assert "is a link" in frontend.run("tidy").stderr
    assert frontend.auth_file.exists()


def test_uploads_fall_back_to_var_tmp_while_the_volume_is_missing(
    frontend: UploadsFrontend,
) -> None:
    frontend.uploads.parent.rmdir()
    result = frontend.run("link")
    assert result.returncode == 0 and "uploads go to /var/tmp" in result.stderr
    assert frontend.link.readlink() == Path("/var/tmp")
    frontend.uploads.parent.mkdir()
    frontend.run("tidy")
    assert frontend.link.readlink() == frontend.uploads


def test_tidy_removes_nothing_while_oned_is_unreachable_or_refuses_login(
    frontend: UploadsFrontend,
) -> None:
    frontend.run("link")
    upload = frontend.upload("waiting", 2 * ABANDONED_AFTER_S)
    frontend.auth_file.write_text("oneadmin:wrong\n")
    assert frontend.run("tidy").returncode == os.EX_TEMPFAIL
    with socket.socket() as closed_port:
        closed_port.bind(("127.0.0.1", 0))
        frontend.install(f"http://127.0.0.1:{closed_port.getsockname()[1]}/RPC2")
        assert frontend.run("tidy").returncode == os.EX_TEMPFAIL
    assert upload.exists()


def run_with_read_only_folder(
    folder: Path, frontend: UploadsFrontend, command: str
) -> subprocess.CompletedProcess[str]:
    """Run a b2ct-uploads command in a mount namespace in which ``folder`` is read-only."""
    script = 'mount --bind -o ro "$0" "$0" && exec "$@"'
    argv = [
        "unshare",
        "-rm",
        "sh",
        "-c",
        script,
        folder,
        frontend.program,
        command,
        frontend.datastores,
    ]
    return subprocess.run(argv, capture_output=True, text=True, check=False)


def test_uploads_fall_back_to_var_tmp_if_the_volume_is_read_only(frontend: UploadsFrontend) -> None:
    frontend.run("link")
    assert run_with_read_only_folder(frontend.uploads, frontend, "link").returncode == 0
    assert frontend.link.readlink() == Path("/var/tmp")


def test_tidy_continues_after_an_upload_that_cannot_be_removed(frontend: UploadsFrontend) -> None:
    frontend.run("link")
    stuck = frontend.uploads / "stuck"
    stuck.mkdir()
    set_age(stuck, 2 * ABANDONED_AFTER_S)
    frontend.upload("abandoned", 2 * ABANDONED_AFTER_S)
    result = run_with_read_only_folder(stuck, frontend, "tidy")
    assert result.returncode == 0 and "cannot remove stuck" in result.stdout
    assert list(frontend.uploads.iterdir()) == [stuck]
