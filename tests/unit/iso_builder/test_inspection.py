"""The ISO inspector describes valid media correctly, and finds every injected fault."""

from __future__ import annotations

import hashlib
import shutil
import struct
import subprocess

import pytest

from iso_builder.eltorito import InfoTable, Platform
from iso_builder.errors import MediaError
from iso_builder.image import Image
from iso_builder.inspection import inspect_iso
from iso_builder.layouts import Layout, read_medium
from iso_builder.mediacheck import CheckState
from tests.support.media.bases import INFO, LAYOUTS, STYLES, cached_base, make_base
from tests.support.media.iso_fixtures import KICKSTART, PLAN

pytestmark = pytest.mark.integration


@pytest.mark.parametrize("style", STYLES)
def test_unmodified_base_isos_are_reported_without_problems(style):
    report = inspect_iso(cached_base(style), full=True)
    assert report.problems == ()
    assert report.label == INFO[style].label
    assert report.release == INFO[style].version
    assert report.media_check is CheckState.VALID
    assert [(image.platform, image.bootable) for image in report.boot_images] == [
        (Platform.BIOS, True),
        (Platform.UEFI, True),
    ]
    assert report.boot_images[0].info_table is InfoTable.VALID
    # EL 6 has an MBR without a UEFI partition, so real firmware cannot boot it from a USB key.
    impossible = [method.name for method in report.boot_methods if not method.possible]
    assert impossible == (["UEFI, as USB stick"] if style == "el6" else [])
    assert report.efi_label == "ANACONDA"
    assert (report.appended_partition is not None) == (style == "el10")
    assert report.kickstarts == ()


@pytest.mark.parametrize("style", LAYOUTS)
def test_built_isos_are_reported_without_problems(built_iso, style):
    report = inspect_iso(built_iso(style).out, full=True)
    assert report.problems == ()
    assert report.label == PLAN.label
    assert report.media_check is CheckState.VALID
    assert report.media_check_md5 == built_iso(style).media_check
    assert report.command_lines == built_iso(style).command_lines
    assert all(use.fits for use in report.labels)
    assert {use.path for use in report.kickstarts} == {entry.kickstart for entry in PLAN.entries}
    assert report.kickstarts[0].sha256 == hashlib.sha256(KICKSTART).hexdigest()
    assert report.kickstarts[0].titles == ("Install node1 of torino",)
    assert report.second_tree == (PLAN.label if style == "el10" else None)


def test_signed_and_unsigned_uefi_programs_are_recognized():
    programs = {
        entry.path: entry for entry in inspect_iso(cached_base("el9")).programs if entry.in_fat
    }
    shim = programs["/EFI/BOOT/BOOTX64.EFI"].program
    assert shim.is_signed
    assert any("Microsoft" in signer for signer in shim.signers)
    grub = programs["/EFI/BOOT/grubx64.efi"].program
    assert grub.is_program
    assert not grub.is_signed


def test_debian_iso_gets_boot_methods_but_no_layout(tmp_path):
    """b2ct knows only EL layouts. Of the four boot methods, this ISO has only BIOS from CD."""
    tree = tmp_path / "tree"
    (tree / "install.amd").mkdir(parents=True)
    (tree / "isolinux").mkdir()
    shutil.copyfile("/usr/lib/ISOLINUX/isolinux.bin", tree / "isolinux/isolinux.bin")
    iso = tmp_path / "debian.iso"
    argv = [
        "xorrisofs",
        "-quiet",
        "-o",
        iso,
        "-R",
        "-V",
        "Debian 13",
        "-b",
        "isolinux/isolinux.bin",
    ]
    argv += ["-no-emul-boot", "-boot-load-size", "4", "-boot-info-table", tree]
    subprocess.run(argv, check=True, capture_output=True)
    report = inspect_iso(iso)
    assert report.layout is None
    assert "no boot entry for UEFI" in report.layout_reason or "Debian" in report.layout_reason
    assert [method.possible for method in report.boot_methods] == [True, False, False, False]


def edited_base(tmp_path, style, change):
    """Return a copy of the base ISO after ``change(raw, medium)`` has edited its bytes."""
    iso = make_base(style, tmp_path / "x.iso")
    iso.chmod(0o644)
    with Image(iso) as image:
        medium = read_medium(image)
    raw = bytearray(iso.read_bytes())
    change(raw, medium)
    iso.write_bytes(raw)
    return iso


def flip_bit(offset):
    """Return a change that flips one bit at an offset, or at ``offset(medium)``."""

    def change(raw, medium):
        position = offset(medium) if callable(offset) else offset
        raw[position] ^= 0x10

    return change


def replace_bytes(old, new):
    """Return a change that replaces ``old`` with ``new``, which has the same length."""

    def change(raw, medium):
        assert len(old) == len(new)
        assert raw.count(old)
        raw[:] = raw.replace(old, new)

    return change


