"""Start the services of the HA pair on one node, while the other one stays dead."""

from __future__ import annotations

from collections.abc import Collection
from typing import Final

from b2ct.derived.pair import resolve_ha_pair, vip_query_command
from b2ct.errors import B2ctError
from b2ct.maintain.site import RunningSite, role_script_command, wait_until_ok
from b2ct.maintain.work import Step
from b2ct.model import HaEngine, Site

#: How b2ct-ha-alone, for either engine, refuses an outdated copy. These words are a protocol: the
#: scripts that earlier releases have put on nodes give no other sign.
OUTDATED_ANSWER: Final = "has newer data"


def surviving_ha_node(site: Site, off: Collection[str]) -> str | None:
    """Return the remaining node of the HA pair if exactly one is off."""
    remaining = [name for name in site.ha_nodes if name not in off]
    return remaining[0] if len(remaining) == 1 else None


def start_alone_step(running: RunningSite, name: str, limit_s: float) -> Step:
    """Return the step that fences the other node, and waits until this one has the VIP.

    This starts the HA pair's services on ``name`` while its peer stays dead.
    """
    ha_pair = resolve_ha_pair(running.site)
    assert ha_pair is not None
    peer = ha_pair.peer(running.site.resolved[name]).name
    is_pacemaker = ha_pair.engine is HaEngine.PACEMAKER
    program = role_script_command("pair_pacemaker", "alone.sh") if is_pacemaker else "b2ct-ha-alone"

    def missing_vip() -> list[str]:
        """Return a problem unless the node has the VIP."""
        result = running.hosts.run(name, vip_query_command(ha_pair.address.ip))
        if result.code == 0 and result.text:
            return []
        return [f"{name} has not taken over; see docs/guides/repair-the-ha-pair.md"]

    def take_over() -> list[str]:
        """Try to start the services on the node; raise if its data are outdated."""
        if not missing_vip():
            return []
        result = running.hosts.run(name, f"PATH=$PATH:/usr/local/sbin {program}", timeout_s=limit_s)
        if result.code == 0:
            return []
        if OUTDATED_ANSWER in result.reason:
            raise B2ctError(f"{name}: {result.reason.splitlines()[-1]}")
        return [f"{name}: {result.reason}"]

    return Step(
        f"Fence {peer}, and start the services of the HA pair on {name} alone",
        lambda: wait_until_ok(take_over, limit_s) or wait_until_ok(missing_vip, limit_s),
        [f"anything that {peer} has written while {name} was off is lost"],
    )
