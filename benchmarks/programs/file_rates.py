"""Print a file system's rates in MiB/s and files/s, as JSON. Arguments: folder, MiB, files."""

import json
import os
import sys
import tempfile
import time
from contextlib import contextmanager
from pathlib import Path

MIB = 1 << 20
rates = {}


@contextmanager
def timed(operation, amount):
    """Record the rate at which the block handles ``amount``."""
    started_at = time.monotonic()
    yield
    rates[operation] = amount / (time.monotonic() - started_at)


def measure_large_file(path, mib):
    """Write and sync a file, and read it without the page cache."""
    block = os.urandom(MIB)
    with timed("write", mib), path.open("wb", buffering=0) as file:
        for _ in range(mib):
            file.write(block)
        os.fsync(file.fileno())
    with path.open("rb", buffering=0) as file:
        os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
        with timed("read", mib):
            while file.read(MIB):
                pass


def measure_small_files(paths):
    """Create, stat and remove empty files."""
    with timed("create", len(paths)):
        for path in paths:
            os.close(os.open(path, os.O_CREAT | os.O_WRONLY))
        os.sync()
    with timed("stat", len(paths)):
        for path in paths:
            path.stat()
    with timed("remove", len(paths)):
        for path in paths:
            path.unlink()
        os.sync()


parent, size_mib, file_count = sys.argv[1:]
with tempfile.TemporaryDirectory(prefix="b2ct-bench-", dir=parent) as folder:
    measure_large_file(Path(folder, "big"), int(size_mib))
    measure_small_files([Path(folder, f"f{number}") for number in range(int(file_count))])
print(json.dumps(rates))
