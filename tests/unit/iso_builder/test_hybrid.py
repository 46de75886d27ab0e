"""A hybrid ISO from single files, read by xorriso and mtools."""

from __future__ import annotations

import random
import re
import subprocess
from pathlib import Path

import pytest

from iso_builder import syslinux
from iso_builder.errors import MediaError
from iso_builder.hybrid import build_iso_from_files
from iso_builder.plan import BootEntry, MediaPlan
from iso_builder.programs import run_program

PLAN = MediaPlan("SITE-CD", "Site", (BootEntry("auto", "Install"),), {"/b2ct/text": b"text\n"})
#: The last one is longer than what is taken from xorriso, and no multiple of a block.
SIZES = {"/vmlinuz": 3000, "/initrd.img": 0, "/b2ct/debian-13/system.squashfs": (12 << 20) + 1}


def build(folder: Path) -> dict[str, Path]:
    sources = folder / "a=b c\\d"
    sources.mkdir(exist_ok=True)
    files = {path: sources / Path(path).name for path in SIZES}
    for path, file in files.items():
        file.write_bytes(random.Random(path).randbytes(SIZES[path]))
    loaders = {"/EFI/BOOT/BOOTX64.EFI": files["/vmlinuz"]}
    build_iso_from_files(
        files, loaders, folder / "x.iso", PLAN,
        kernel="/vmlinuz", initrd="/initrd.img", grub_config="/EFI/debian/grub.cfg",
    )  # fmt: skip
    return files


def test_other_programs_read_all_of_it(tmp_path: Path) -> None:
    files = build(tmp_path)
    iso = tmp_path / "x.iso"
    tree = tmp_path / "tree"
    extract = ["xorriso", "-osirrox", "on", "-indev", iso, "-extract", "/", tree]
    subprocess.run(extract, check=True, capture_output=True)
    for path, file in files.items():
        assert (tree / path.lstrip("/")).read_bytes() == file.read_bytes(), path
    assert (tree / "b2ct/text").read_bytes() == b"text\n"
    report = run_program(["xorriso", "-indev", str(iso), "-report_system_area", "plain"])
    whole, efi = re.findall(r"MBR partition +: +\d +(\w+) +(\w+) +(\d+) +(\d+)", report)
    assert whole == ("0x80", "0x00", "0", str(iso.stat().st_size // 512))
    assert efi[1] == "0xef" and re.search(r"MBR partition path *: +2 +/EFI/efiboot.img", report)
    menu = run_program(["mcopy", "-i", f"{iso}@@{int(efi[2]) * 512}", "::EFI/debian/grub.cfg", "-"])
    assert menu == (tree / "EFI/debian/grub.cfg").read_text() and "-l 'SITE-CD'" in menu
    assert iso.stat().st_mode & 0o077 == 0
    first = iso.read_bytes()
    build(tmp_path)
    assert iso.read_bytes() == first


def test_a_missing_isolinux_is_named(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(syslinux, "_ISOLINUX_FOLDERS", ((tmp_path, tmp_path),))
    with pytest.raises(MediaError) as caught:
        build(tmp_path)
    assert "packages isolinux" in caught.value.hint and not (tmp_path / "x.iso").exists()
