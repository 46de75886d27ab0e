"""The readers of ISO boot structures accept valid ISOs and detect damage."""

from __future__ import annotations

import struct
from collections.abc import Callable
from pathlib import Path

import pytest

from tests.boot import diskview
from tests.support.media.bases import STYLES, Style, cached_base, make_base


@pytest.mark.parametrize("style", STYLES)
def test_readers_accept_every_base_iso_style(style: Style) -> None:
    """EL 10 boots with GRUB and an appended EFI partition; older styles use isohybrid.

    El Torito's platform 0 is BIOS and 0xEF is UEFI. An ISO block has four sectors of 512 bytes.
    """
    base = cached_base(style)
    bios, uefi = diskview.boot_catalog(base)
    assert (bios.platform, uefi.platform) == (0, 0xEF)
    if style == "el10":
        data_partition, efi_partition = diskview.gpt(base)[:2]
        assert (data_partition.kind, efi_partition.kind) == (diskview.BASIC_DATA, diskview.ESP)
        assert (efi_partition.start, efi_partition.sectors) == (uefi.block * 4, uefi.sectors)
        assert diskview.read_tree(base) == diskview.read_tree(base, data_partition.start)
        assert diskview.read_tree(base).end <= data_partition.start + data_partition.sectors
        diskview.check_grub2_boot_info(base, bios)
        return
    isolinux_bytes = Path("/usr/lib/ISOLINUX/isolinux.bin").stat().st_size
    diskview.check_boot_info_table(base, bios, isolinux_bytes)
    diskview.check_isohybrid_mbr(base, bios)
    if style != "el6":
        assert diskview.gpt(base)[1].start == uefi.block * 4


def _flip_bit(iso: Path, offset: int) -> None:
    with iso.open("r+b") as handle:
        handle.seek(offset)
        byte = handle.read(1)[0]
        handle.seek(offset)
        handle.write(bytes([byte ^ 0x40]))


def _boot_catalog_block(iso: Path) -> int:
    """Return the block of the El Torito catalogue, as the boot record in block 17 gives it."""
    return int(struct.unpack("<I", diskview.read_at(iso, 17 * 2048 + 71, 4))[0])


_DAMAGES: dict[str, tuple[Callable[[Path], int], str]] = {
    "header": (lambda iso: 512 + 60, "GPT 1: header CRC"),
    "entries": (lambda iso: 2 * 512 + 40, "GPT 1: CRC of its entries"),
    "backup header": (lambda iso: iso.stat().st_size - 512 + 60, "header CRC"),
    "catalog": (
        lambda iso: _boot_catalog_block(iso) * 2048 + 5,
        "validation entry: wrong checksum",
    ),
    "signature": (lambda iso: 511, "no MBR"),
}


@pytest.mark.parametrize("damage", _DAMAGES)
def test_readers_detect_flipped_bit_in_boot_structures(damage: str, tmp_path: Path) -> None:
    """Each ``_DAMAGES`` entry gives the byte to damage, and the error that a reader must raise."""
    iso = make_base("el7", tmp_path / "base.iso")
    offset_of, message = _DAMAGES[damage]
    _flip_bit(iso, offset_of(iso))
    with pytest.raises(AssertionError, match=message):
        diskview.mbr(iso)
        diskview.gpt(iso)
        diskview.boot_catalog(iso)


def test_gpt_reader_detects_truncated_backup_gpt(tmp_path: Path) -> None:
    iso = make_base("el9", tmp_path / "base.iso")
    with iso.open("r+b") as handle:
        handle.truncate(iso.stat().st_size - 4096)
    with pytest.raises(AssertionError, match="backup GPT"):
        diskview.gpt(iso)


def test_boot_info_table_check_detects_wrong_file_length() -> None:
    base = cached_base("el9")
    bios = diskview.boot_catalog(base)[0]
    isolinux_bytes = Path("/usr/lib/ISOLINUX/isolinux.bin").stat().st_size
    with pytest.raises(AssertionError, match="boot info table"):
        diskview.check_boot_info_table(base, bios, isolinux_bytes + 4)
