"""Test built ISOs with the standard tools that read them."""

from __future__ import annotations

import hashlib
import re
import subprocess
from dataclasses import replace

import pytest

from iso_builder.build import build_iso
from iso_builder.errors import MediaError
from iso_builder.image import Image
from iso_builder.layouts import Layout, read_medium
from iso_builder.volume import read_volume
from tests.support.media.bases import LAYOUTS, STYLES, cached_base, make_base
from tests.support.media.iso_fixtures import KICKSTART, PLAN

pytestmark = pytest.mark.integration

LAYOUT_BY_STYLE = {
    "el6": Layout.EL6,
    "el7": Layout.EL7_8,
    "el8": Layout.EL7_8,
    "el9": Layout.EL9,
    "el10": Layout.EL10,
}


def run_tool(*argv, code=0):
    """Run a program, assert its exit code, and return its stdout and stderr."""
    result = subprocess.run(argv, capture_output=True, text=True, check=False)
    assert result.returncode == code, result.stderr
    return result.stdout + result.stderr


def sha256(path):
    return hashlib.sha256(path.read_bytes()).hexdigest()


def read_fat_file(iso, offset, path):
    """Read a file with mtools from the FAT image at ``offset`` in the ISO."""
    argv = ["mtype", "-i", f"{iso}@@{offset}", f"::{path}"]
    return subprocess.run(
        argv, capture_output=True, check=True, env={"MTOOLS_SKIP_CHECK": "1"}
    ).stdout


@pytest.mark.parametrize("style", STYLES)
def test_checkisomd5_passes(built_iso, style):
    """The checksum is in the 512 bytes at offset 883 of the volume descriptor, in block 16."""
    result = built_iso(style)
    assert "PASS" in run_tool("checkisomd5", result.out)
    assert re.fullmatch("[0-9a-f]{32}", result.media_check)
    # b2ct has its own implementation of the checksum; implantisomd5 must write the same bytes.
    implanted = result.out.read_bytes()[16 * 2048 :][883 : 883 + 512]
    copy = result.out.with_suffix(".ref")
    copy.write_bytes(result.out.read_bytes())
    try:
        run_tool("implantisomd5", "--force", copy)
        assert copy.read_bytes()[16 * 2048 :][883 : 883 + 512] == implanted
    finally:
        copy.unlink()


@pytest.mark.parametrize("style", STYLES)
def test_without_media_check_iso_has_no_checksum_and_no_check_entry(built_iso, style):
    result = built_iso(style, False)
    assert result.media_check is None
    assert "No checksum information" in run_tool("checkisomd5", result.out, code=1)
    assert b"ISO MD5SUM" not in result.out.read_bytes()
    assert result.command_lines
    assert not [line for line in result.command_lines if "rd.live.check" in line.text]


def xorriso_report(iso):
    text = run_tool("xorriso", "-indev", iso, "-report_system_area", "plain")
    text += run_tool("xorriso", "-indev", iso, "-report_el_torito", "plain")
    return text


@pytest.mark.parametrize("style", LAYOUTS)
def test_boot_structures_are_those_of_the_base(built_iso, style):
    """Compare xorriso's reports on El Torito and the partitions, without the block addresses."""
    before = xorriso_report(cached_base(style))
    after = xorriso_report(built_iso(style).out)

    def boot_structure(report):
        report = report.replace("cyl-align-off", "cyl-align-on")  # padding makes the copy aligned
        kept = re.findall(
            r"(?m)^(?:System area summary|El Torito (?:boot img|img path|img opts)).*", report
        )
        return [re.sub(r"\s+\d+$", "", line) for line in kept]

    assert len(boot_structure(before)) >= 4
    assert boot_structure(after) == boot_structure(before)
    for pattern in (
        r"GPT disk GUID.*",
        r"GPT type GUID.*",
        r"Partition offset.*",
    ):
        expected = re.findall(pattern, before)
        # xorriso pads the end of the EL 10 base with a third partition, which the copy does not
        # need.
        assert re.findall(pattern, after)[:1] == expected[:1]


@pytest.mark.parametrize("style", ["el7", "el9", "el10"])
def test_sgdisk_finds_no_more_gpt_problems_than_in_base(built_iso, style):
    def problems(iso):
        result = subprocess.run(["sgdisk", "-v", iso], capture_output=True, text=True, check=False)
        text = result.stdout + result.stderr
        return set(re.findall(r"(?m)^(?:Problem|Warning|Caution).*|No problems found", text)), text

    before, _ = problems(cached_base(style))
    after, text = problems(built_iso(style).out)
    # Isohybrid partitions overlap by design; the build must not add other problems.
    assert {re.sub(r"\d+", "N", line) for line in after} == {
        re.sub(r"\d+", "N", line) for line in before
    }
    assert "damaged" not in text
    assert "CRC" not in text


