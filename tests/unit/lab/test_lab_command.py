"""Test that ``b2ct lab`` reports missing prerequisites with a remedy, and how it builds images."""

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
def _isolated_folders(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "state"))
    monkeypatch.setenv("B2CT_LAB_CACHE", str(tmp_path / "cache"))


def run_lab(*argv: str) -> Result:
    return CliRunner().invoke(main, ["lab", *argv])


def refusal_output(*argv: str) -> str:
    """Run ``b2ct lab``, expect exit code 2 without a traceback, and return the output."""
    result = run_lab(*argv)
    assert result.exit_code == 2, result.output
    assert "Traceback" not in result.output
    return result.output


@pytest.mark.parametrize(
    "argv", [("status",), ("down",), ("ssh", "node1"), ("power", "node1", "off"), ("inventory",)]
)
def test_commands_on_site_without_lab_suggest_lab_up(argv: tuple[str, ...]) -> None:
    output = refusal_output(argv[0], str(SITES / "san3"), *argv[1:])
    assert "san3 has no lab" in output
    assert f"b2ct lab up {SITES / 'san3'}" in output


@pytest.mark.parametrize(
    ("program", "package"),
    [("qemu-system-x86_64", "qemu-system-x86"), ("qemu-img", "qemu-utils"), ("zstd", "zstd")],
)
def test_up_names_missing_program_and_its_package(
    program: str, package: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    which = shutil.which
    monkeypatch.setattr(
        shutil, "which", lambda name, **options: None if name == program else which(name, **options)
    )
    output = refusal_output("up", str(SITES / "san3"))
    assert f"{program} is not installed; a lab needs it" in output
    assert f"apt install {package}" in output


def test_image_build_names_missing_mmdebstrap(monkeypatch: pytest.MonkeyPatch) -> None:
    which = shutil.which
    monkeypatch.setattr(
        shutil,
        "which",
        lambda name, **options: None if name == "mmdebstrap" else which(name, **options),
    )
    output = refusal_output("image")
    assert "to build an image, b2ct needs mmdebstrap" in output
    assert "apt install mmdebstrap" in output


def test_image_build_is_refused_without_free_space(monkeypatch: pytest.MonkeyPatch) -> None:
    usage = SimpleNamespace(total=1, used=1, free=1 << 20)
    monkeypatch.setattr(shutil, "disk_usage", lambda _: usage)
    assert "1 MiB are free" in refusal_output("image")


def test_up_is_refused_without_enough_free_memory(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(make, "free_memory_mib", lambda: 1000)
    output = refusal_output("up", str(SITES / "san3"))
    assert "3 nodes need 2688 MiB of memory, and 1000 MiB are free" in output


def test_image_recipe_hash_is_stable() -> None:
    """The hash identifies what the lab's VM image is built from, such as its package list."""
    assert image.recipe_hash() == image.recipe_hash()
    assert "pacemaker" in image.packages()


def test_added_package_changes_image_recipe_hash(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    before = image.recipe_hash()
    copy = tmp_path / "image"
    shutil.copytree(Path(image.__file__).parent / "guest_files", copy)
    with (copy / "packages.txt").open("a") as stream:
        stream.write("cowsay\n")
    monkeypatch.setattr(image, "GUEST_FILES", copy)
    assert image.recipe_hash() != before
    assert "cowsay" in image.packages()


def test_packed_root_file_system_keeps_owners_from_tar_archive(tmp_path: Path) -> None:
    """The arbitrary UID 7 and GID 8 must reach root.raw, where debugfs reads them."""
    tree = tmp_path / "tree"
    image_dir = tmp_path / "image"
    (tree / "boot").mkdir(parents=True)
    image_dir.mkdir()
    for name in ("vmlinuz-6.1", "initrd.img-6.1"):
        (tree / "boot" / name).write_text(name)
    archive = subprocess.run(
        ["tar", "-C", tree, "--owner=7", "--group=8", "--numeric-owner", "-c", "."],
        capture_output=True,
        check=True,
    )
    subprocess.run(image.pack_argv(image_dir), input=archive.stdout, check=True)
    assert sorted(path.name for path in image_dir.iterdir()) == [
        "initrd.img",
        "root.raw",
        "vmlinuz",
    ]
    stat = subprocess.run(
        ["/sbin/debugfs", "-R", "stat /boot/vmlinuz-6.1", image_dir / "root.raw"],
        capture_output=True,
        text=True,
        check=True,
    )
    assert re.search(r"User: +7 +Group: +8 ", stat.stdout)
