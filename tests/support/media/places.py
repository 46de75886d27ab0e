"""Fast temporary folders for property tests that write files for thousands of examples."""

from __future__ import annotations

import shutil
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

_RAM_DISK = Path("/dev/shm")
_MIN_FREE_BYTES = 1 << 30


@contextmanager
def scratch() -> Iterator[Path]:
    """Yield a temporary folder: in /dev/shm if that has 1 GiB free, else in the usual place."""
    has_free_space = _RAM_DISK.is_dir() and shutil.disk_usage(_RAM_DISK).free >= _MIN_FREE_BYTES
    parent = _RAM_DISK if has_free_space else None
    with tempfile.TemporaryDirectory(prefix="b2ct-test-", dir=parent) as name:
        yield Path(name)
