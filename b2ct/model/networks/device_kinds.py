"""The usual names of network devices that `ip link` shows, but that are not NICs."""

from __future__ import annotations

import re
from enum import StrEnum
from typing import Final


class VirtualDevice(StrEnum):
    """A kind of device that software creates."""

    BOND = "bond"
    VLAN = "VLAN"
    BRIDGE = "bridge"
    LOOPBACK = "loopback device"


_NAME_PATTERNS: Final = {
    VirtualDevice.BOND: r"(?:nm-)?(?:bond|team)(?:[\d_-].*)?",
    VirtualDevice.VLAN: r"vlan\d+",
    VirtualDevice.BRIDGE: r"(?:nm-|vm|vir|one|ovs|xen|cloud)?(?:br|bridge)(?:[\d_-].*)?|docker\d+",
    VirtualDevice.LOOPBACK: r"lo",
}


def virtual_device(name: str) -> VirtualDevice | None:
    """Return the kind of virtual device that usually has this name; None for a NIC's name."""
    return next(
        (kind for kind, pattern in _NAME_PATTERNS.items() if re.fullmatch(pattern, name.lower())),
        None,
    )
