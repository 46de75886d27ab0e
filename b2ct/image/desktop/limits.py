"""Size limits for an imported, untrusted VM."""

from __future__ import annotations

from typing import Final

from b2ct.errors import B2ctError

MAX_DISKS: Final = 64
_MAX_DISK_BYTES: Final = 16 << 40
UNPACK_HINT: Final = "if you trust it, unpack it yourself, and name its disks"


def too_large_error(name: str, reason: str, hint: str = UNPACK_HINT) -> B2ctError:
    """Return the error for a file that would take too much time, memory or space."""
    return B2ctError(f"{name} is too large: {reason}", hint)


def require_sane_capacity(name: str, capacity: int) -> None:
    """Raise :class:`B2ctError` if a disk's virtual size in bytes exceeds the limit."""
    if capacity > _MAX_DISK_BYTES:
        reason = f"it is a disk of more than {_MAX_DISK_BYTES >> 40} TiB"
        raise too_large_error(name, reason, "make the disk smaller, and export the VM again")
