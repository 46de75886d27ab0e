"""b2ct-uploads with the double of oned; tests/opennebula/real_user.py has the real drivers."""

from __future__ import annotations

import os
import socket
import subprocess
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from xml.etree import ElementTree

import pytest

from b2ct.node.programs.uploads import ABANDONED_AFTER_S, TMPDIR_LINK
from tests.support.doubles.oned import Oned
from tests.support.node.node_programs import install_program, oned_replacements
from tests.support.opennebula.client import Client
from tests.support.opennebula.fixtures import make_oned
from tests.support.waiting import until

__all__ = ["make_oned"]  # for pytest

pytestmark = pytest.mark.integration


class Front(Client):
    """A front-end whose folder of datastores is a link to a volume."""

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
        place = oned_replacements(endpoint, self.auth_file) | {str(TMPDIR_LINK): str(self.link)}
        self.program = install_program("uploads", self.link.with_name("b2ct-uploads"), place)

    def run(self, command: str) -> subprocess.CompletedProcess[str]:
        argv = [str(self.program), command, str(self.datastores)]
        return subprocess.run(argv, capture_output=True, text=True, check=False)

    def upload(self, name: str, age_s: int = 0) -> Path:
        (self.link / name).touch()
        make_older(self.link / name, age_s)
        return self.link / name

    def field(self, kind: str, number: int, path: str) -> str | None:
        return ElementTree.fromstring(self(f"one.{kind}.info", number)).findtext(path)


def make_older(path: Path, age_s: int) -> None:
    os.utime(path, (time.time() - age_s,) * 2, follow_symlinks=False)


@pytest.fixture
def front(make_oned: Callable[..., Oned], tmp_path: Path) -> Iterator[Front]:
    with make_oned() as oned:
        yield Front(oned, tmp_path)


def test_the_folder_is_private_and_on_the_volume(front: Front) -> None:
    assert front.run("link").returncode == 0
    assert front.link.readlink() == front.uploads
    assert front.uploads.stat().st_mode & 0o777 == 0o700


def test_each_datastore_of_images_or_files_gets_the_folder_once(front: Front) -> None:
    front("one.datastore.update", 2, 'SAFE_DIRS="/srv /former/.b2ct-uploads/"', 1)
    assert front.run("tidy").stdout.count("accepts uploads") == 2
    assert front.field("datastore", 1, "TEMPLATE/SAFE_DIRS") == f"/var/tmp {front.uploads}/"
    assert front.field("datastore", 2, "TEMPLATE/SAFE_DIRS") == f"/srv {front.uploads}/"
    assert front.run("tidy").stdout == ""


def test_only_imported_and_abandoned_uploads_go(front: Front) -> None:
    front.run("link")
    image = front("one.image.allocate", f'NAME=a\nPATH="{front.upload("imported")}"', 1)
    until("it is ready", lambda: front.field("image", image, "STATE") == "1")
    front.oned.world.image_delay = 600
    waiting = front.upload("waiting", 2 * ABANDONED_AFTER_S)
    front("one.image.allocate", f'NAME=b\nPATH="{waiting}"', 1)
    front.upload("arriving", 60)
    front.upload("abandoned", 2 * ABANDONED_AFTER_S)
    (front.link / "pieces").mkdir()
    front.upload("pieces/1")
    make_older(front.link / "pieces", 2 * ABANDONED_AFTER_S)
    assert front.run("tidy").returncode == 0
    assert {file.name for file in front.uploads.iterdir()} == {"waiting", "arriving"}


def test_an_image_s_path_removes_nothing_elsewhere(front: Front) -> None:
    front.run("link")
    disk = front.uploads.with_name("disk")
    disk.touch()
    front.upload("arriving")
    for number, path in enumerate((f"{front.link}/../disk", f"{front.link}/*", "/srv/arriving")):
        front("one.image.allocate", f'NAME=i{number}\nPATH="{path}"', 1)
    until("they are ready", lambda: "<STATE>4<" not in front("one.imagepool.info", -2, -1, -1))
    (front.link / "link").symlink_to(front.uploads.parent)
    make_older(front.link / "link", 2 * ABANDONED_AFTER_S)
    assert front.run("tidy").returncode == 0
    assert disk.exists()
    assert [file.name for file in front.uploads.iterdir()] == ["arriving"]


def test_a_link_in_place_of_the_folder_is_neither_cleaned_nor_made_safe(
    front: Front, tmp_path: Path
) -> None:
    make_older(front.auth_file, 2 * ABANDONED_AFTER_S)
    front.uploads.symlink_to(tmp_path)
    assert "is a link" in front.run("tidy").stderr
    assert front.auth_file.exists()
    assert front.field("datastore", 1, "TEMPLATE/SAFE_DIRS") == "/var/tmp"


def test_without_the_volume_the_web_interface_still_starts(front: Front) -> None:
    front.uploads.parent.rmdir()
    done = front.run("link")
    assert done.returncode == 0 and "uploads go to /var/tmp" in done.stderr
    assert front.link.readlink() == Path("/var/tmp")
    front.uploads.parent.mkdir()
    front.run("tidy")
    assert front.link.readlink() == front.uploads


def test_while_oned_is_silent_everything_stays(front: Front) -> None:
    front.run("link")
    upload = front.upload("waiting", 2 * ABANDONED_AFTER_S)
    front.auth_file.write_text("oneadmin:wrong\n")
    assert front.run("tidy").returncode == os.EX_TEMPFAIL
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        front.install(f"http://127.0.0.1:{closed.getsockname()[1]}/RPC2")
        assert front.run("tidy").returncode == os.EX_TEMPFAIL
    assert upload.exists()


def with_read_only(folder: Path, front: Front, command: str) -> subprocess.CompletedProcess[str]:
    script = 'mount --bind -o ro "$0" "$0" && exec "$@"'
    argv = ["unshare", "-rm", "sh", "-c", script, folder, front.program, command, front.datastores]
    return subprocess.run(argv, capture_output=True, text=True, check=False)


def test_a_read_only_volume_gets_no_uploads(front: Front) -> None:
    front.run("link")
    assert with_read_only(front.uploads, front, "link").returncode == 0
    assert front.link.readlink() == Path("/var/tmp")


def test_an_upload_that_cannot_be_removed_holds_up_nothing_else(front: Front) -> None:
    front.run("link")
    stuck = front.uploads / "stuck"
    stuck.mkdir()
    make_older(stuck, 2 * ABANDONED_AFTER_S)
    front.upload("abandoned", 2 * ABANDONED_AFTER_S)
    done = with_read_only(stuck, front, "tidy")
    assert done.returncode == 0 and "cannot remove stuck" in done.stdout
    assert list(front.uploads.iterdir()) == [stuck]
    assert "accepts uploads" in done.stdout
