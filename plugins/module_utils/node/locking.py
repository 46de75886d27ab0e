"""Locks on existing files and folders, so that only one process at a time works on them."""

import fcntl
import os
from collections.abc import Iterator
from contextlib import contextmanager


@contextmanager
def locked(path: "str | os.PathLike[str]", *, wait: bool = True) -> "Iterator[None]":
    """Hold an exclusive lock. Without ``wait``, another holder causes BlockingIOError."""
    descriptor = os.open(path, os.O_RDONLY)
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX if wait else fcntl.LOCK_EX | fcntl.LOCK_NB)
        yield
    finally:
        os.close(descriptor)
