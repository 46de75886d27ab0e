"""Atomic replacement of files that other processes may read at any moment."""

import contextlib
import os
import tempfile
from pathlib import Path


def replace_file(
    path: Path, content: "str | bytes", mode: int, owner: int = -1, group: int = -1
) -> None:
    """Replace a file atomically and durably; the new file already has its final owner and mode.

    The temporary file is private and hidden, so apt, dnf and GRUB ignore it in their folders.
    """
    data = content.encode("utf-8", "surrogateescape") if isinstance(content, str) else content
    descriptor, temporary = tempfile.mkstemp(dir=str(path.parent), prefix=".b2ct-")
    try:
        with os.fdopen(descriptor, "wb") as stream:
            os.fchown(descriptor, owner, group)
            os.fchmod(descriptor, mode)
            stream.write(data)
            stream.flush()
            os.fsync(descriptor)
        Path(temporary).replace(path)
    except BaseException:
        with contextlib.suppress(OSError):
            Path(temporary).unlink()
        raise
    flush_to_disk(path.parent)  # or a power failure could undo the rename


def flush_to_disk(path: Path) -> None:
    """Wait until a file's content, or a folder's entries, are on the disk."""
    descriptor = os.open(path, os.O_RDONLY)
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)