@pytest.mark.parametrize("style", STYLES)
def test_every_copy_of_the_boot_menu_is_edited(built_iso, style):
    """Menus exist both in the ISO's file tree and in its EFI boot image (``in_fat``).

    Each menu that is in use gets b2ct's entries, and no menu keeps the old label.
    """
    result = built_iso(style)
    with Image(result.out) as image:
        assert read_medium(image).layout is LAYOUT_BY_STYLE[style]
        medium = read_medium(image)
        uefi_offset = medium.uefi.offset
    active_configs = [config for config in medium.configs if not config.is_dead]
    assert [config for config in active_configs if config.in_fat]
    assert [config for config in active_configs if not config.in_fat]
    argument = "ks" if style == "el6" else "inst.ks"
    for config in active_configs:
        assert f" {argument}=hd:LABEL=B2CT-TORINO:/b2ct/ks/node1.cfg" in config.text
        assert "Install node2 of torino" in config.text
        assert medium.volume.label == "B2CT-TORINO"
        if config.in_fat:
            assert read_fat_file(result.out, uefi_offset, config.path).decode() == config.text
        else:
            extracted = result.out.with_suffix(".txt")
            run_tool("osirrox", "-indev", result.out, "-extract", config.path, extracted)
            assert extracted.read_text() == config.text
            extracted.chmod(0o600)
            extracted.unlink()
    base = cached_base(style)
    with Image(base) as image:
        old_label = read_volume(image).label
    escaped_label = old_label.replace(" ", "\\x20")
    for config in medium.configs:
        assert f"LABEL={escaped_label}" not in config.text
        assert f"'{old_label}'" not in config.text


@pytest.mark.parametrize("style", LAYOUTS)
def test_plan_files_are_added_and_base_files_are_kept(built_iso, style, tmp_path):
    result = built_iso(style)
    run_tool("osirrox", "-indev", result.out, "-extract", "/", tmp_path / "new")
    run_tool("osirrox", "-indev", cached_base(style), "-extract", "/", tmp_path / "old")
    run_tool("chmod", "-R", "u+rwX", tmp_path)

    def tree(name):
        top = tmp_path / name
        return {
            str(path.relative_to(top)): path.read_bytes()
            for path in top.rglob("*")
            if path.is_file()
        }

    old = tree("old")
    new = tree("new")
    assert new["b2ct/ks/node1.cfg"] == KICKSTART
    assert set(new) - set(old) == {path[1:] for path in PLAN.files}
    changed = {path for path in old if new[path] != old[path]}
    configs = {path for path in changed if path.endswith((".cfg", ".conf"))}
    # Boot images contain their own position, the catalogue contains all positions, and efiboot.img
    # contains the menu.
    assert changed - configs <= {
        "isolinux/isolinux.bin",
        "isolinux/boot.cat",
        "images/efiboot.img",
        "images/eltorito.img",
    }
    assert configs


def test_second_tree_of_el10_has_the_new_files(built_iso):
    """On a USB key, the first partition is mounted as a separate volume.

    So the EL 10 ISO has a second directory tree for it, which must match the main tree.
    """
    with Image(built_iso("el10").out) as image:
        medium = read_medium(image)
        first = medium.gpt.partition(1)
        second = medium.gpt.partition(2)
        tree = read_volume(image, first.extent.offset)
        assert tree.label == "B2CT-TORINO"
        assert tree.files == medium.volume.files
        assert image.read(tree.files["/b2ct/ks/node1.cfg"].offset, len(KICKSTART)) == KICKSTART
        assert first.extent.end <= second.extent.offset
        assert max(file.offset + file.size for file in tree.files.values()) <= first.extent.end


@pytest.mark.parametrize("style", LAYOUTS)
def test_the_base_is_untouched_and_builds_are_repeatable(built_iso, style, tmp_path):
    base = cached_base(style)
    before = sha256(base)
    rebuilt = build_iso(base, tmp_path / "again.iso", PLAN)
    assert sha256(rebuilt.out) == sha256(built_iso(style).out)
    assert sha256(base) == before
    assert [path.name for path in tmp_path.iterdir()] == ["again.iso"]


