"""Fake software RAID members: files with md metadata 1.2 and a volume group on the array."""

from __future__ import annotations

import struct
from collections.abc import Sequence

from tests.support.doubles.fake_server import real_pv

#: In sectors. The chunk is small, so that the LVM metadata spans several members and stripes.
CHUNK_SECTORS = 8
DATA_OFFSET = 64
#: By RAID level: the (member role, stripe) locations of each of the first eight chunks, for four
#: disks. See md(4); these are mdadm's default layouts.
_CHUNK_LOCATIONS = {
    0: [[(0, 0)], [(1, 0)], [(2, 0)], [(3, 0)], [(0, 1)], [(1, 1)], [(2, 1)], [(3, 1)]],
    5: [[(0, 0)], [(1, 0)], [(2, 0)], [(3, 1)], [(0, 1)], [(1, 1)], [(2, 2)], [(3, 2)]],
    6: [[(1, 0)], [(2, 0)], [(0, 1)], [(1, 1)], [(3, 2)], [(0, 2)], [(2, 3)], [(3, 3)]],
    10: [[(2 * chunk % 4, chunk // 2), (2 * chunk % 4 + 1, chunk // 2)] for chunk in range(8)],
}
_LAYOUTS = {0: 0, 1: 0, 5: 2, 6: 2, 10: 0x102}
#: The offset of the current LVM metadata in the physical volume that lvm2 created, and the offset
#: to which it is moved.
_METADATA_OFFSET = 5632
_MOVED_METADATA_OFFSET = 6 * CHUNK_SECTORS * 512 - 512


def physical_volume(group: str, *tags: str, site: str = "example") -> bytes:
    """Return the first bytes of a physical volume in the volume group ``group``.

    A volume that lvm2 created is patched with the group name, the site name and further ``tags``.
    Its metadata is moved far into the ring buffer, where it lies after many changes, and the offset
    in the metadata area header (at byte 4096) is updated.
    """
    data = bytearray(real_pv()[: 8 * CHUNK_SECTORS * 512])
    metadata = bytes(data[_METADATA_OFFSET : _METADATA_OFFSET + 1024]).replace(
        b"b2ct {", f"{group} {{".encode()
    )
    metadata = metadata.replace(b"example", site.encode())
    metadata = metadata.replace(
        b'"later"', ", ".join(f'"{tag}"' for tag in ("later", *tags)).encode()
    )
    data[_MOVED_METADATA_OFFSET : _MOVED_METADATA_OFFSET + len(metadata)] = metadata
    struct.pack_into("<Q", data, 4096 + 40, _MOVED_METADATA_OFFSET - 4096)
    return bytes(data)


def raid_members(
    name: str, level: int, content: bytes, *, events: Sequence[int] = (9,) * 4
) -> list[bytes]:
    """Return the first bytes of each member disk of an md array that holds ``content``.

    RAID 1 has two members, and the other levels four. Parity stays empty. Each member has a version
    1.2 superblock at 4 KiB, with its event count from ``events``; a lower count makes a member
    stale.
    """
    member_count = 2 if level == 1 else 4
    chunk_bytes = CHUNK_SECTORS * 512
    images = []
    for role in range(member_count):
        data = bytearray(content if level == 1 else len(content))
        for chunk, locations in enumerate(_CHUNK_LOCATIONS.get(level, ())):
            for stripe in (stripe for member_role, stripe in locations if member_role == role):
                data[stripe * chunk_bytes : (stripe + 1) * chunk_bytes] = content[
                    chunk * chunk_bytes :
                ][:chunk_bytes]
        superblock = bytearray(1024)
        # The UUID contains bytes that are hard to handle in a shell.
        uuid = bytes([0, 10, 32, 39, 92, 128, 255, *name.encode().rjust(9)])
        struct.pack_into(
            "<4I16s32s", superblock, 0, 0xA92B4EFC, 1, 0, 0, uuid, f"h:{name}".encode()
        )
        struct.pack_into(
            "<2IQ2I", superblock, 72, level, _LAYOUTS[level], 2048, CHUNK_SECTORS, member_count
        )
        # Device numbers are reversed, so that they differ from the roles.
        struct.pack_into("<4QI", superblock, 128, DATA_OFFSET, 2048, 8, 0, member_count - 1 - role)
        struct.pack_into("<2Q2I", superblock, 200, events[role], 2**64 - 1, 0, member_count)
        struct.pack_into(f"<{member_count}H", superblock, 256, *reversed(range(member_count)))
        checksum = sum(struct.unpack("<256I", superblock))
        struct.pack_into(
            "<I", superblock, 216, ((checksum & 0xFFFFFFFF) + (checksum >> 32)) & 0xFFFFFFFF
        )
        images.append((bytes(4096) + superblock).ljust(DATA_OFFSET * 512, b"\0") + data)
    return images
