"""Copy byte ranges between files as fast as the file system can."""

from __future__ import annotations

import contextlib
import fcntl
import os
import struct
from collections.abc import Callable

#: Measured on ext4: a buffer that fits in the CPU cache beats copy_file_range by a third to a half
#: when source and target have different offsets within their pages. That is common when extents of
#: an ISO (2 KiB blocks) are copied into clusters (4 KiB).
_CHUNK_BYTES = 256 << 10
_REPORT_EVERY_BYTES = 8 << 20
_FICLONERANGE = 0x4020940D
_BLOCK_BYTES = 4096


def copy_range(
    source: int,
    source_offset: int,
    target: int,
    target_offset: int,
    size: int,
    *,
    moved: Callable[[int], None] = lambda count: None,
) -> int:
    """Copy up to ``size`` bytes between two file descriptors; return the number copied.

    Fewer bytes are copied only if the source ends. On file systems that share blocks between files
    (XFS, btrfs), whole blocks are shared if both offsets are equally aligned. ``moved`` is called
    with the number of bytes copied since its last call.
    """
    size = max(0, min(size, os.fstat(source).st_size - source_offset))
    head_bytes = -source_offset % _BLOCK_BYTES
    aligned_bytes = (size - head_bytes) // _BLOCK_BYTES * _BLOCK_BYTES
    is_equally_aligned = (source_offset - target_offset) % _BLOCK_BYTES == 0
    is_cloned = (
        is_equally_aligned
        and aligned_bytes > 0
        and _reflink(
            source, source_offset + head_bytes, target, target_offset + head_bytes, aligned_bytes
        )
    )
    if not is_cloned:
        return _copy_buffered(source, source_offset, target, target_offset, size, moved)
    copied = _copy_buffered(source, source_offset, target, target_offset, head_bytes, moved)
    moved(aligned_bytes)
    copied += aligned_bytes
    return copied + _copy_buffered(
        source, source_offset + copied, target, target_offset + copied, size - copied, moved
    )


def write_all(target: int, content: bytes | bytearray | memoryview, offset: int) -> None:
    """Write all of ``content`` at ``offset``; a short write is continued."""
    view = memoryview(content).cast("B")
    while view:
        count = os.pwrite(target, view, offset)
        view = view[count:]
        offset += count


def _reflink(source: int, source_offset: int, target: int, target_offset: int, size: int) -> bool:
    """Share whole blocks with the FICLONERANGE ioctl; return False if that fails."""
    request = struct.pack("=qQQQ", source, source_offset, size, target_offset)
    with contextlib.suppress(OSError):
        fcntl.ioctl(target, _FICLONERANGE, request)
        return True
    return False


def _copy_buffered(  # noqa: PLR0917 - the signature of copy_range
    source: int,
    source_offset: int,
    target: int,
    target_offset: int,
    size: int,
    moved: Callable[[int], None],
) -> int:
    """Copy a range through a buffer; return the bytes copied, fewer if the source ends."""
    copied = reported = 0
    buffer = memoryview(bytearray(min(_CHUNK_BYTES, size)))
    while copied < size:
        count = os.preadv(
            source, [buffer[: min(_CHUNK_BYTES, size - copied)]], source_offset + copied
        )
        if count == 0:
            break
        write_all(target, buffer[:count], target_offset + copied)
        copied += count
        if copied - reported >= _REPORT_EVERY_BYTES or copied == size:
            moved(copied - reported)
            reported = copied
    return copied
