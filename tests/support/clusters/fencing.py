"""Fence devices, as Pacemaker is told of them."""

from __future__ import annotations

from typing import Any

from ansible_collections.b2ct.cloud.plugins.filter.pacemaker_fencing import FilterModule

SBD = {"devices": "/dev/disk/by-id/scsi-350000b2c70000001", "power_timeout": 72}


def device(member: str, level: int, agent: str, plug: str = "", **options: str) -> dict[str, Any]:
    name = f"fence-{member}-{level}-{agent.removeprefix('fence_')}"
    return {
        "name": name, "agent": agent, "level": level, "plug": plug or member, "options": options
    }  # fmt: skip


def fencing(
    devices: dict[str, Any], delay: int = 10, passwords: dict[str, str] | None = None
) -> Any:
    filters = FilterModule().filters()
    return filters["pacemaker_fencing"](devices, list(devices), delay, passwords or {}, SBD)


def boards(*members: str) -> dict[str, Any]:
    return {name: [device(name, 1, "fence_ipmilan", ip=f"bmc-{name}")] for name in members}
