"""Files that exist only in memory."""

from __future__ import annotations

import ctypes
import os
from typing import BinaryIO, Final

_MFD_CLOEXEC: Final = 1


def memory_file(content: bytes = b"") -> BinaryIO:
    """Return an open file that only its owner can read."""
    # A Python that was built for an old glibc, such as conda's, lacks os.memfd_create.
    descriptor = ctypes.CDLL(None, use_errno=True).memfd_create(b"b2ct", _MFD_CLOEXEC)
    if descriptor < 0:
        code = ctypes.get_errno()
        raise OSError(code, os.strerror(code))
    os.fchmod(descriptor, 0o600)
    file = os.fdopen(descriptor, "w+b")
    file.write(content)
    file.flush()
    file.seek(0)
    return file
