"""Test inspecting USB key images: how they boot, and which references are broken."""

from __future__ import annotations

import hashlib
import json
import struct
from pathlib import Path

import pytest

from iso_builder.errors import MediaError
from iso_builder.key import PARTITION_OFFSET
from iso_builder.keyinspect import KeyReport, inspect_key
from iso_builder.oemdrv import build_oemdrv
from iso_builder.plan import BootEntry, MediaPlan
from iso_builder.programs import run_program
from iso_builder.usb import build_usb_image
from tests.support.media.bases import make_base

KICKSTART = b"# kickstart\n"


def manifest_json(content: bytes, path: str) -> bytes:
    return json.dumps({"kickstarts": {path: hashlib.sha256(content).hexdigest()}}).encode()


@pytest.fixture(scope="module")
def usb_key_image(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Return a valid USB key image with one kickstart and a manifest."""
    folder = tmp_path_factory.mktemp("key")
    base = make_base("el9", folder / "base.iso")
    plan = MediaPlan(
        label="B2CT-KEY",
        title="b2ct: site t",
        entries=(BootEntry("b2ct-auto", "Install", "/b2ct/t.ks"),),
        files={
            "/b2ct/t.ks": KICKSTART,
            "/b2ct/manifest.json": manifest_json(KICKSTART, "/b2ct/t.ks"),
        },
    )
    build_usb_image(base, folder / "key.img", plan)
    return folder / "key.img"


def inspect_patched(usb_key_image: Path, tmp_path: Path, offset: int, data: bytes) -> KeyReport:
    """Inspect a copy of the image in which ``data`` was written at ``offset``."""
    copy = tmp_path / "altered.img"
    content = bytearray(usb_key_image.read_bytes())
    content[offset : offset + len(data)] = data
    copy.write_bytes(content)
    return inspect_key(copy)


def test_valid_usb_key_reports_boot_loaders_menus_and_kickstart(usb_key_image: Path) -> None:
    report = inspect_key(usb_key_image)
    assert report.problems == ()
    assert report.bios
    assert report.uefi == ("/EFI/BOOT/BOOTX64.EFI",)
    assert (report.label, report.fat_bits, report.oemdrv) == ("B2CT-KEY", 32, False)
    assert {menu.path for menu in report.menus} >= {
        "/EFI/BOOT/grub.cfg",
        "/syslinux/syslinux.cfg",
    }
    for menu in report.menus:
        assert any("inst.ks=hd:LABEL=B2CT-KEY:/b2ct/t.ks" in line for _, line in menu.command_lines)
    (text,) = report.texts
    assert (text.path, text.in_manifest) == ("/b2ct/t.ks", True)


def test_oemdrv_usb_key_is_recognized_without_problems(tmp_path: Path) -> None:
    """This USB key has no manifest, so its kickstart's ``in_manifest`` is None."""
    build_oemdrv(tmp_path / "o.img", {"/ks.cfg": KICKSTART}, kind="stick")
    report = inspect_key(tmp_path / "o.img")
    assert report.oemdrv
    assert not report.bios
    assert report.problems == ()
    assert report.texts[0].in_manifest is None


def test_kickstart_that_differs_from_manifest_is_reported(
    usb_key_image: Path, tmp_path: Path
) -> None:
    offset = usb_key_image.read_bytes().index(KICKSTART)
    report = inspect_patched(usb_key_image, tmp_path, offset, b"X")
    assert report.problems == ("/b2ct/t.ks differs from the manifest",)


def test_wrong_volume_label_in_menu_is_reported(usb_key_image: Path, tmp_path: Path) -> None:
    content = usb_key_image.read_bytes()
    offset = content.index(b"inst.ks=hd:LABEL=B2CT-KEY") + len(b"inst.ks=hd:LABEL=")
    report = inspect_patched(usb_key_image, tmp_path, offset, b"B2CT-KEX")
    assert len(report.problems) == 1
    assert "names a volume 'B2CT-KEX', the USB key is 'B2CT-KEY'" in report.problems[0]


def test_missing_kickstart_is_reported(usb_key_image: Path, tmp_path: Path) -> None:
    content = usb_key_image.read_bytes()
    offset = content.index(b":/b2ct/t.ks") + len(b":/b2ct/")
    report = inspect_patched(usb_key_image, tmp_path, offset, b"u")
    assert len(report.problems) == 1
    assert "/b2ct/u.ks is not on the USB key" in report.problems[0]


def test_labels_of_boot_sector_and_backup_are_compared(usb_key_image: Path, tmp_path: Path) -> None:
    """Overwrite only the label in the FAT32 boot sector, at byte 71."""
    report = inspect_patched(usb_key_image, tmp_path, PARTITION_OFFSET + 71, b"OTHER      ")
    assert "the boot sector says label 'OTHER', the root folder 'B2CT-KEY'" in report.problems
    assert "the backup boot sector differs from the boot sector" in report.problems


@pytest.mark.parametrize(
    ("content", "message"),
    [
        (b"", "has no partition table"),
        (b"\0" * 4096, "has no partition table"),
        (b"\0" * 510 + b"\x55\xaa", "its first partition is not FAT"),
        (
            b"\0" * 450 + b"\x0c\0\0\0" + struct.pack("<II", 2048, 100) + b"\0" * 48 + b"\x55\xaa",
            "its partition begins after its end",
        ),
    ],
)
def test_image_without_fat_partition_is_refused(
    content: bytes, message: str, tmp_path: Path
) -> None:
    image = tmp_path / "x.img"
    image.write_bytes(content)
    with pytest.raises(MediaError, match=message):
        inspect_key(image)


def test_truncated_usb_key_image_is_reported(usb_key_image: Path, tmp_path: Path) -> None:
    truncated = tmp_path / "cut.img"
    truncated.write_bytes(usb_key_image.read_bytes()[: 8 << 20])
    report = inspect_key(truncated)
    assert any("after the image" in problem for problem in report.problems)


def test_missing_image_file_raises_media_error(tmp_path: Path) -> None:
    with pytest.raises(MediaError, match="No such file"):
        inspect_key(tmp_path / "none.img")


def test_menu_over_4_mib_is_reported_and_not_read(usb_key_image: Path, tmp_path: Path) -> None:
    """The other menus are still listed."""
    copy = tmp_path / "copy.img"
    copy.write_bytes(usb_key_image.read_bytes())
    run_program(
        ["mcopy", "-i", f"{copy}@@{PARTITION_OFFSET}", "-", "::/EFI/BOOT/extra.cfg"],
        {"MTOOLS_SKIP_CHECK": "1"},
        content=bytes(5 << 20),
    )
    report = inspect_key(copy)
    assert report.problems == (
        "/EFI/BOOT/extra.cfg is larger than 4 MiB, which no boot menu, manifest or kickstart is",
    )
    assert "/EFI/BOOT/grub.cfg" in {menu.path for menu in report.menus}