FAULTS = [
    ("el9", flip_bit(512 + 16), "checksum of the GPT header is wrong"),
    ("el9", flip_bit(2 * 512 + 40), "checksum of the GPT partition table is wrong"),
    ("el9", flip_bit(lambda medium: medium.gpt.backup * 512 + 72), "backup GPT"),
    ("el9", flip_bit(lambda medium: medium.gpt.backup * 512), "the backup GPT is missing"),
    (
        "el7",
        flip_bit(lambda medium: medium.gpt.backup * 512 + 20),
        "checksum of the backup GPT header",
    ),
    (
        "el9",
        replace_bytes(b"inst.stage2=hd:LABEL=Alma", b"inst.stage2=hd:LABEL=Elma"),
        "inst.stage2",
    ),
    ("el10", replace_bytes(b"root -l 'AlmaLinux-10", b"root -l 'ElmaLinux-10"), "search looks for"),
    (
        "el10",
        flip_bit(lambda medium: medium.gpt.partition(1).extent.offset + 32768 + 41),
        "labelled",
    ),
    (
        "el9",
        flip_bit(lambda medium: medium.volume.files["/images/install.img"].offset),
        "implanted MD5",
    ),
]


@pytest.mark.parametrize(("style", "change", "reason"), FAULTS)
def test_injected_gpt_label_and_checksum_faults_are_reported(tmp_path, style, change, reason):
    report = inspect_iso(edited_base(tmp_path, style, change), full=True)
    assert any(reason in problem for problem in report.problems), report.problems


def test_damaged_gpt_rules_out_uefi_boot_from_usb_key(tmp_path):
    """Flip a bit of the GPT header's checksum, which is at byte 16 of the second sector."""
    report = inspect_iso(edited_base(tmp_path, "el9", flip_bit(512 + 16)))
    assert [method.name for method in report.boot_methods if not method.possible] == [
        "UEFI, as USB stick"
    ]


def test_wrong_boot_info_table_is_reported(tmp_path):
    """Change a byte of the BIOS boot image, so that its info table has the wrong checksum."""

    def change(raw, medium):
        raw[medium.bios.offset + 100] ^= 1

    report = inspect_iso(edited_base(tmp_path, "el9", change))
    assert report.boot_images[0].info_table is InfoTable.WRONG
    assert "BIOS, as CD" in [method.name for method in report.boot_methods if not method.possible]


def test_wrong_boot_catalogue_checksum_is_reported(tmp_path):
    report = inspect_iso(
        edited_base(tmp_path, "el9", flip_bit(lambda medium: medium.catalog.offset + 4))
    )
    assert "the checksum of the boot catalogue is wrong" in report.problems
    assert report.layout is None


def test_menu_entry_with_missing_kickstart_is_reported(tmp_path, built_iso):
    iso = tmp_path / "x.iso"
    iso.write_bytes(
        built_iso("el9").out.read_bytes().replace(b"/b2ct/ks/node2.cfg", b"/b2ct/ks/node3.cfg")
    )
    problems = inspect_iso(iso).problems
    assert any("/b2ct/ks/node3.cfg is not on the ISO" in problem for problem in problems)


def test_media_check_entry_without_implanted_md5_is_reported(tmp_path):
    iso = make_base("el9", tmp_path / "x.iso", media_check=False)
    assert "the menu checks the medium, but no MD5 is implanted" in inspect_iso(iso).problems


def test_usb_key_larger_than_its_image_has_no_problems(tmp_path):
    iso = make_base("el10", tmp_path / "x.iso")
    with iso.open("r+b") as usb_key:
        usb_key.truncate(64 << 20)
    report = inspect_iso(iso, full=True)
    assert report.problems == ()
    assert not report.gpt.at_end


def test_remastered_el7_and_el9_keep_their_detected_layouts(built_iso):
    assert inspect_iso(built_iso("el7").out).layout is Layout.EL7_8
    assert inspect_iso(built_iso("el9").out).layout is Layout.EL9


def test_reported_mbr_partition_matches_raw_table_entry(built_iso):
    """The MBR's table starts at byte 446. The first partition is active if its status is 0x80."""
    iso = built_iso("el7").out
    report = inspect_iso(iso)
    raw = iso.read_bytes()[446:510]
    status = raw[0]
    kind = raw[4]
    start, sectors = struct.unpack_from("<II", raw, 8)
    first = report.mbr.partitions[0]
    assert (first.active, first.kind) == (status == 0x80, kind)
    assert (first.start, first.sectors) == (start, sectors)
    assert sectors * 512 == iso.stat().st_size


@pytest.mark.parametrize("name", ["missing.iso", "."])
def test_missing_file_or_folder_raises_media_error(tmp_path, name):
    with pytest.raises(MediaError):
        inspect_iso(tmp_path / name)
