"""The verifier accepts the changes that a build makes to the base ISO, and reports all others."""

from __future__ import annotations

import pytest

from iso_builder.errors import MediaError
from iso_builder.image import Image
from iso_builder.layouts import read_medium
from iso_builder.verification import Change, verify_against_base
from tests.support.media.bases import STYLES, cached_base
from tests.support.media.iso_fixtures import PLAN

pytestmark = pytest.mark.integration


@pytest.mark.parametrize("style", STYLES)
@pytest.mark.parametrize("media_check", [True, False])
def test_built_iso_differs_from_base_only_by_expected_changes(built_iso, style, media_check):
    report = verify_against_base(built_iso(style, media_check).out, cached_base(style))
    assert report.problems == ()
    assert report.is_sound
    kinds = {change.path: change.change for change in report.changes if not change.in_fat}
    assert {path for path, kind in kinds.items() if kind is Change.ADDED} == set(PLAN.files)
    bios_boot_image = "/images/eltorito.img" if style == "el10" else "/isolinux/isolinux.bin"
    assert kinds[bios_boot_image] is Change.BOOT
    assert all(change.change is Change.CONFIG for change in report.changes if change.in_fat)
    assert report.unchanged > 20


def test_base_compared_with_itself_has_no_changes():
    base = cached_base("el10")
    report = verify_against_base(base, base)
    assert report.is_sound
    assert report.changes == ()


def problems_after_bit_flip(tmp_path, built, style, offset_of):
    """Flip one bit of a built ISO at ``offset_of(medium)``; return the verifier's problems."""
    iso = tmp_path / "x.iso"
    raw = bytearray(built(style).out.read_bytes())
    with Image(built(style).out) as image:
        raw[offset_of(read_medium(image))] ^= 1
    iso.write_bytes(raw)
    return verify_against_base(iso, cached_base(style)).problems


DAMAGES = [
    (
        "el9",
        lambda medium: medium.volume.files["/images/install.img"].offset + 1_500_000,
        "install.img is changed",
    ),
    (
        "el9",
        lambda medium: medium.fat.find("/EFI/BOOT/BOOTX64.EFI").extents[0].offset + 9000,
        "BOOTX64.EFI in",
    ),
    ("el9", lambda medium: medium.bios.offset + 3000, "boot info table"),
    ("el9", lambda medium: medium.bios.offset + 3000, "isolinux.bin is changed"),
    ("el10", lambda medium: medium.bios.offset + 3000, "eltorito.img is changed"),
    ("el7", lambda medium: 100, "boot code in the MBR"),
    ("el7", lambda medium: 446 + 4, "the MBR has other partitions"),
    ("el9", lambda medium: 1024 + 3, "the checksum of the GPT partition table"),
    ("el9", lambda medium: 1024 + 3, "the GPT has other partitions"),
    ("el10", lambda medium: 65536 + 45, "partition 1 does not show"),
]


@pytest.mark.parametrize(("style", "offset_of", "reason"), DAMAGES)
def test_flipped_bit_in_file_or_boot_structure_is_reported(
    tmp_path, built_iso, style, offset_of, reason
):
    problems = problems_after_bit_flip(tmp_path, built_iso, style, offset_of)
    assert any(reason in problem for problem in problems), problems


def test_comparison_with_base_of_other_release_reports_problems(built_iso):
    report = verify_against_base(built_iso("el9").out, cached_base("el10"))
    assert any("the layout was EL 10 and is EL 9" in problem for problem in report.problems)
    assert any("/images/eltorito.img is gone" in problem for problem in report.problems)


def test_a_missing_file_raises(tmp_path):
    with pytest.raises(MediaError, match="cannot read"):
        verify_against_base(tmp_path / "a.iso", cached_base("el9"))
