"""Copy an ISO in two steps: first its descriptors and folders, then the content of its files.

Between the steps the copy is sparse, so that xorriso can add its session early. The second step
hashes while it copies, so that the media check needs no further pass.
"""

from __future__ import annotations

import bisect
import os
from collections import deque
from collections.abc import Iterable
from concurrent.futures import Future, ThreadPoolExecutor

from iso_builder.copying import copy_range, write_all
from iso_builder.errors import MediaError
from iso_builder.image import BLOCK, Extent, Image
from iso_builder.mediacheck import BLANK, Digest, Implant, area_offset
from iso_builder.progress import Progress
from iso_builder.volume import Volume

#: A file below this size is copied in the first step, with the descriptors and folders.
_MIN_HOLE_BYTES = 64 << 10
#: The start of the image: descriptors and GPT of the main tree, and of EL 10's second tree.
_HEAD_BYTES = 64 * BLOCK
_CHUNK_BYTES = 8 << 20
#: Small enough for the CPU cache.
_BUFFER_BYTES = 256 << 10
#: The number of chunks that the copying thread may be ahead of the hashing.
_MAX_CHUNKS_AHEAD = 8


def content_extents(image: Image, volume: Volume, keep: Iterable[int]) -> tuple[Extent, ...]:
    """Return the sorted, disjoint extents that hold only the contents of large files.

    Files that start at an offset in ``keep`` are left out (boot images, which xorriso reads), and
    so are extents that a damaged image uses for both a file and a folder.
    """
    kept_offsets = set(keep)
    folders = sorted(volume.folders.values())
    candidates: set[Extent] = set()
    for file in volume.files.values():
        if file.offset in kept_offsets:
            continue
        for extent in file.extents:
            if extent.size >= _MIN_HOLE_BYTES and extent.offset >= _HEAD_BYTES:
                candidates.add(extent)
    merged: list[Extent] = []
    for extent in sorted(candidates):
        # Skip the extent if the last folder that starts before its end overlaps it.
        folders_before = bisect.bisect_left(folders, Extent(extent.end, 0))
        if folders_before and folders[folders_before - 1].end > extent.offset:
            continue
        if merged and extent.offset < merged[-1].end:
            previous = merged[-1]
            merged[-1] = Extent(previous.offset, max(extent.end, previous.end) - previous.offset)
        elif extent.end <= image.size:
            merged.append(extent)
    return tuple(merged)


def gaps_between(extents: Iterable[Extent], end: int) -> list[Extent]:
    """Return the extents between the sorted ``extents``, from 0 to ``end``."""
    gaps = []
    position = 0
    for extent in extents:
        if extent.offset > position:
            gaps.append(Extent(position, extent.offset - position))
        position = max(position, extent.end)
    if position < end:
        gaps.append(Extent(position, end - position))
    return gaps


def copy_frame(image: Image, part: int, contents: Iterable[Extent]) -> None:
    """Copy an ISO to the descriptor ``part``, leaving holes for the ``contents`` extents.

    This is the first of two steps. xorriso can add its session to this sparse copy before the large
    files are filled in.
    """
    os.ftruncate(part, image.size)
    for gap in gaps_between(contents, image.size):
        copy_range(image.fd, gap.offset, part, gap.offset, gap.size)


def _split_extents(extents: Iterable[Extent], size: int) -> list[Extent]:
    """Split extents into pieces of at most ``size`` bytes."""
    pieces = []
    for extent in extents:
        for offset in range(extent.offset, extent.end, size):
            pieces.append(Extent(offset, min(size, extent.end - offset)))
    return pieces


def _start_writeback(part: int, piece: Extent) -> None:
    """Let the kernel start writing a piece to the disk, long before the file is synced.

    Linux starts writeback for the dirty pages of a range marked POSIX_FADV_DONTNEED. Until they are
    written, they can still be read from memory.
    """
    os.posix_fadvise(part, piece.offset, piece.size, os.POSIX_FADV_DONTNEED)


def _copy_piece(image: Image, part: int, piece: Extent) -> None:
    """Copy an extent of the image to the same offset in ``part``, and start its writeback."""
    if copy_range(image.fd, piece.offset, part, piece.offset, piece.size) != piece.size:
        raise MediaError(f"{image.path} became shorter while it was read")
    _start_writeback(part, piece)


def copy_contents(image: Image, part: int, contents: Iterable[Extent], progress: Progress) -> None:
    """Fill the holes that :func:`copy_frame` left in ``part``, without computing a checksum."""
    pieces = _split_extents(contents, _CHUNK_BYTES)
    total_bytes = sum(piece.size for piece in pieces)
    copied_bytes = 0
    for piece in pieces:
        _copy_piece(image, part, piece)
        copied_bytes += piece.size
        progress("copying", copied_bytes, total_bytes)


def copy_and_sum(
    image: Image,
    part: int,
    contents: tuple[Extent, ...],
    *,
    volume: Volume,
    progress: Progress,
) -> Implant:
    """Fill the holes that :func:`copy_frame` left, and embed the media check's MD5.

    ``volume`` is that of the finished image. A second thread copies, while this one hashes the same
    extents from the base, and the gaps between them from the copy. Both threads stay close
    together, so that a slow disk is read only once.
    """
    write_all(part, BLANK, area_offset(volume.descriptor))
    digest = Digest(volume.size)
    pieces = _split_extents(contents, _CHUNK_BYTES)
    content_pieces = set(pieces)
    gap_chunks = _split_extents(gaps_between(contents, volume.size), _CHUNK_BYTES)
    buffer = memoryview(bytearray(_BUFFER_BYTES))
    waiting = deque(pieces)
    copies: deque[Future[None]] = deque()
    with ThreadPoolExecutor(1) as copier:
        for piece in sorted([*gap_chunks, *pieces]):
            while waiting and len(copies) < _MAX_CHUNKS_AHEAD:
                copies.append(copier.submit(_copy_piece, image, part, waiting.popleft()))
            source_fd = image.fd if piece in content_pieces else part
            for offset in range(piece.offset, piece.end, _BUFFER_BYTES):
                view = buffer[: min(_BUFFER_BYTES, piece.end - offset)]
                if os.preadv(source_fd, [view], offset) != len(view):
                    raise MediaError(f"{image.path} became shorter while it was read")
                digest.update(view)
            if piece in content_pieces:
                copies.popleft().result()
            progress("copying and summing up", piece.end, volume.size)
    implant = digest.implant()
    write_all(part, implant.area(), area_offset(volume.descriptor))
    return implant
