"""Read an ISO's boot structures directly from its bytes, following only the specifications.

QEMU's firmware tolerates a wrong or missing GPT, a stale boot info table and a lost second
directory tree; these readers do not. They share no code with iso_builder, whose output they
validate.

Sources: UEFI 2.10 section 5 (GPT), El Torito 1.0, ECMA-119, mkisofs(8) "boot info table", syslinux
doc/isolinux.txt and isohdpfx, xorrisofs(1) --grub2-boot-info and --grub2-mbr.
"""

from __future__ import annotations

import hashlib
import io
import struct
import uuid
import zlib
from dataclasses import dataclass
from pathlib import Path
from typing import BinaryIO

import pycdlib

BLOCK = 2048
SECTOR = 512
#: GPT partition types.
ESP = uuid.UUID("C12A7328-F81F-11D2-BA4B-00A0C93EC93B")
BASIC_DATA = uuid.UUID("EBD0A0A2-B9E5-4433-87C0-68B6B72699C7")


@dataclass(frozen=True)
class Partition:
    """A partition; ``start`` and ``sectors`` in units of 512 bytes."""

    number: int
    kind: uuid.UUID | int
    start: int
    sectors: int
    name: str = ""


@dataclass(frozen=True)
class BootImage:
    """An El Torito entry; ``block`` is in units of 2048 bytes, ``sectors`` in units of 512."""

    platform: int
    block: int
    sectors: int


def read_at(image: Path, offset: int, size: int) -> bytes:
    """Return ``size`` bytes at ``offset``; fail when the file is shorter."""
    with image.open("rb") as handle:
        handle.seek(offset)
        data = handle.read(size)
    assert len(data) == size, f"{image} ends before byte {offset + size}"
    return data


def mbr(image: Path) -> tuple[Partition, ...]:
    """Return the used entries of the partition table in the first sector.

    The MBR's four entries of 16 bytes start at byte 446; byte 4 of an entry is its type.
    """
    sector = read_at(image, 0, SECTOR)
    assert sector[510:] == b"\x55\xaa", "no MBR"
    partitions = []
    for index in range(4):
        entry = sector[446 + 16 * index :][:16]
        start, count = struct.unpack("<8xII", entry)
        if count:
            partitions.append(Partition(index + 1, entry[4], start, count))
            assert (start + count) * SECTOR <= image.stat().st_size, f"MBR {index + 1} too long"
    return tuple(partitions)


def _gpt_copy(image: Path, lba: int) -> tuple[bytes, bytes]:
    """Return the header and the entries of the GPT at a sector, after checking their CRCs.

    The header's CRC, at byte 16, is computed with that field zeroed. Byte 24 holds the header's own
    sector, and byte 72 the location, count, size and CRC of the entries.
    """
    header = read_at(image, lba * SECTOR, 92)
    assert header[:8] == b"EFI PART", f"no GPT at sector {lba}"
    header_crc = struct.unpack_from("<I", header, 16)[0]
    assert zlib.crc32(header[:16] + bytes(4) + header[20:]) == header_crc, f"GPT {lba}: header CRC"
    assert struct.unpack_from("<Q", header, 24)[0] == lba, f"GPT {lba}: names another place"
    entries_lba, count, entry_size, entries_crc = struct.unpack_from("<QIII", header, 72)
    entries = read_at(image, entries_lba * SECTOR, count * entry_size)
    assert zlib.crc32(entries) == entries_crc, f"GPT {lba}: CRC of its entries"
    return header, entries


