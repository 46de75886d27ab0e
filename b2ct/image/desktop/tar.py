"""List an untrusted, possibly compressed tar archive in limited time and memory.

``tarfile`` alone has no such limits: it reads headers of any size, and fills sparse files.
"""

from __future__ import annotations

import bz2
import contextlib
import gzip
import lzma
import math
import tarfile
from collections.abc import Iterator
from pathlib import Path
from typing import IO, Final, cast

from b2ct.image.desktop.headers import damaged_error
from b2ct.image.desktop.limits import too_large_error
from b2ct.image.desktop.scratch import size_of
from b2ct.shared.node.disk_headers import SECTOR

#: Disks with an operating system compress far less than this; zeros compress 1000:1 and more.
MAX_UNPACK_RATIO: Final = 100
#: This much may be unpacked at any ratio.
_BASE_ALLOWANCE_BYTES: Final = 1 << 30
_MAX_MEMBERS: Final = 2000
_MAX_HEADER_BYTES: Final = 64 << 10
_MAX_TOTAL_HEADER_BYTES: Final = 4 << 20
#: Each member gets a copy of the archive's global headers.
_MAX_GLOBAL_HEADERS: Final = 100
#: ``xz -9`` needs 65 MiB.
_XZ_MEMORY_BYTES: Final = 128 << 20


class _HeaderLimitedFile:
    """A file wrapper that limits reads while ``header_bytes_left`` is not None.

    To list an archive, tarfile reads each header whole, of whatever size, and seeks over the data.

    :param rewind_budget: how many bytes may be unpacked a second time; each backward seek restarts
    the decompression.
    """

    def __init__(self, file: IO[bytes], name: str, rewind_budget: float) -> None:
        self.header_bytes_left: int | None = _MAX_TOTAL_HEADER_BYTES
        self.tell = file.tell
        self.seekable = file.seekable
        self._file = file
        self._name = name
        self._rewind_budget = rewind_budget
        self.limit_error = too_large_error(
            name, "it has more or longer tar headers than a VM needs"
        )

    def seek(self, offset: int) -> int:
        """Seek to ``offset``, and raise if backward seeks have caused too much unpacking.

        A backward seek in a compressed file unpacks it again from the start, so it costs ``offset``
        bytes of the rewind budget.
        """
        if offset < self.tell():
            self._rewind_budget -= offset
            if self._rewind_budget < 0:
                raise too_large_error(
                    self._name, "it is compressed, and its files are out of order"
                )
        return self._file.seek(offset)

    def read(self, size: int) -> bytes:
        """Read bytes; while the archive is being listed, enforce the limits on header sizes."""
        if self.header_bytes_left is not None:
            self.header_bytes_left -= size
            if self.header_bytes_left < 0 or not 0 <= size <= _MAX_HEADER_BYTES:
                raise self.limit_error
        return self._file.read(size)


@contextlib.contextmanager
def open_untrusted_tar(path: Path) -> Iterator[tarfile.TarFile]:
    """Open a tar archive, and read its member list within the size limits.

    :raises B2ctError: the archive is too large. Errors of tarfile and the decompressors are passed
    on.
    """
    name = str(path)
    with path.open("rb") as raw_file, _decompressed(raw_file, name) as file:
        max_bytes = _BASE_ALLOWANCE_BYTES + MAX_UNPACK_RATIO * size_of(raw_file)
        unpacked_bytes = 0
        is_compressed = file is not raw_file
        limited_file = _HeaderLimitedFile(file, name, 3 * max_bytes if is_compressed else math.inf)
        try:
            archive = _open_tar(cast("IO[bytes]", limited_file), name)
            # Check each member before tarfile skips its data, because skipping unpacks it.
            for member_count, member in enumerate(archive, 1):
                unpacked_bytes += max(member.size, archive.offset - member.offset_data)
                if unpacked_bytes > max_bytes and (is_compressed or member.issparse()):
                    raise too_large_error(
                        name, f"it unpacks to more than {MAX_UNPACK_RATIO} times its size"
                    )
                if member_count > _MAX_MEMBERS:
                    raise too_large_error(name, f"it contains more than {_MAX_MEMBERS:,} files")
                if len(archive.pax_headers) > _MAX_GLOBAL_HEADERS:
                    raise limited_file.limit_error
        except RecursionError:  # tarfile recurses for each extra header of a member
            raise limited_file.limit_error from None
        except (ValueError, IndexError, OverflowError):
            raise damaged_error(name, "a tar header is not valid") from None
        limited_file.header_bytes_left = None
        yield archive


def _open_tar(file: IO[bytes], name: str) -> tarfile.TarFile:
    try:
        return tarfile.TarFile(fileobj=file)
    except tarfile.ReadError:
        raise damaged_error(name, "it is not a tar archive") from None


def _decompressed(file: IO[bytes], name: str) -> IO[bytes]:
    """Return a gzip, bzip2 or xz/lzma reader for a compressed file, else the file itself.

    The format is detected from the magic bytes. For xz/lzma, one byte is first decompressed under a
    memory limit, to reject a file that would need too much memory.
    """
    header = file.read(8 * SECTOR)
    file.seek(0)
    if header.startswith(b"\x1f\x8b"):
        return cast("IO[bytes]", gzip.GzipFile(fileobj=file))
    if header.startswith(b"BZh") and header[4:10] == b"1AY&SY":
        return bz2.BZ2File(file)
    if not header.startswith((b"\xfd7zXZ", b"\x5d\0\0")):
        return file
    try:
        lzma.LZMADecompressor(memlimit=_XZ_MEMORY_BYTES).decompress(header, 1)
    except lzma.LZMAError as error:
        if "limit" in str(error):
            reason = f"unpacking it needs more than {_XZ_MEMORY_BYTES >> 20} MiB of memory"
            raise too_large_error(name, reason) from None
    return lzma.LZMAFile(file)
