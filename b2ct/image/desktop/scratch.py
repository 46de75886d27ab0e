"""Large temporary files. They have no name: others cannot change them, and a kill leaves none."""

from __future__ import annotations

import contextlib
import os
import tempfile
from collections.abc import Callable, Iterable, Iterator
from typing import IO, Final

from b2ct.errors import B2ctError
from iso_builder.copying import write_all
from iso_builder.progress import Progress

BLOCK: Final = 1 << 20
#: Returns a new, empty file.
Scratch = Callable[[], IO[bytes]]


@contextlib.contextmanager
def scratch_files() -> Iterator[Scratch]:
    """Make files that exist until they are closed, or until the block ends."""
    with contextlib.ExitStack() as files:

        def new() -> IO[bytes]:
            with _writing():
                return files.enter_context(tempfile.TemporaryFile(dir=_folder(), buffering=0))

        yield new


def _folder() -> str:
    return os.environ.get("TMPDIR") or "/var/tmp"  # noqa: S108 - /tmp is often in memory


@contextlib.contextmanager
def _writing() -> Iterator[None]:
    try:
        yield
    except OSError as error:
        raise B2ctError(
            f"cannot write to {_folder()}: {error.strerror}",
            "set TMPDIR to a folder with free space for twice the data of the disks",
        ) from None


def size_of(file: IO[bytes]) -> int:
    """Return the size of an open file in bytes."""
    return os.fstat(file.fileno()).st_size


def blocks(file: IO[bytes], what: str, size: int, progress: Progress) -> Iterator[bytes]:
    """Read a file from its beginning."""
    file.seek(0)
    while block := file.read(BLOCK):
        yield block
        progress(what, file.tell(), size)


def fill(file: IO[bytes], content: Iterable[bytes]) -> IO[bytes]:
    """Write to an empty file, with holes in place of zeros, and return it."""
    size = 0
    for block in content:
        if block != bytes(len(block)):
            with _writing():
                write_all(file.fileno(), block, size)
        size += len(block)
    with _writing():
        file.truncate(size)
    return file
