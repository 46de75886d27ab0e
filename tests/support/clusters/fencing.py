"""Build fence device settings, and convert them to Pacemaker's configuration."""

from __future__ import annotations

from typing import Any

from ansible_collections.b2ct.cloud.plugins.filter.pacemaker_fencing import FilterModule

SBD = {"devices": "/dev/disk/by-id/scsi-350000b2c70000001", "power_timeout": 72}


def device(member: str, level: int, agent: str, plug: str = "", **options: str) -> dict[str, Any]:
    """Return the settings of one fence device for a cluster member."""
    name = f"fence-{member}-{level}-{agent.removeprefix('fence_')}"
    return {
        "name": name, "agent": agent, "level": level, "plug": plug or member, "options": options
    }  # fmt: skip


def fencing(
    devices: dict[str, Any], delay: int = 10, passwords: dict[str, str] | None = None
) -> Any:
    """Run the filter pacemaker_fencing on the fence devices, which are given by member."""
    filters = FilterModule().filters()
    return filters["pacemaker_fencing"](devices, list(devices), delay, passwords or {}, SBD)


def bmc_devices(*members: str) -> dict[str, Any]:
    """Return one IPMI fence device for each member, by member."""
    return {name: [device(name, 1, "fence_ipmilan", ip=f"bmc-{name}")] for name in members}
