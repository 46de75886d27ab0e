"""Read and check the MBR and the GPT of a disk image (UEFI specification 2.10, chapter 5)."""

from __future__ import annotations

import struct
import uuid
import zlib
from dataclasses import dataclass
from typing import NamedTuple

from iso_builder.errors import MediaError
from iso_builder.image import SECTOR, Extent, Image

EFI_SYSTEM = uuid.UUID("C12A7328-F81F-11D2-BA4B-00A0C93EC93B")
BASIC_DATA = uuid.UUID("EBD0A0A2-B9E5-4433-87C0-68B6B72699C7")

#: Skips the signature and revision, a reserved field, and the last usable sector.
_GPT_HEADER = struct.Struct("<12xII4xQQQ8x16sQIII")
_MAX_ENTRIES = 1024
_PROTECTIVE_MBR_TYPE = 0xEE


@dataclass(frozen=True)
class MbrPartition:
    """An entry of the MBR. ``start`` and ``sectors`` are in sectors of 512 bytes."""

    number: int
    active: bool
    kind: int
    start: int
    sectors: int


@dataclass(frozen=True)
class Mbr:
    """The master boot record. ``has_code`` means that it contains boot code for BIOS."""

    partitions: tuple[MbrPartition, ...]
    has_code: bool
    is_protective: bool


@dataclass(frozen=True)
class GptPartition:
    """A GPT partition entry. ``kind`` is its type GUID; ``extent`` is in bytes."""

    number: int
    kind: uuid.UUID
    name: str
    extent: Extent


@dataclass(frozen=True)
class Gpt:
    """A GPT with its backup. ``problems`` is empty for one that a strict firmware accepts."""

    partitions: tuple[GptPartition, ...]
    disk: uuid.UUID
    entries: int
    first_usable: int  #: first usable sector
    backup: int  #: sector of the backup header
    has_backup: bool
    at_end: bool  #: the backup is in the last sector; false on a USB key larger than the image
    problems: tuple[str, ...]

    def partition(self, number: int) -> GptPartition | None:
        """Return the partition with this number, or None."""
        for partition in self.partitions:
            if partition.number == number:
                return partition
        return None


class _GptHeader(NamedTuple):
    """A primary or backup GPT header, as ``_GPT_HEADER`` reads it. Positions are sectors (LBAs)."""

    size: int
    crc: int
    own_lba: int
    other_lba: int
    first_usable: int
    disk_guid: bytes
    table_lba: int
    entry_count: int
    entry_size: int
    table_crc: int
    raw: bytes

    @property
    def crc_is_valid(self) -> bool:
        if not _GPT_HEADER.size <= self.size <= SECTOR:
            return False
        with_crc_zeroed = self.raw[:16] + bytes(4) + self.raw[20 : self.size]
        return zlib.crc32(with_crc_zeroed) == self.crc


def read_mbr(image: Image) -> Mbr | None:
    """Return the MBR, or None if its signature is missing."""
    raw = image.read_some(0, SECTOR)
    if len(raw) < SECTOR or raw[510:512] != b"\x55\xaa":
        return None
    partitions = []
    for index in range(4):
        entry_offset = 446 + 16 * index
        status, _, kind, _, start, sectors = struct.unpack_from("<B3sB3sII", raw, entry_offset)
        if sectors:
            is_active = status == 0x80
            partitions.append(MbrPartition(index + 1, is_active, kind, start, sectors))
    return Mbr(
        partitions=tuple(partitions),
        has_code=any(raw[:440]),
        is_protective=any(partition.kind == _PROTECTIVE_MBR_TYPE for partition in partitions),
    )


def _read_gpt_header(image: Image, sector: int) -> _GptHeader | None:
    """Parse the GPT header in a sector; return None if its signature is missing."""
    raw = image.read_some(sector * SECTOR, SECTOR)
    if len(raw) < SECTOR or raw[:8] != b"EFI PART":
        return None
    return _GptHeader._make((*_GPT_HEADER.unpack_from(raw), raw))


def _read_entry_table(image: Image, header: _GptHeader) -> bytes | None:
    """Return the bytes of the partition entries; None if the header has impossible values."""
    if not (0 < header.entry_count <= _MAX_ENTRIES and 128 <= header.entry_size <= 4096):
        return None
    try:
        return image.read(header.table_lba * SECTOR, header.entry_count * header.entry_size)
    except MediaError:
        return None


def _parse_gpt_entries(table: bytes, entry_size: int) -> tuple[GptPartition, ...]:
    """Return the used partitions in the bytes of a GPT's entry table."""
    partitions = []
    for number, position in enumerate(range(0, len(table), entry_size), 1):
        type_guid, _, first_lba, last_lba, _ = struct.unpack_from("<16s16sQQQ", table, position)
        if any(type_guid):
            name = table[position + 56 : position + 128].decode("utf-16-le", "replace")
            partitions.append(
                GptPartition(
                    number,
                    uuid.UUID(bytes_le=type_guid),
                    name.split("\0")[0],
                    Extent(first_lba * SECTOR, max(0, last_lba + 1 - first_lba) * SECTOR),
                )
            )
    return tuple(partitions)


def _header_problems(name: str, header: _GptHeader, table: bytes | None, sector: int) -> list[str]:
    """Return what is wrong with a GPT header's checksums, own position and entry table."""
    problems = []
    if not header.crc_is_valid:
        problems.append(f"the checksum of the {name} header is wrong")
    if header.own_lba != sector:
        problems.append(
            f"the {name} header says that it is in sector {header.own_lba}, not {sector}"
        )
    if table is None:
        problems.append(f"the {name} partition table is outside the medium")
    elif zlib.crc32(table) != header.table_crc:
        problems.append(f"the checksum of the {name} partition table is wrong")
    return problems


def read_gpt(image: Image) -> Gpt | None:
    """Read the GPT, and check it against its backup; return None if the image has no GPT."""
    primary = _read_gpt_header(image, 1)
    if primary is None:
        return None
    table = _read_entry_table(image, primary)
    problems = _header_problems("GPT", primary, table, 1)
    last_sector = image.size // SECTOR - 1
    backup = _read_gpt_header(image, primary.other_lba)
    if backup is None:
        problems.append(f"the backup GPT is missing in sector {primary.other_lba}")
    else:
        backup_table = _read_entry_table(image, backup)
        problems += _header_problems("backup GPT", backup, backup_table, primary.other_lba)
        if backup.disk_guid != primary.disk_guid or (table is not None and backup_table != table):
            problems.append("the backup GPT differs from the GPT")
    if primary.other_lba > last_sector:
        problems.append(
            f"the GPT belongs to a disk of {primary.other_lba + 1} sectors, not {last_sector + 1}"
        )
    partitions = _parse_gpt_entries(table, primary.entry_size) if table is not None else ()
    problems += [
        f"partition {partition.number} ends after the medium does"
        for partition in partitions
        if partition.extent.end > image.size
    ]
    return Gpt(
        partitions=partitions,
        disk=uuid.UUID(bytes_le=primary.disk_guid),
        entries=primary.entry_count,
        first_usable=primary.first_usable,
        backup=primary.other_lba,
        has_backup=backup is not None,
        at_end=primary.other_lba == last_sector,
        problems=tuple(problems),
    )
