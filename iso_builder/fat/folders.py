"""Encode FAT directory entries: 8.3 (short) entries and long-name entries."""

from __future__ import annotations

import struct
from datetime import UTC, datetime

from iso_builder.fat.names import is_stored_short

_SHORT_ENTRY = struct.Struct("<11sBBBHHHHHHHI")
_ATTR_VOLUME_LABEL = 0x08
_ATTR_DIRECTORY = 0x10
_ATTR_ARCHIVE = 0x20
_ATTR_LONG_NAME = 0x0F
_UTF16_UNITS_PER_ENTRY = 13


def dos_time(timestamp: int) -> tuple[int, int]:
    """Return (date, time) of a Unix time in UTC, clamped to the range of FAT (1980 to 2107)."""
    earliest = int(datetime(1980, 1, 1, tzinfo=UTC).timestamp())
    latest = int(datetime(2107, 12, 31, 23, 59, 58, tzinfo=UTC).timestamp())
    when = datetime.fromtimestamp(min(max(timestamp, earliest), latest), UTC)
    date = (when.year - 1980) << 9 | when.month << 5 | when.day
    time = when.hour << 11 | when.minute << 5 | when.second // 2
    return date, time


def _short_entry(
    short_name: bytes, attribute: int, cluster: int, size: int, timestamp: int
) -> bytes:
    """Return the 32-byte directory entry for an 8.3 name."""
    date, time = dos_time(timestamp)
    return _SHORT_ENTRY.pack(
        short_name,
        attribute,
        0,
        0,
        time,
        date,
        date,
        cluster >> 16,
        time,
        date,
        cluster & 0xFFFF,
        size,
    )


def label_entry(label: str, timestamp: int) -> bytes:
    """Return the entry of the root folder that carries the volume label."""
    return _short_entry(f"{label:<11}".encode("ascii"), _ATTR_VOLUME_LABEL, 0, 0, timestamp)


def dot_entries(own: int, parent: int, timestamp: int) -> bytes:
    """Return the "." and ".." entries with which every folder except the root starts.

    ``own`` and ``parent`` are the first clusters of the folder and of its parent. ``parent`` is 0
    if the parent is the root folder.
    """
    dot = _short_entry(b".          ", _ATTR_DIRECTORY, own, 0, timestamp)
    dot_dot = _short_entry(b"..         ", _ATTR_DIRECTORY, parent, 0, timestamp)
    return dot + dot_dot


def child_entries(name: str, short: bytes, cluster: int, size: int | None, timestamp: int) -> bytes:
    """Return the long-name and 8.3 entries of a file, or with ``size`` None of a folder.

    An empty file has cluster 0.
    """
    attribute = _ATTR_DIRECTORY if size is None else _ATTR_ARCHIVE
    short_entry = _short_entry(short, attribute, cluster, size or 0, timestamp)
    return _long_name_entries(name, short) + short_entry


def _long_name_entries(name: str, short_name: bytes) -> bytes:
    """Return the long-name entries for ``name``, last part first; none if 8.3 is enough.

    Each entry holds 13 UTF-16 units of the name, and a checksum of the 8.3 name that ties it to the
    short entry after it.
    """
    if is_stored_short(name, short_name):
        return b""
    checksum = 0
    for byte in short_name:
        checksum = ((checksum & 1) << 7) + (checksum >> 1) + byte & 0xFF
    encoded_name = name.encode("utf-16-le")
    bytes_per_entry = 2 * _UTF16_UNITS_PER_ENTRY
    entry_count = -(-len(encoded_name) // bytes_per_entry)
    if len(encoded_name) % bytes_per_entry:
        encoded_name = (encoded_name + b"\0\0").ljust(entry_count * bytes_per_entry, b"\xff")
    entries = []
    for sequence in range(entry_count, 0, -1):
        part = encoded_name[(sequence - 1) * bytes_per_entry : sequence * bytes_per_entry]
        order_byte = sequence | (0x40 if sequence == entry_count else 0)  # 0x40 marks the last part
        entries.append(
            struct.pack(
                "<B10sBBB12sH4s",
                order_byte,
                part[:10],
                _ATTR_LONG_NAME,
                0,
                checksum,
                part[10:22],
                0,
                part[22:],
            )
        )
    return b"".join(entries)
