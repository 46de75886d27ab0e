"""Read the El Torito boot catalogue and its boot images ("El Torito" 1.0, sections 2 and 6)."""

from __future__ import annotations

import struct
from dataclasses import dataclass
from enum import StrEnum

from iso_builder.errors import MediaError
from iso_builder.image import BLOCK, SECTOR, Image
from iso_builder.volume import descriptors

_BOOT_SYSTEM_ID = b"EL TORITO SPECIFICATION"
_MAX_IMAGES = 16
_MAX_BOOT_FILE_BYTES = 32 << 20


class Platform(StrEnum):
    """The firmware that an entry is for."""

    BIOS = "BIOS"
    POWERPC = "PowerPC"
    MAC = "Mac"
    UEFI = "UEFI"
    OTHER = "other"


_PLATFORMS = {0: Platform.BIOS, 1: Platform.POWERPC, 2: Platform.MAC, 0xEF: Platform.UEFI}


@dataclass(frozen=True)
class BootImage:
    """One catalogue entry. ``offset`` is in bytes; ``sectors`` counts 512-byte sectors."""

    platform: Platform
    bootable: bool
    emulation: bool
    load_segment: int
    sectors: int
    offset: int


@dataclass(frozen=True)
class BootCatalog:
    """The catalogue. ``problems`` are errors that a strict firmware would refuse."""

    offset: int
    images: tuple[BootImage, ...]
    problems: tuple[str, ...] = ()

    def image(self, platform: Platform) -> BootImage | None:
        """Return the first bootable entry for a platform."""
        for entry in self.images:
            if entry.platform is platform and entry.bootable:
                return entry
        return None


class InfoTable(StrEnum):
    """State of the boot info table in a BIOS boot image (xorrisofs manual, -boot-info-table)."""

    VALID = "valid"
    ABSENT = "absent"
    WRONG = "wrong"


def _parse_entry(raw: bytes, platform: Platform) -> BootImage:
    """Parse a 32-byte boot entry of the catalogue."""
    indicator, media, segment, _, _, sectors, lba = struct.unpack_from("<BBHBBHI", raw)
    return BootImage(
        platform=platform,
        bootable=indicator == 0x88,
        emulation=media & 0x0F != 0,
        load_segment=segment,
        sectors=sectors,
        offset=lba * BLOCK,
    )


def _validation_problems(raw: bytes) -> list[str]:
    """Return what is wrong with the catalogue's first entry, the validation entry."""
    problems = []
    if raw[0] != 1 or raw[30:32] != b"\x55\xaa":
        problems.append("the boot catalogue does not begin with a validation entry")
    elif sum(struct.unpack("<16H", raw)) & 0xFFFF:
        problems.append("the checksum of the boot catalogue is wrong")
    return problems


def read_catalog(image: Image) -> BootCatalog | None:
    """Return the boot catalogue; None if the image has no El Torito boot record.

    The catalogue has 32-byte entries: a validation entry, the default boot entry, then sections
    with a header and further boot entries. Defects are listed in the result's ``problems``.
    """
    boot_record = None
    for _, descriptor in descriptors(image):
        is_boot_record = descriptor[0] == 0
        if is_boot_record and descriptor[7:39].rstrip(b"\0 ") == _BOOT_SYSTEM_ID:
            boot_record = descriptor
            break
    if boot_record is None:
        return None
    offset = int.from_bytes(boot_record[71:75], "little") * BLOCK
    raw = image.read(offset, BLOCK)
    problems = _validation_problems(raw[:32])
    platform = _PLATFORMS.get(raw[1], Platform.OTHER)
    images = [_parse_entry(raw[32:64], platform)]
    position = 64
    has_more_sections = True
    while has_more_sections and position + 32 <= BLOCK and len(images) < _MAX_IMAGES:
        header_id, platform_id, count = struct.unpack_from("<BBH", raw, position)
        if header_id not in (0x90, 0x91):  # a section header, or the final section header
            break
        has_more_sections = header_id == 0x90
        platform = _PLATFORMS.get(platform_id, Platform.OTHER)
        position += 32
        for _ in range(count):
            if position + 32 > BLOCK or len(images) >= _MAX_IMAGES:
                problems.append("the boot catalogue has more entries than fit into it")
                break
            images.append(_parse_entry(raw[position : position + 32], platform))
            position += 32
            while position + 32 <= BLOCK and raw[position] == 0x44:  # extension of the entry
                position += 32
    for image_number, entry in enumerate(images, 1):
        if not 0 < entry.offset < image.size:
            problems.append(f"boot image {image_number} is outside the ISO")
        elif entry.offset + entry.sectors * SECTOR > image.size:
            problems.append(f"boot image {image_number} ends after the ISO does")
    return BootCatalog(offset, tuple(images), tuple(problems))


def info_table(image: Image, boot: BootImage) -> InfoTable:
    """Check the boot info table, from which isolinux and GRUB 2 read their own position.

    The table is in bytes 8 to 23 of the boot image. It holds the block of the volume descriptor,
    the block and length of the boot image, and the sum of its 32-bit words from byte 64 on.
    """
    head = image.read_some(boot.offset, 64)
    if len(head) < 64:
        return InfoTable.ABSENT
    descriptor_block, boot_block, length, stored_checksum = struct.unpack_from("<4I", head, 8)
    # After a session is appended, the descriptor is the last session's, not the one in block 16.
    points_to_descriptor = image.read_some(descriptor_block * BLOCK, 6) == b"\x01CD001"
    points_to_itself = boot_block * BLOCK == boot.offset
    if not points_to_descriptor and not points_to_itself:
        return InfoTable.ABSENT
    if not (points_to_descriptor and points_to_itself and 64 <= length <= _MAX_BOOT_FILE_BYTES):
        return InfoTable.WRONG
    try:
        body = image.read(boot.offset + 64, length - 64)
    except MediaError:
        return InfoTable.WRONG
    body += bytes(-len(body) % 4)
    checksum = sum(struct.unpack(f"<{len(body) // 4}I", body)) & 0xFFFFFFFF
    return InfoTable.VALID if checksum == stored_checksum else InfoTable.WRONG
