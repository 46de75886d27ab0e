"""Members of software RAIDs, as files with metadata 1.2 and a volume group on the array."""

from __future__ import annotations

import struct
from collections.abc import Sequence

from tests.support.doubles.fake_server import real_pv

#: In sectors. The chunk is small, so that LVM's metadata lie on several members and stripes.
CHUNK = 8
DATA_OFFSET = 64
#: The roles that hold each of the first chunks, with the stripe, for four disks: md(4), and
#: mdadm's default layouts.
_PLACES = {
    0: [[(0, 0)], [(1, 0)], [(2, 0)], [(3, 0)], [(0, 1)], [(1, 1)], [(2, 1)], [(3, 1)]],
    5: [[(0, 0)], [(1, 0)], [(2, 0)], [(3, 1)], [(0, 1)], [(1, 1)], [(2, 2)], [(3, 2)]],
    6: [[(1, 0)], [(2, 0)], [(0, 1)], [(1, 1)], [(3, 2)], [(0, 2)], [(2, 3)], [(3, 3)]],
    10: [[(2 * n % 4, n // 2), (2 * n % 4 + 1, n // 2)] for n in range(8)],
}
_LAYOUTS = {0: 0, 1: 0, 5: 2, 6: 2, 10: 0x102}
#: Where the current text is in the physical volume that lvm2 made, and where it is moved to.
_TEXT = 5632
_MOVED = 6 * CHUNK * 512 - 512


def volume(group: str, *tags: str, site: str = "example") -> bytes:
    """The beginning of a physical volume of ``group``, long after its first change."""
    data = bytearray(real_pv()[: 8 * CHUNK * 512])
    text = bytes(data[_TEXT : _TEXT + 1024]).replace(b"b2ct {", f"{group} {{".encode())
    text = text.replace(b"example", site.encode())
    text = text.replace(b'"later"', ", ".join(f'"{tag}"' for tag in ("later", *tags)).encode())
    data[_MOVED : _MOVED + len(text)] = text
    struct.pack_into("<Q", data, 4096 + 40, _MOVED - 4096)
    return bytes(data)


def members(
    name: str, level: int, content: bytes, *, events: Sequence[int] = (9,) * 4
) -> list[bytes]:
    """The beginning of each member: two of a mirror, else four. Parity is left empty."""
    number = 2 if level == 1 else 4
    size = CHUNK * 512
    made = []
    for role in range(number):
        data = bytearray(content if level == 1 else len(content))
        for chunk, places in enumerate(_PLACES.get(level, ())):
            for stripe in (stripe for holder, stripe in places if holder == role):
                data[stripe * size : (stripe + 1) * size] = content[chunk * size :][:size]
        block = bytearray(1024)
        # Bytes that a shell is bad at, in the UUID.
        identity = bytes([0, 10, 32, 39, 92, 128, 255, *name.encode().rjust(9)])
        struct.pack_into("<4I16s32s", block, 0, 0xA92B4EFC, 1, 0, 0, identity, f"h:{name}".encode())
        struct.pack_into("<2IQ2I", block, 72, level, _LAYOUTS[level], 2048, CHUNK, number)
        # The number of a device is not its role.
        struct.pack_into("<4QI", block, 128, DATA_OFFSET, 2048, 8, 0, number - 1 - role)
        struct.pack_into("<2Q2I", block, 200, events[role], 2**64 - 1, 0, number)
        struct.pack_into(f"<{number}H", block, 256, *reversed(range(number)))
        total = sum(struct.unpack("<256I", block))
        struct.pack_into("<I", block, 216, ((total & 0xFFFFFFFF) + (total >> 32)) & 0xFFFFFFFF)
        made.append((bytes(4096) + block).ljust(DATA_OFFSET * 512, b"\0") + data)
    return made
