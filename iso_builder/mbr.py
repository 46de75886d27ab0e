"""Build the master boot record of a USB key: boot code and one partition."""

from __future__ import annotations

import struct

from iso_builder.errors import MediaError

SECTOR = 512
#: Boot code ends where the disk signature begins.
CODE_LIMIT = 440
TYPE_FAT16_LBA = 0x0E
TYPE_FAT32_LBA = 0x0C
TYPE_LINUX = 0x83
_HEADS = 255
_SECTORS_PER_TRACK = 63


def master_boot_record(
    boot_code: bytes, *, kind: int, start: int, sectors: int, active: bool, signature: int
) -> bytes:
    """Return the 512 bytes of an MBR with one partition.

    :param kind: type byte of the partition.
    :param start: first sector of the partition.
    :param sectors: its length.
    :param signature: the disk's 32-bit number, which kernels show as PARTUUID.
    """
    if len(boot_code) > CODE_LIMIT:
        raise MediaError(
            f"the boot code for the MBR has {len(boot_code)} bytes, {CODE_LIMIT} fit",
            "reinstall the package syslinux-common",
        )
    entry = partition_entry(kind=kind, start=start, sectors=sectors, active=active)
    return (
        boot_code.ljust(CODE_LIMIT, b"\0")
        + struct.pack("<IH", signature & 0xFFFF_FFFF, 0)
        + entry.ljust(64, b"\0")
        + b"\x55\xaa"
    )


def partition_entry(*, kind: int, start: int, sectors: int, active: bool) -> bytes:
    """Return a 16-byte entry for the MBR's partition table, which starts at byte 446."""
    return struct.pack(
        "<B3sB3sII",
        0x80 if active else 0,
        _chs_address(start),
        kind,
        _chs_address(start + sectors - 1),
        start,
        sectors,
    )


def _chs_address(sector: int) -> bytes:
    """Return a sector's three-byte cylinder-head-sector address; the maximum if too large."""
    cylinder, sector_in_cylinder = divmod(sector, _HEADS * _SECTORS_PER_TRACK)
    if cylinder > 1023:
        return b"\xfe\xff\xff"
    head, sector_in_track = divmod(sector_in_cylinder, _SECTORS_PER_TRACK)
    # Sectors count from 1, and share their byte with the two high bits of the cylinder.
    cylinder_high_bits = cylinder >> 2 & 0xC0
    return bytes([head, (sector_in_track + 1) | cylinder_high_bits, cylinder & 0xFF])
