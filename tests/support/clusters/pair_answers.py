"""Canned status output of the nodes of an HA pair."""

from __future__ import annotations

from b2ct.remote.hosts import CommandResult

UNITS = ["mariadb", "opennebula", "opennebula-flow", "opennebula-gate", "opennebula-fireedge"]
HEARTBEAT = {"group": "all", "peer": "active", "link eno2": "up", "link eno1": "up"}


def unit_properties(active: str, boot: str = "disabled", load: str = "loaded") -> str:
    """Return the output of `systemctl show` for a unit in these states."""
    return f"LoadState={load}\nActiveState={active}\nUnitFileState={boot}\n"


def answer(active: bool, engine: dict[str, str] = HEARTBEAT, **parts: str) -> CommandResult:
    """Return the status output of a healthy node of an HA pair, active or standby.

    The output consists of sections that start with "@@NAME". ``engine`` has those of the cluster
    manager, and ``parts`` replaces any section, with "_" for a space in its name.
    """
    services = [unit_properties("active" if active else "inactive")] * len(UNITS)
    role = "Primary/Secondary" if active else "Secondary/Primary"
    sections = {
        "address": "2: eno1 inet 10.20.0.5/24 scope global" if active else "",
        "units": "\n".join([unit_properties("active", "enabled"), *services]),
        "notes": "",
        "volume database": f"{role} Connected UpToDate/UpToDate{' mounted' if active else ''}",
        **engine,
        **{name.replace("_", " "): part for name, part in parts.items()},
    }
    return CommandResult(0, "\n".join(f"@@{name}\n{part}" for name, part in sections.items()))


ACTIVE = answer(True)