def gpt(image: Path) -> tuple[Partition, ...]:
    """Return the GPT's partitions, after checking the primary GPT against its backup.

    Both must be valid and refer to each other, and the backup must be in the last sector. Their
    entries, usable range and disk GUID (header bytes 40 to 72) must be equal.
    """
    header, entries = _gpt_copy(image, 1)
    last_sector = image.stat().st_size // SECTOR - 1
    backup_lba, first_usable, last_usable = struct.unpack_from("<QQQ", header, 32)
    assert backup_lba == last_sector, (
        f"backup GPT at sector {backup_lba} of a disk that ends at {last_sector}"
    )
    backup, backup_entries = _gpt_copy(image, backup_lba)
    assert struct.unpack_from("<Q", backup, 32)[0] == 1, "the backup names no primary GPT"
    assert backup_entries == entries, "the two copies of the GPT differ"
    assert backup[40:72] == header[40:72], "the two headers of the GPT differ"
    partitions = []
    for index in range(len(entries) // 128):
        entry = entries[128 * index :][:128]
        if entry[:16] == bytes(16):
            continue
        start, end = struct.unpack_from("<QQ", entry, 32)
        name = entry[56:].decode("utf-16-le").rstrip("\0")
        assert end <= last_usable, f"GPT {index + 1} ends behind the usable sectors"
        kind = uuid.UUID(bytes_le=entry[:16])
        partitions.append(Partition(index + 1, kind, start, end - start + 1, name))
    assert first_usable <= last_usable
    return tuple(partitions)


def boot_catalog(image: Path) -> tuple[BootImage, ...]:
    """Return the bootable entries of the El Torito catalogue, the default one first.

    The boot record in block 17 points to the catalogue. In it, the first byte of an entry is 0x90
    for a section header, 0x91 for the last section header, and 0x88 for a bootable image.
    """
    record = read_at(image, 17 * BLOCK, BLOCK)
    assert record[:39].rstrip(b"\0") == b"\0CD001\x01EL TORITO SPECIFICATION", "no El Torito"
    catalog = read_at(image, struct.unpack_from("<I", record, 71)[0] * BLOCK, BLOCK)
    validation = struct.unpack("<16H", catalog[:32])
    assert sum(validation) & 0xFFFF == 0, "validation entry: wrong checksum"
    assert catalog[30:32] == b"\x55\xaa", "validation entry: wrong key"
    platform = catalog[1]
    images = []
    offset = 32
    entries_left = 1
    more_sections = True
    while entries_left or more_sections:
        entry = catalog[offset : offset + 32]
        offset += 32
        if entries_left == 0:
            if entry[0] not in (0x90, 0x91):
                break
            more_sections = entry[0] == 0x90
            platform = entry[1]
            entries_left = struct.unpack_from("<H", entry, 2)[0]
            continue
        entries_left -= 1
        sectors, block = struct.unpack_from("<HI", entry, 6)
        if entry[0] == 0x88:
            assert entry[1] == 0, "a boot image with emulation"
            images.append(BootImage(platform, block, sectors))
    return tuple(images)


def check_boot_info_table(image: Path, boot: BootImage, length: int) -> None:
    """Check the boot info table, with which isolinux and grub locate their own file.

    ``length`` is the size of that file in bytes. From its byte 8, the table has the block of the
    superblock, the file's own block and size, and a checksum of the file from byte 64 on.
    """
    content = read_at(image, boot.block * BLOCK, length)
    superblock_at, block, size, checksum = struct.unpack_from("<IIII", content, 8)
    # An ISO with a second session has two superblocks: the referenced copy, and block 16.
    referenced, primary = (
        read_at(image, block_number * BLOCK, 190) for block_number in (superblock_at, 16)
    )
    assert referenced[:7] == b"\x01CD001\x01", f"boot info table: no superblock at {superblock_at}"
    for field, field_bytes in (("label", slice(40, 72)), ("root folder", slice(156, 190))):
        assert referenced[field_bytes] == primary[field_bytes], (
            f"boot info table: stale {field} at {superblock_at}"
        )
    assert block == boot.block, f"boot info table: block {block}, is at {boot.block}"
    assert size == length, f"boot info table: {size} bytes, has {length}"
    padded = content[64:] + bytes(-len(content) % 4)
    actual_checksum = sum(struct.unpack(f"<{len(padded) // 4}I", padded)) & 0xFFFFFFFF
    assert actual_checksum == checksum, "boot info table: wrong checksum"


def check_grub2_boot_info(image: Path, boot: BootImage) -> None:
    """Check grub's own pointers: in its boot image (byte 2548) and in the MBR (byte 0x1b0).

    Both count 512-byte sectors, four to an ISO block. The MBR must point four sectors into the boot
    image, and the image itself one sector further.
    """
    in_boot_image = struct.unpack("<Q", read_at(image, boot.block * BLOCK + 2548, 8))[0]
    assert in_boot_image == boot.block * 4 + 5, (
        f"grub2 boot info: {in_boot_image} in block {boot.block}"
    )
    in_mbr = struct.unpack("<Q", read_at(image, 0x1B0, 8))[0]
    assert in_mbr == boot.block * 4 + 4, f"grub2 MBR points to sector {in_mbr}"


def check_isohybrid_mbr(image: Path, boot: BootImage) -> None:
    """Check that the isohybrid MBR points to the actual location of isolinux.bin.

    The pointer, at byte 432, counts 512-byte sectors, four to an ISO block.
    """
    pointer = struct.unpack("<I", read_at(image, 432, 4))[0]
    assert pointer == boot.block * 4, f"isohybrid MBR points to sector {pointer}"
    magic = read_at(image, boot.block * BLOCK + 64, 4)
    assert magic == b"\xfb\xc0\x78\x70", "isolinux.bin has no isohybrid signature"


class _OffsetFile(io.RawIOBase):
    """A view of a file from ``offset`` onwards, as the kernel presents a partition."""

    def __init__(self, file: BinaryIO, offset: int) -> None:
        self._file = file
        self._offset = offset
        self.mode = "rb"
        file.seek(offset)

    def seek(self, position: int, whence: int = 0) -> int:
        if whence == 0:
            return self._file.seek(position + self._offset) - self._offset
        return self._file.seek(position, whence) - self._offset

    def tell(self) -> int:
        return self._file.tell() - self._offset

    def read(self, size: int = -1) -> bytes:
        return self._file.read(size)

    def readable(self) -> bool:
        return True

    def seekable(self) -> bool:
        return True


def volume_labels(image: Path, offset: int = 0) -> dict[int, str]:
    """Return the volume ids by descriptor type: 1 is ISO 9660's, 2 is Joliet's.

    The ISO starts at byte ``offset``. Its volume descriptors start at block 16 and end with type
    255.
    """
    labels: dict[int, str] = {}
    for block in range(16, 32):
        descriptor = read_at(image, offset + block * BLOCK, BLOCK)
        assert descriptor[1:6] == b"CD001", f"no volume descriptor at block {block}"
        if descriptor[0] == 255:
            break
        if descriptor[0] in (1, 2):
            codec = "ascii" if descriptor[0] == 1 else "utf-16-be"
            labels[descriptor[0]] = descriptor[40:72].decode(codec).rstrip(" \0")
    return labels


@dataclass(frozen=True)
class Tree:
    """A Rock Ridge tree: SHA-256 by path, and the image sector at which its last file ends."""

    files: dict[str, str]
    end: int


def read_tree(image: Path, start: int = 0) -> Tree:
    """Return the SHA-256 of every file in an ISO's Rock Ridge tree, and where the last ends.

    ``start`` is the sector at which the file system begins, such as the start of a partition; its
    superblock is 16 blocks further on.
    """
    files: dict[str, str] = {}
    end = 0
    with image.open("rb") as handle:
        iso = pycdlib.PyCdlib()
        iso.open_fp(_OffsetFile(handle, start * SECTOR) if start else handle)
        try:
            for folder, _, names in iso.walk(rr_path="/"):
                for name in names:
                    path = f"{folder.rstrip('/')}/{name}"
                    content = io.BytesIO()
                    iso.get_file_from_iso_fp(content, rr_path=path)
                    files[path] = hashlib.sha256(content.getvalue()).hexdigest()
                    first_block = iso.get_record(rr_path=path).extent_location()
                    sectors = -(-len(content.getvalue()) // SECTOR)
                    end = max(end, start + first_block * 4 + sectors)
        finally:
            iso.close()
    return Tree(files, end)
