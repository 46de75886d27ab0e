"""`b2ct lab` refuses what cannot work here, and says what to do."""

from __future__ import annotations

import re
import shutil
import subprocess
from pathlib import Path
from types import SimpleNamespace

import pytest
from click.testing import CliRunner, Result

from b2ct.cli import main
from b2ct.lab import image, make

SITES = Path(__file__).resolve().parents[2] / "lab/sites"


@pytest.fixture(autouse=True)
def _own_folders(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "state"))
    monkeypatch.setenv("B2CT_LAB_CACHE", str(tmp_path / "cache"))


def b2ct(*words: str) -> Result:
    return CliRunner().invoke(main, ["lab", *words])


def refused(*words: str) -> str:
    done = b2ct(*words)
    assert done.exit_code == 2, done.output
    assert "Traceback" not in done.output
    return done.output


@pytest.mark.parametrize(
    "words", [("status",), ("down",), ("ssh", "node1"), ("power", "node1", "off"), ("inventory",)]
)
def test_a_site_without_a_lab(words: tuple[str, ...]) -> None:
    told = refused(words[0], str(SITES / "san3"), *words[1:])
    assert "san3 has no lab" in told
    assert f"b2ct lab up {SITES / 'san3'}" in told


@pytest.mark.parametrize(
    ("program", "package"),
    [("qemu-system-x86_64", "qemu-system-x86"), ("qemu-img", "qemu-utils"), ("zstd", "zstd")],
)
def test_a_missing_program(program: str, package: str, monkeypatch: pytest.MonkeyPatch) -> None:
    which = shutil.which
    monkeypatch.setattr(
        shutil, "which", lambda name, **more: None if name == program else which(name, **more)
    )
    told = refused("up", str(SITES / "san3"))
    assert f"{program} is not installed; a lab needs it" in told
    assert f"apt install {package}" in told


def test_no_mmdebstrap(monkeypatch: pytest.MonkeyPatch) -> None:
    which = shutil.which
    monkeypatch.setattr(
        shutil, "which", lambda name, **more: None if name == "mmdebstrap" else which(name, **more)
    )
    told = refused("image")
    assert "to build an image, b2ct needs mmdebstrap" in told
    assert "apt install mmdebstrap" in told


def test_no_room(monkeypatch: pytest.MonkeyPatch) -> None:
    usage = SimpleNamespace(total=1, used=1, free=1 << 20)
    monkeypatch.setattr(shutil, "disk_usage", lambda _: usage)
    assert "1 MiB are free" in refused("image")


def test_no_memory(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(make, "free_memory_mib", lambda: 1000)
    told = refused("up", str(SITES / "san3"))
    assert "3 nodes need 2688 MiB of memory, and 1000 MiB are free" in told


def test_the_same_recipe_has_the_same_name() -> None:
    assert image.recipe_hash() == image.recipe_hash()
    assert "pacemaker" in image.packages()


def test_another_recipe_is_another_image(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    before = image.recipe_hash()
    copy = tmp_path / "image"
    shutil.copytree(Path(image.__file__).parent / "guest_files", copy)
    with (copy / "packages.txt").open("a") as stream:
        stream.write("cowsay\n")
    monkeypatch.setattr(image, "GUEST_FILES", copy)
    assert image.recipe_hash() != before
    assert "cowsay" in image.packages()


def test_the_image_is_a_file_system_with_the_owners_of_the_system(tmp_path: Path) -> None:
    tree = tmp_path / "tree"
    result = tmp_path / "image"
    (tree / "boot").mkdir(parents=True)
    result.mkdir()
    for name in ("vmlinuz-6.1", "initrd.img-6.1"):
        (tree / "boot" / name).write_text(name)
    archive = subprocess.run(
        ["tar", "-C", tree, "--owner=7", "--group=8", "--numeric-owner", "-c", "."],
        capture_output=True,
        check=True,
    )
    subprocess.run(image.pack_argv(result), input=archive.stdout, check=True)
    assert sorted(path.name for path in result.iterdir()) == ["initrd.img", "root.raw", "vmlinuz"]
    stat = subprocess.run(
        ["/sbin/debugfs", "-R", "stat /boot/vmlinuz-6.1", result / "root.raw"],
        capture_output=True,
        text=True,
        check=True,
    )
    assert re.search(r"User: +7 +Group: +8 ", stat.stdout)
