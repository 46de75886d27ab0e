"""Check the on-disk structures of built ISOs, where QEMU tolerates errors and hardware does not.

The parsers (tests/boot/diskview.py) and the programs used here (sgdisk, xorriso, checkisomd5,
fsck.vfat, mtools) are independent of iso_builder.
"""

from __future__ import annotations

import hashlib
import re
import subprocess
from dataclasses import dataclass
from pathlib import Path

import pytest

from iso_builder.build import build_iso
from tests.boot import diskview
from tests.boot.media import KICKSTARTS, LABEL, two_node_plan
from tests.support.media.bases import INFO, STYLES, Style, cached_base

pytestmark = pytest.mark.integration

_BOOT_CONFIGS = ("isolinux.cfg", "grub.cfg", "BOOT.conf", "BOOTX64.conf")
#: Files that every rebuild may rewrite: genisoimage's name lists, and files that are not used for
#: booting.
_MAY_CHANGE = ("TRANS.TBL", "boot.cat", "grub.conf", "efiboot.img", "isolinux.bin", "eltorito.img")


@dataclass(frozen=True)
class BuiltIso:
    """A base ISO and the installer ISO that was built from it."""

    style: Style
    media_check: bool
    base: Path
    iso: Path

    def gpt_or_none(self, image: Path) -> tuple[diskview.Partition, ...]:
        """Return the GPT's partitions; EL 6 has no GPT."""
        return () if self.style == "el6" else diskview.gpt(image)


@pytest.fixture(scope="module", params=[(style, check) for style in STYLES for check in (1, 0)],
                ids=lambda p: f"{p[0]}-{'checked' if p[1] else 'unchecked'}")  # fmt: skip
