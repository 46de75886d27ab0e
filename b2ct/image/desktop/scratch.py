"""Large unnamed temporary files: others cannot change them, and a kill leaves none behind."""

from __future__ import annotations

import contextlib
import os
import tempfile
from collections.abc import Callable, Iterable, Iterator
from typing import IO, Final

from b2ct.errors import B2ctError
from iso_builder.copying import write_all
from iso_builder.progress import Progress

BLOCK_BYTES: Final = 1 << 20
#: A function that returns a new, empty temporary file.
ScratchFactory = Callable[[], IO[bytes]]


@contextlib.contextmanager
def scratch_files() -> Iterator[ScratchFactory]:
    """Yield a function that creates temporary files, all closed when the block ends."""
    with contextlib.ExitStack() as files:

        def new_file() -> IO[bytes]:
            with _translate_write_errors():
                return files.enter_context(
                    tempfile.TemporaryFile(dir=_scratch_folder(), buffering=0)
                )

        yield new_file


def _scratch_folder() -> str:
    return os.environ.get("TMPDIR") or "/var/tmp"  # noqa: S108 - /tmp is often in memory


@contextlib.contextmanager
def _translate_write_errors() -> Iterator[None]:
    try:
        yield
    except OSError as error:
        raise B2ctError(
            f"cannot write to {_scratch_folder()}: {error.strerror}",
            "set TMPDIR to a folder with free space for twice the data of the disks",
        ) from None


def size_of(file: IO[bytes]) -> int:
    """Return the size of an open file in bytes."""
    return os.fstat(file.fileno()).st_size


def read_blocks(file: IO[bytes], label: str, size: int, progress: Progress) -> Iterator[bytes]:
    """Yield a file's blocks from its beginning, and report progress under ``label``."""
    file.seek(0)
    while block := file.read(BLOCK_BYTES):
        yield block
        progress(label, file.tell(), size)


def write_sparse(file: IO[bytes], content: Iterable[bytes]) -> IO[bytes]:
    """Write blocks to an empty file, with holes for all-zero blocks; return the file."""
    size = 0
    for block in content:
        if block != bytes(len(block)):
            with _translate_write_errors():
                write_all(file.fileno(), block, size)
        size += len(block)
    with _translate_write_errors():
        file.truncate(size)
    return file
