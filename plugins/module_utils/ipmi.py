"""Advice for an IPMI fence device that fails. Its agent reports nearly every cause as a timeout."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

#: fence_ipmilan, and its other names.
_AGENTS: Final = frozenset(
    f"fence_{name}" for name in ("ipmilan", "ipmilanplus", "idrac", "ilo3", "ilo4", "ilo5", "imm")
)


def ipmi_hints(agent: str, options: Mapping[str, object]) -> list[str]:
    """Return a hint with the BMC's address and the usual causes; none for another protocol."""
    if agent not in _AGENTS:
        return []
    address = options.get("ip") or options.get("ipaddr") or "its address"
    port = options.get("ipport", 623)
    return [
        f"check the BMC at {address}: IPMI over LAN may be off, UDP port {port} closed, or the"
        " user's password or privilege wrong, or it needs the options lanplus: true and cipher: 17"
    ]