def built(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> BuiltIso:
    """Build an installer ISO from each base style, with and without the media check."""
    style, media_check = request.param
    iso = tmp_path_factory.mktemp("static") / "built.iso"
    base = cached_base(style)
    build_iso(base, iso, two_node_plan(), media_check=bool(media_check))
    return BuiltIso(style, bool(media_check), base, iso)


def _output_of(*argv: str | Path) -> str:
    """Run a command and return its stdout and stderr, whatever its exit code."""
    result = subprocess.run(
        [str(arg) for arg in argv], check=False, capture_output=True, text=True, errors="replace"
    )
    return result.stdout + result.stderr


def test_partition_tables_match_base_iso_and_cover_whole_image(built: BuiltIso) -> None:
    """Compare the MBR and then the GPT of the built ISO with those of the distribution's ISO."""
    base_table = diskview.mbr(built.base)
    built_table = diskview.mbr(built.iso)
    assert [(p.number, p.kind, p.start) for p in built_table] == [
        (p.number, p.kind, p.start) for p in base_table
    ]
    total_sectors = built.iso.stat().st_size // diskview.SECTOR
    assert built_table[0].start + built_table[0].sectors == total_sectors
    base_table = built.gpt_or_none(built.base)
    built_table = built.gpt_or_none(built.iso)
    assert [(p.number, p.kind) for p in built_table[:2]] == [
        (p.number, p.kind) for p in base_table[:2]
    ]
    assert [p.start for p in built_table[:1]] == [p.start for p in base_table[:1]]
    # xorriso names the padding behind the last partition "Gap1", if there is any.
    assert {p.name for p in (*base_table[2:], *built_table[2:])} <= {"Gap1"}


def test_efi_partition_points_at_el_torito_uefi_image(built: BuiltIso) -> None:
    """The second partition and the second El Torito entry are the same range of the ISO.

    0xEF is the UEFI platform ID, and an ISO block has 4 sectors. EL 7 to 9 list the partition in
    both the GPT and the MBR.
    """
    uefi = diskview.boot_catalog(built.iso)[1]
    assert uefi.platform == 0xEF
    tables = [built.gpt_or_none(built.iso)]
    if built.style in {"el7", "el8", "el9"}:
        tables.append(diskview.mbr(built.iso))
    for table in filter(None, tables):
        assert (table[1].start, table[1].sectors) == (uefi.block * 4, uefi.sectors)


def test_first_partition_contains_whole_file_tree(built: BuiltIso) -> None:
    """No file lies beyond the first partition, unless that is a protective MBR entry (0xEE).

    On EL 10 the partition starts at block 16 and has its own superblock and tree, which must match
    those of the whole ISO. Labels 1 and 2 are those of ISO 9660 and Joliet.
    """
    full_tree = diskview.read_tree(built.iso)
    for table in (diskview.mbr(built.iso), built.gpt_or_none(built.iso)):
        if table and table[0].kind != 0xEE:
            assert full_tree.end <= table[0].start + table[0].sectors
    if built.style == "el10":
        start = diskview.gpt(built.iso)[0].start
        assert start == 16 * 4
        assert diskview.read_tree(built.iso, start) == full_tree
        offset = start * diskview.SECTOR
        assert diskview.volume_labels(built.iso, offset) == {1: LABEL, 2: LABEL}


def test_sgdisk_reports_no_problem_that_base_iso_lacks(built: BuiltIso) -> None:
    def problems(image: Path) -> set[str]:
        """Return the problems that sgdisk reports, with each number replaced by N."""
        text = _output_of("sgdisk", "-v", image)
        lines = re.findall(r"^(?:Problem|Warning|Caution|Error).*$", text, re.MULTILINE)
        # Partition alignment does not matter on read-only media.
        lines = [line for line in lines if "doesn't end on a" not in line]
        return {re.sub(r"\d+", "N", line) for line in lines}

    assert problems(built.iso) <= problems(built.base)
    assert not any("CRC" in problem for problem in problems(built.iso))


_VERBATIM_FIELDS = (
    "System area",
    "Partition offset",
    "MBR partition path",
    "GPT partition path",
    "El Torito cat path",
    "El Torito img path",
    "El Torito img opts",
)


def _xorriso_report(image: Path) -> list[str]:
    """Return xorriso's boot report without offsets, sizes and names, which vary by ISO."""
    report_options = ("-report_system_area", "plain", "-report_el_torito", "plain")
    stable_lines = []
    for line in _output_of("xorriso", "-indev", image, *report_options).splitlines():
        field_name, _, value = line.partition(":")
        field_name = field_name.strip()
        columns = value.split()
        if field_name in _VERBATIM_FIELDS or field_name.startswith("System area"):
            stable_lines.append(line)
        elif field_name == "El Torito boot img":
            stable_lines.append(" ".join(columns[:6]))
        elif field_name == "MBR partition":
            stable_lines.append(" ".join(columns[:3]))
        elif field_name == "GPT type GUID" and columns[0] in ("1", "2"):
            stable_lines.append(line)
    return stable_lines


def test_xorriso_boot_report_matches_base_iso(built: BuiltIso) -> None:
    report = _xorriso_report(built.iso)
    assert report == _xorriso_report(built.base)
    assert sum(line.startswith("System area summary: MBR") for line in report) == 1


def test_bios_loader_boot_info_points_at_its_own_location(built: BuiltIso) -> None:
    """The BIOS loader has its own block address patched in, which a rebuild must update.

    So does the MBR's boot code: that of GRUB 2 on EL 10, and isohybrid's on older releases.
    """
    bios_entry = diskview.boot_catalog(built.iso)[0]
    assert bios_entry.platform == 0
    loader_path = "images/eltorito.img" if built.style == "el10" else "isolinux/isolinux.bin"
    listing = _output_of("xorriso", "-indev", built.iso, "-lsl", f"/{loader_path}")
    loader_size = int(re.search(rf"(\d+) \w+ +\d+ +[\d:]+ '/?{loader_path}'", listing)[1])  # type: ignore[index]
    diskview.check_boot_info_table(built.iso, bios_entry, loader_size)
    if built.style == "el10":
        diskview.check_grub2_boot_info(built.iso, bios_entry)
    else:
        diskview.check_isohybrid_mbr(built.iso, bios_entry)


def test_build_adds_kickstarts_and_changes_only_boot_files(built: BuiltIso) -> None:
    base_files = diskview.read_tree(built.base).files
    built_files = diskview.read_tree(built.iso).files
    assert set(built_files) == set(base_files) | set(KICKSTARTS)
    for path, content in KICKSTARTS.items():
        assert built_files[path] == hashlib.sha256(content).hexdigest()
    changed = {path for path in base_files if built_files[path] != base_files[path]}
    configs = {path for path in base_files if path.endswith(_BOOT_CONFIGS)}
    assert configs <= changed
    assert {path for path in changed if not path.endswith(_MAY_CHANGE)} == configs


def test_both_volume_descriptors_have_the_new_label(built: BuiltIso) -> None:
    """Descriptor type 1 is that of ISO 9660, and type 2 that of Joliet."""
    assert diskview.volume_labels(built.iso) == {1: LABEL, 2: LABEL}


def _config_copies(built: BuiltIso, folder: Path) -> dict[str, str]:
    """Return every copy of the boot configuration, in the tree and in the FAT image."""
    extracted_tree = folder / "out"
    _output_of("xorriso", "-osirrox", "on", "-indev", built.iso, "-extract", "/", extracted_tree)
    copies = {
        f"iso:{path.relative_to(extracted_tree)}": path.read_text()
        for path in extracted_tree.rglob("*")
        if path.name in _BOOT_CONFIGS
    }
    uefi_entry = diskview.boot_catalog(built.iso)[1]
    fat_image = folder / "efi.img"
    fat_image.write_bytes(
        diskview.read_at(built.iso, uefi_entry.block * 2048, uefi_entry.sectors * 512)
    )
    fsck = subprocess.run(
        ["fsck.vfat", "-n", str(fat_image)], capture_output=True, text=True, check=False
    )
    assert fsck.returncode == 0, fsck.stdout
    for name in _BOOT_CONFIGS:
        extracted_file = folder / f"fat-{name}"
        _output_of("mcopy", "-i", fat_image, f"::/EFI/BOOT/{name}", extracted_file)
        if extracted_file.exists():
            copies[f"fat:{name}"] = extracted_file.read_text()
    return copies


def test_every_boot_config_copy_has_kickstarts_and_new_label(
    built: BuiltIso, tmp_path: Path
) -> None:
    """Check the BIOS and UEFI boot menus in the ISO's tree and in its EFI FAT image.

    None may keep the base ISO's label. ``rd.live.check`` is there only with the media check, and
    never on EL 6.
    """
    copies = _config_copies(built, tmp_path)
    efi_name = "BOOTX64.conf" if built.style == "el6" else "grub.cfg"
    assert copies[f"fat:{efi_name}"] == copies[f"iso:EFI/BOOT/{efi_name}"]
    bios_config = (
        "iso:boot/grub2/grub.cfg" if built.style == "el10" else "iso:isolinux/isolinux.cfg"
    )
    assert bios_config in copies
    ks_option = "ks" if built.style == "el6" else "inst.ks"
    base_label = INFO[built.style].label
    for name, text in copies.items():
        for path in KICKSTARTS:
            assert f" {ks_option}=hd:LABEL={LABEL}:{path} " in text, name
        assert f"LABEL={base_label}" not in text, name
        assert "LABEL=" + base_label.replace(" ", "\\x20") not in text, name
        assert set(re.findall(r"search .*-l '([^']*)'", text)) <= {LABEL}, name
        assert ("rd.live.check" in text) == (built.media_check and built.style != "el6"), name


def test_iso_has_valid_checksum_only_with_media_check(built: BuiltIso) -> None:
    result = subprocess.run(["checkisomd5", built.iso], capture_output=True, text=True, check=False)
    if built.media_check:
        assert result.returncode == 0, result.stdout
    else:
        assert "No checksum information" in result.stdout + result.stderr
