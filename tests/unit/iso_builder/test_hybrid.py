"""Test a hybrid ISO built from loose files, with xorriso and mtools."""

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
#: The last file is longer than the part that is read from xorriso, and is not a multiple of the
#: block size.
FILE_SIZES = {"/vmlinuz": 3000, "/initrd.img": 0, "/b2ct/debian-13/system.squashfs": (12 << 20) + 1}


def build_hybrid_iso(folder: Path) -> dict[str, Path]:
    """Build x.iso in the folder from random files; return the source files by ISO path."""
    sources = folder / "a=b c\\d"
    sources.mkdir(exist_ok=True)
    files = {path: sources / Path(path).name for path in FILE_SIZES}
    for path, file in files.items():
        file.write_bytes(random.Random(path).randbytes(FILE_SIZES[path]))
    loaders = {"/EFI/BOOT/BOOTX64.EFI": files["/vmlinuz"]}
    build_iso_from_files(
        files, loaders, folder / "x.iso", PLAN,
        kernel="/vmlinuz", initrd="/initrd.img", grub_config="/EFI/debian/grub.cfg",
    )  # fmt: skip
    return files


def test_hybrid_iso_is_readable_by_xorriso_and_mtools_and_reproducible(tmp_path: Path) -> None:
    """Each MBR partition in xorriso's report is (status, type, first sector, sectors)."""
    files = build_hybrid_iso(tmp_path)
    iso = tmp_path / "x.iso"
    tree = tmp_path / "tree"
    extract = ["xorriso", "-osirrox", "on", "-indev", iso, "-extract", "/", tree]
    subprocess.run(extract, check=True, capture_output=True)
    for path, file in files.items():
        assert (tree / path.lstrip("/")).read_bytes() == file.read_bytes(), path
    assert (tree / "b2ct/text").read_bytes() == b"text\n"
    report = run_program(["xorriso", "-indev", str(iso), "-report_system_area", "plain"])
    iso_partition, efi_partition = re.findall(
        r"MBR partition +: +\d +(\w+) +(\w+) +(\d+) +(\d+)", report
    )
    assert iso_partition == ("0x80", "0x00", "0", str(iso.stat().st_size // 512))
    assert efi_partition[1] == "0xef" and re.search(
        r"MBR partition path *: +2 +/EFI/efiboot.img", report
    )
    menu = run_program(
        ["mcopy", "-i", f"{iso}@@{int(efi_partition[2]) * 512}", "::EFI/debian/grub.cfg", "-"]
    )
    assert menu == (tree / "EFI/debian/grub.cfg").read_text() and "-l 'SITE-CD'" in menu
    assert iso.stat().st_mode & 0o077 == 0
    first_build = iso.read_bytes()
    build_hybrid_iso(tmp_path)
    assert iso.read_bytes() == first_build


def test_missing_isolinux_is_reported_with_its_package(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(syslinux, "_ISOLINUX_FOLDERS", ((tmp_path, tmp_path),))
    with pytest.raises(MediaError) as caught:
        build_hybrid_iso(tmp_path)
    assert "packages isolinux" in caught.value.hint and not (tmp_path / "x.iso").exists()