def test_build_result_has_default_entries(built_iso):
    result = built_iso("el9")
    defaults = [line for line in result.command_lines if line.is_default]
    assert {line.file for line in defaults} == {
        "/EFI/BOOT/BOOT.conf",
        "/EFI/BOOT/grub.cfg",
        "/isolinux/isolinux.cfg",
        "EFI boot image:/EFI/BOOT/BOOT.conf",
        "EFI boot image:/EFI/BOOT/grub.cfg",
    }
    for line in defaults:
        assert line.text.endswith("console=tty0 console=ttyS0,115200n8")
        assert line.title == "Install node1 of torino"


def test_a_built_iso_can_be_the_base_of_the_next(built_iso, tmp_path):
    plan = replace(
        PLAN,
        label="SECOND",
        files={"/second.cfg": b"x\n"},
        entries=(replace(PLAN.entries[0], kickstart="/second.cfg"),),
    )
    first = built_iso("el10")
    result = build_iso(first.out, tmp_path / "second.iso", plan)
    assert "PASS" in run_tool("checkisomd5", result.out)
    titles = [line.title for line in result.command_lines if line.file == "/EFI/BOOT/grub.cfg"]
    assert titles.count("Install node1 of torino") == 1
    assert "Install node2 of torino" not in titles


def test_progress_reports_end_at_the_total(tmp_path):
    """Each report is (description, done, total); those without a total are ignored."""
    reports = []
    build_iso(
        cached_base("el9"),
        tmp_path / "x.iso",
        PLAN,
        progress=lambda *report: reports.append(report),
    )
    last = [report for report in reports if report[2]][-1]
    assert last[1] == last[2]


# Refusals ------------------------------------------------------------------------------


def build_error(base, out, plan=PLAN):
    """Assert that the build fails; return its MediaError."""
    with pytest.raises(MediaError) as caught:
        build_iso(base, out, plan)
    return caught.value


def test_only_its_owner_can_read_the_iso(tmp_path):
    """Its kickstart has password hashes."""
    result = build_iso(make_base("el9", tmp_path / "base.iso"), tmp_path / "out.iso", PLAN)
    assert result.out.stat().st_mode & 0o777 == 0o600


def test_output_that_is_the_base_iso_is_refused(tmp_path):
    base = make_base("el9", tmp_path / "base.iso")
    assert "is the base itself" in build_error(base, base).message
    link = tmp_path / "link.iso"
    link.symlink_to(base)
    assert "is the base itself" in build_error(base, link).message


def test_files_of_the_base_are_not_replaced(tmp_path):
    """Refused are a file that the base has, a path below one of its files, and an empty file."""
    plan = replace(PLAN, files={**PLAN.files, "/images/install.img": b"x", "/.discinfo/x": b"x"})
    message = build_error(cached_base("el9"), tmp_path / "x.iso", plan).message
    assert "/images/install.img is already on the base ISO" in message
    plan = replace(PLAN, files={**PLAN.files, "/.discinfo/x": b"x"})
    message = build_error(cached_base("el9"), tmp_path / "x.iso", plan).message
    assert "/.discinfo/x would be in /.discinfo, which is a file" in message
    plan = replace(PLAN, files={**PLAN.files, "/empty": b""})
    assert "/empty is empty" in build_error(cached_base("el9"), tmp_path / "x.iso", plan).message
    assert list(tmp_path.iterdir()) == []


def test_menus_that_do_not_fit_into_the_efi_image_are_refused(tmp_path):
    entry = replace(PLAN.entries[0], arguments="a" * 1500)
    entries = tuple(replace(entry, ident=f"n{index}") for index in range(400))
    error = build_error(cached_base("el10"), tmp_path / "x.iso", replace(PLAN, entries=entries))
    assert "in the EFI boot image" in error.message
    assert "fewer nodes" in error.hint


def test_missing_xorriso_is_reported(tmp_path, monkeypatch):
    monkeypatch.setattr("iso_builder.programs._SYSTEM_FOLDERS", "")
    monkeypatch.setenv("PATH", str(tmp_path))
    error = build_error(cached_base("el9"), tmp_path / "x.iso")
    assert "xorriso is not installed" in error.message
    assert list(tmp_path.iterdir()) == []


@pytest.mark.parametrize("name", ["a b", "x*[y]?", "q'\"q", "o@@1M", "-dash", "ünï", "a:b,c=d"])
def test_build_works_with_special_characters_in_paths(tmp_path, name):
    folder = tmp_path / name
    folder.mkdir()
    base = make_base("el10", folder / f"{name}.iso")
    result = build_iso(base, folder / f"{name}-out.iso", PLAN)
    assert "PASS" in run_tool("checkisomd5", result.out)
    with Image(result.out) as image:
        medium = read_medium(image)
        offset = medium.volume.files["/b2ct/ks/node1.cfg"].offset
        assert image.read(offset, len(KICKSTART)) == KICKSTART
