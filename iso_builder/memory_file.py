"""Files that exist only in memory."""

from __future__ import annotations

import ctypes
import os
from typing import BinaryIO, Final

_MFD_CLOEXEC: Final = 1


def memory_file(content: bytes = b"") -> BinaryIO:
    """Return an open in-memory file (memfd) with this content, readable only by its owner."""
    # A Python that was built for an old glibc, such as conda's, lacks os.memfd_create.
    descriptor = ctypes.CDLL(None, use_errno=True).memfd_create(b"b2ct", _MFD_CLOEXEC)
    if descriptor < 0:
        error_number = ctypes.get_errno()
        raise OSError(error_number, os.strerror(error_number))
    os.fchmod(descriptor, 0o600)
    file = os.fdopen(descriptor, "w+b")
    file.write(content)
    file.flush()
    file.seek(0)
    return file
