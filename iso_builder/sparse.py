"""Copy an ISO in two steps: first its descriptors and folders, then the content of its files.

Between the steps the copy is sparse, so that xorriso can add its session early. The second step
hashes while it copies, so that the media check needs no further pass.
"""

from __future__ import annotations

import bisect
import os
import threading
from collections.abc import Iterable

from iso_builder.copying import copy_range, write_all
from iso_builder.errors import MediaError
from iso_builder.image import BLOCK, Extent, Image
from iso_builder.mediacheck import BLANK, Digest, Implant, area_offset
from iso_builder.progress import Progress
from iso_builder.volume import Volume

#: A file below this size is copied with the descriptions.
_SMALLEST_HOLE = 64 << 10
#: Descriptors and GPT of the main tree, and of EL 10's second one.
_HEAD = 64 * BLOCK
_CHUNK = 8 << 20
#: Small enough for the processor's cache.
_BUFFER = 256 << 10
#: The number of chunks that the copying thread may be ahead of the hashing.
_AHEAD = 8


def content_extents(image: Image, volume: Volume, keep: Iterable[int]) -> tuple[Extent, ...]:
    """Return the places that hold only file contents, sorted and without overlap.

    Files that begin at an offset of ``keep`` are left out (boot images, which xorriso
    reads), and so are places that a damaged image uses for a file and a folder.
    """
    kept = set(keep)
    folders = sorted(volume.folders.values())
    candidates: set[Extent] = set()
    for file in volume.files.values():
        if file.offset in kept:
            continue
        for extent in file.extents:
            if extent.size >= _SMALLEST_HOLE and extent.offset >= _HEAD:
                candidates.add(extent)
    found: list[Extent] = []
    for extent in sorted(candidates):
        # Skip the extent if the last folder that starts before its end overlaps it.
        folders_before = bisect.bisect_left(folders, Extent(extent.end, 0))
        if folders_before and folders[folders_before - 1].end > extent.offset:
            continue
        if found and extent.offset < found[-1].end:
            previous = found[-1]
            found[-1] = Extent(previous.offset, max(extent.end, previous.end) - previous.offset)
        elif extent.end <= image.size:
            found.append(extent)
    return tuple(found)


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
    """First step: copy everything of the image except ``contents``."""
    os.ftruncate(part, image.size)
    for gap in gaps_between(contents, image.size):
        copy_range(image.fd, gap.offset, part, gap.offset, gap.size)


def _pieces(extents: Iterable[Extent], size: int) -> list[Extent]:
    return [
        Extent(offset, min(size, extent.end - offset))
        for extent in extents
        for offset in range(extent.offset, extent.end, size)
    ]


def _begin_writing(part: int, piece: Extent) -> None:
    """Let the kernel start writing a piece to the disk, long before the file is synced.

    Linux does so for the dirty pages of a range that is marked as no longer needed; until they are
    written, they can be read from memory.
    """
    os.posix_fadvise(part, piece.offset, piece.size, os.POSIX_FADV_DONTNEED)


def _copy_piece(image: Image, part: int, piece: Extent) -> None:
    if copy_range(image.fd, piece.offset, part, piece.offset, piece.size) != piece.size:
        raise MediaError(f"{image.path} became shorter while it was read")
    _begin_writing(part, piece)


def copy_contents(image: Image, part: int, contents: Iterable[Extent], progress: Progress) -> None:
    """Second step, without the sum of the media check."""
    pieces = _pieces(contents, _CHUNK)
    total = sum(piece.size for piece in pieces)
    done = 0
    for piece in pieces:
        _copy_piece(image, part, piece)
        done += piece.size
        progress("copying", done, total)


class _Copier(threading.Thread):
    """A thread that copies pieces in order, at most ``_AHEAD`` more than the calls of ``allow``."""

    def __init__(self, image: Image, part: int, pieces: list[Extent]) -> None:
        super().__init__(name="copier", daemon=True)
        self._image = image
        self._part = part
        self._pieces = pieces
        self._allowed = threading.Semaphore(_AHEAD)
        self._stopped = False
        self._error: BaseException | None = None

    def run(self) -> None:
        """Copy until all pieces are done, an error occurs, or ``stop`` is called."""
        try:
            for piece in self._pieces:
                self._allowed.acquire()
                if self._stopped:
                    return
                _copy_piece(self._image, self._part, piece)
        except BaseException as error:
            self._error = error

    def allow(self) -> None:
        """Allow one more piece; raise the error of the thread if there was one."""
        if self._error is not None:
            raise self._error
        self._allowed.release()

    def finish(self) -> None:
        """Wait for the last piece; raise the error of the thread if there was one."""
        self.join()
        if self._error is not None:
            raise self._error

    def stop(self) -> None:
        """End the thread before the file that it writes to is closed."""
        self._stopped = True
        self._allowed.release()
        self.join()


def copy_and_sum(
    image: Image,
    part: int,
    contents: tuple[Extent, ...],
    *,
    volume: Volume,
    progress: Progress,
) -> Implant:
    """Second step with the sum of the media check.

    ``volume`` is that of the finished image. Another thread copies, while this one hashes the same
    bytes of the base, and between them the finished parts of the copy. Both stay close together, so
    that a slow disk is read only once.
    """
    write_all(part, BLANK, area_offset(volume.descriptor))
    digest = Digest(volume.size)
    pieces = _pieces(contents, _CHUNK)
    copied = set(pieces)
    buffer = memoryview(bytearray(_BUFFER))
    copier = _Copier(image, part, pieces)
    copier.start()
    try:
        gap_chunks = _pieces(gaps_between(contents, volume.size), _CHUNK)
        for piece in sorted([*gap_chunks, *pieces]):
            source = image.fd if piece in copied else part
            for offset in range(piece.offset, piece.end, _BUFFER):
                view = buffer[: min(_BUFFER, piece.end - offset)]
                if os.preadv(source, [view], offset) != len(view):
                    raise MediaError(f"{image.path} became shorter while it was read")
                digest.update(view)
            if piece in copied:
                copier.allow()
            progress("copying and summing up", piece.end, volume.size)
        copier.finish()
    finally:
        copier.stop()
    implant = digest.implant()
    write_all(part, implant.area(), area_offset(volume.descriptor))
    return implant


# Written by tools/old-names: change b2ct/compat/old_names.py.
between = gaps_between
