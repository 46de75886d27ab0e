"""How large a machine from somebody else may be."""

from __future__ import annotations

from typing import Final

from b2ct.errors import B2ctError

MOST_DISKS: Final = 64
_LARGEST_DISK: Final = 16 << 40
UNPACK_IT: Final = "if you trust it, unpack it yourself, and name its disks"


def too_large(name: str, reason: str, hint: str = UNPACK_IT) -> B2ctError:
    """Return the error for a file that would take too much time, memory or space."""
    return B2ctError(f"{name} is too large: {reason}", hint)


def demand_possible_disk(name: str, capacity: int) -> None:
    """Raise :class:`B2ctError` if a disk has too many bytes for its guest."""
    if capacity > _LARGEST_DISK:
        reason = f"it is a disk of more than {_LARGEST_DISK >> 40} TiB"
        raise too_large(name, reason, "make the disk smaller, and export the VM again")
