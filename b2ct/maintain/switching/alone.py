"""Start the services of the HA pair on one node, while the other one stays dead."""

from __future__ import annotations

from collections.abc import Collection
from typing import Final

from b2ct.derived.pair import resolve_ha_pair, vip_query_command
from b2ct.errors import B2ctError
from b2ct.maintain.site import RunningSite, step_of, until_none
from b2ct.maintain.work import Step
from b2ct.model import HaEngine, Site

#: What b2ct-ha-alone of each engine says about a copy that must not be used.
_OUTDATED: Final = "has newer data"


def survivor(site: Site, off: Collection[str]) -> str | None:
    """Return the remaining node of the HA pair if exactly one is off."""
    remaining = [name for name in site.ha_nodes if name not in off]
    return remaining[0] if len(remaining) == 1 else None


def start_alone(running: RunningSite, name: str, limit_s: float) -> Step:
    """Return the step that fences the other node, and waits until this one has the VIP."""
    ha_pair = resolve_ha_pair(running.site)
    assert ha_pair is not None
    peer = ha_pair.peer(running.site.resolved[name]).name
    is_pacemaker = ha_pair.engine is HaEngine.PACEMAKER
    program = step_of("pair_pacemaker", "alone.sh") if is_pacemaker else "b2ct-ha-alone"

    def missing_vip() -> list[str]:
        answer = running.hosts.run(name, vip_query_command(ha_pair.address.ip))
        if answer.code == 0 and answer.text:
            return []
        return [f"{name} has not taken over; see docs/guides/repair-the-ha-pair.md"]

    def take_over() -> list[str]:
        if not missing_vip():
            return []
        answer = running.hosts.run(name, f"PATH=$PATH:/usr/local/sbin {program}", timeout_s=limit_s)
        if answer.code == 0:
            return []
        if _OUTDATED in answer.reason:
            raise B2ctError(f"{name}: {answer.reason.splitlines()[-1]}")
        return [f"{name}: {answer.reason}"]

    return Step(
        f"Fence {peer}, and start the services of the HA pair on {name} alone",
        lambda: until_none(take_over, limit_s) or until_none(missing_vip, limit_s),
        [f"anything that {peer} has written while {name} was off is lost"],
    )
