"""An ISO with a single corrupt length field, on which xorriso 1.5 loops forever."""

from __future__ import annotations

from pathlib import Path

from iso_builder.image import BLOCK, Image
from iso_builder.volume import read_volume
from tests.support.media.bases import cached_base


def endless_iso(folder: Path) -> Path:
    """Write an ISO whose directory tree has a loop, and return its path.

    The first record of ``/EFI`` gets a length that also covers the next directory, ``/EFI/BOOT``,
    which then contains itself. ISO 9660 stores that length at byte 10 of the record, in both byte
    orders.
    """
    with Image(cached_base("el7")) as image:
        folders = read_volume(image).folders
    efi = folders["/EFI"]
    assert folders["/EFI/BOOT"].offset == efi.end
    raw = bytearray(cached_base("el7").read_bytes())
    length = 2 * BLOCK
    raw[efi.offset + 10 : efi.offset + 18] = length.to_bytes(4, "little") + length.to_bytes(
        4, "big"
    )
    iso = folder / "endless.iso"
    iso.write_bytes(raw)
    return iso
