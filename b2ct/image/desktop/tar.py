"""List a tar archive of somebody else, which may be compressed, in limited time and memory."""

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

from b2ct.image.desktop.headers import SECTOR, damaged
from b2ct.image.desktop.limits import too_large
from b2ct.image.desktop.scratch import size_of

#: Disks with a system compress far less than this. Zeros compress a thousand times and more.
LARGEST_RATIO: Final = 100
#: So much may be unpacked whatever the ratio.
_FREE: Final = 1 << 30
_MOST_MEMBERS: Final = 2000
_LARGEST_HEADER: Final = 64 << 10
_ALL_HEADERS: Final = 4 << 20
#: Each member gets a copy of the archive's global headers.
_MOST_GLOBAL_HEADERS: Final = 100
#: ``xz -9`` needs 65 MiB.
_XZ_MEMORY: Final = 128 << 20


class _Headers:
    """A file of which only little can be read while ``left`` is set.

    To list an archive, tarfile reads each header whole, of whatever size, and seeks over the data.

    :param again: how many bytes may be unpacked again; each step back starts from the beginning.
    """

    def __init__(self, file: IO[bytes], name: str, again: float) -> None:
        self.left: int | None = _ALL_HEADERS
        self.tell = file.tell
        self.seekable = file.seekable
        self._file = file
        self._name = name
        self._again = again
        self.refusal = too_large(name, "it has more or longer tar headers than a VM needs")

    def seek(self, place: int) -> int:
        if place < self.tell():
            self._again -= place
            if self._again < 0:
                raise too_large(self._name, "it is compressed, and its files are out of order")
        return self._file.seek(place)

    def read(self, size: int) -> bytes:
        if self.left is not None:
            self.left -= size
            if self.left < 0 or not 0 <= size <= _LARGEST_HEADER:
                raise self.refusal
        return self._file.read(size)


@contextlib.contextmanager
def listed_archive(path: Path) -> Iterator[tarfile.TarFile]:
    """Open an archive, and read its list of members.

    :raises B2ctError: it is too large. Other errors are those of tarfile and the decompressors.
    """
    name = str(path)
    with path.open("rb") as packed, _unpacked(packed, name) as file:
        most = _FREE + LARGEST_RATIO * size_of(packed)
        size = 0
        is_compressed = file is not packed
        headers = _Headers(file, name, 3 * most if is_compressed else math.inf)
        try:
            archive = _first_header(cast("IO[bytes]", headers), name)
            # Each member is judged before its data are skipped, which unpacks them.
            for number, member in enumerate(archive, 1):
                size += max(member.size, archive.offset - member.offset_data)
                if size > most and (is_compressed or member.issparse()):
                    raise too_large(name, f"it unpacks to more than {LARGEST_RATIO} times its size")
                if number > _MOST_MEMBERS:
                    raise too_large(name, f"it contains more than {_MOST_MEMBERS:,} files")
                if len(archive.pax_headers) > _MOST_GLOBAL_HEADERS:
                    raise headers.refusal
        except RecursionError:  # tarfile calls itself for each further header of a member
            raise headers.refusal from None
        except (ValueError, IndexError, OverflowError):
            raise damaged(name, "a tar header is not valid") from None
        headers.left = None
        yield archive


def _first_header(file: IO[bytes], name: str) -> tarfile.TarFile:
    try:
        return tarfile.TarFile(fileobj=file)
    except tarfile.ReadError:
        raise damaged(name, "it is not a tar archive") from None


def _unpacked(file: IO[bytes], name: str) -> IO[bytes]:
    start = file.read(8 * SECTOR)
    file.seek(0)
    if start.startswith(b"\x1f\x8b"):
        return cast("IO[bytes]", gzip.GzipFile(fileobj=file))
    if start.startswith(b"BZh") and start[4:10] == b"1AY&SY":
        return bz2.BZ2File(file)
    if not start.startswith((b"\xfd7zXZ", b"\x5d\0\0")):
        return file
    try:
        lzma.LZMADecompressor(memlimit=_XZ_MEMORY).decompress(start, 1)
    except lzma.LZMAError as error:
        if "limit" in str(error):
            reason = f"unpacking it needs more than {_XZ_MEMORY >> 20} MiB of memory"
            raise too_large(name, reason) from None
    return lzma.LZMAFile(file)
