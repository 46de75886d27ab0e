"""A planned switch: move the services of the failover pair to the other node."""

from __future__ import annotations

import time
from dataclasses import dataclass
from typing import Any, Final

from b2ct.clusters.pair import PairStatus, status
from b2ct.clusters.pair_nodes import NodeStatus, PairNodes
from b2ct.errors import B2ctError
from b2ct.model import HaEngine
from iso_builder.progress import Progress

#: Time limit for stopping all services on one node and starting them on the other, in seconds.
LIMIT_S: Final = 600.0
_PAUSE_S: Final = 1.0
#: Pacemaker's name of the group of services, as the role pair_pacemaker makes it.
GROUP: Final = "b2ct-services"


@dataclass(frozen=True)
class SwitchReport:
    """The nodes between which the services moved, and the seconds that it took."""

    source: str
    target: str
    seconds: float

    def as_json(self) -> dict[str, Any]:
        """Return it as JSON's types."""
        return {"from": self.source, "to": self.target, "seconds": round(self.seconds, 1)}

    def as_text(self) -> str:
        """Return it in words."""
        return f"moved from {self.source} to {self.target} in {self.seconds:.0f} s\n"


def refuse_unless_ready(pair: PairStatus, target: str | None) -> tuple[NodeStatus, NodeStatus]:
    """Return the active node and the one that can take over.

    :raises B2ctError: anything is wrong with the pair, or the services are there already.
    """
    active = pair.active
    if active is None or pair.problems:
        why = pair.problems[0] if pair.problems else "no node is active"
        raise B2ctError(
            f"the HA pair is not ready for a switch: {why}",
            f"see all with: b2ct ha status {pair.site}",
        )
    names = [node.name for node in pair.nodes]
    if target is not None and target not in names:
        raise B2ctError(
            f"{target!r} is not a node of the HA pair", f"the HA pair is {' and '.join(names)}"
        )
    if target == active.name:
        raise B2ctError(f"the services are already on {target}", "there is nothing to do")
    return active, next(node for node in pair.nodes if node is not active)


def command(nodes: PairNodes, target: str) -> str:
    """Return the command that moves the group away; it runs on the active node."""
    if nodes.pair.engine is HaEngine.HEARTBEAT:
        return "/usr/share/heartbeat/hb_standby all"
    group = f"crm_resource --resource {GROUP}"
    # crm_resource runs only the last of several actions, so there are three calls. Without --clear
    # the constraint of --move would keep the services on their new node.
    return (
        f"{group} --move --node {nodes.engine_name(target)} || exit;"
        f" crm_resource --wait --timeout={LIMIT_S:.0f}; code=$?;"
        f" {group} --clear; exit $code"
    )


def hand_over(nodes: PairNodes, active: str, standby: str) -> None:
    """Make the active node move the services to the other one.

    :raises B2ctError: it refuses.
    """
    done = nodes.run(active, command(nodes, standby), timeout_s=LIMIT_S)
    if done.code != 0:
        raise B2ctError(
            f"{active} refused to hand over: {done.reason}",
            f"see its status with: b2ct ha status {nodes.site.site.name}",
        )


def switch(nodes: PairNodes, target: str | None, progress: Progress) -> SwitchReport:
    """Move the services to the other node; refuse unless the pair is healthy.

    :raises B2ctError: the pair is not ready, or the services did not come up in time.
    """
    active, standby = refuse_unless_ready(status(nodes), target)
    begun = time.monotonic()
    hand_over(nodes, active.name, standby.name)
    seconds = wait_active(nodes, standby.name, begun, progress)
    return SwitchReport(active.name, standby.name, seconds)


def wait_active(
    nodes: PairNodes, target: str, begun: float, progress: Progress, limit_s: float = LIMIT_S
) -> float:
    """Wait until a node is active with all its services; return the seconds since ``begun``."""
    last = ""
    while (waited := time.monotonic() - begun) < limit_s:
        progress(f"waiting for {target}", int(waited), 0)
        node = next(one for one in status(nodes).nodes if one.name == target)
        late = [f"{unit} is {state}" for unit, state in node.units.items() if state != "active"]
        if node.active and node.holds != "moving" and not late:
            return time.monotonic() - begun
        if node.error:
            last = node.error
        elif node.active and late:
            last = late[0]
        else:
            last = f"it holds {node.holds}"
        time.sleep(_PAUSE_S)
    raise B2ctError(
        f"the services did not come up on {target} within {limit_s:.0f} s: {last}",
        f"look at: journalctl -b on {target}, and b2ct ha status {nodes.site.site.name}",
    )
