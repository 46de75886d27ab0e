"""A planned switchover: move the services of the HA pair to the other node."""

from __future__ import annotations

import time
from dataclasses import dataclass
from typing import Any, Final

from b2ct.clusters.pair import PairStatus, query_pair_status
from b2ct.clusters.pair_nodes import NodeStatus, PairNodes
from b2ct.errors import B2ctError
from b2ct.model import HaEngine
from iso_builder.progress import Progress

#: Time limit for stopping all services on one node and starting them on the other, in seconds.
SWITCH_TIMEOUT_S: Final = 600.0
_POLL_INTERVAL_S: Final = 1.0
#: The name of Pacemaker's resource group for the services, as the role pair_pacemaker creates it.
RESOURCE_GROUP: Final = "b2ct-services"


@dataclass(frozen=True)
class SwitchReport:
    """The nodes between which the services moved, and the seconds that it took."""

    source: str
    target: str
    seconds: float

    def as_json(self) -> dict[str, Any]:
        """Return the report as JSON data."""
        return {"from": self.source, "to": self.target, "seconds": round(self.seconds, 1)}

    def as_text(self) -> str:
        """Return the report as one line of text."""
        return f"moved from {self.source} to {self.target} in {self.seconds:.0f} s\n"


def refuse_unless_ready(pair: PairStatus, target: str | None) -> tuple[NodeStatus, NodeStatus]:
    """Return the active and the standby node, if the HA pair is ready for a switchover.

    :raises B2ctError: the pair has a problem, or ``target`` is unknown or already active.
    """
    active = pair.active
    if active is None or pair.problems:
        reason = pair.problems[0] if pair.problems else "no node is active"
        raise B2ctError(
            f"the HA pair is not ready for a switch: {reason}",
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


def hand_over_command(nodes: PairNodes, target: str) -> str:
    """Return the shell command with which the active node moves the services to ``target``."""
    if nodes.pair.engine is HaEngine.HEARTBEAT:
        return "/usr/share/heartbeat/hb_standby all"
    group = f"crm_resource --resource {RESOURCE_GROUP}"
    # crm_resource runs only the last of several actions, so there are three calls. Without --clear
    # the constraint of --move would keep the services on their new node.
    return (
        f"{group} --move --node {nodes.engine_name(target)} || exit;"
        f" crm_resource --wait --timeout={SWITCH_TIMEOUT_S:.0f}; code=$?;"
        f" {group} --clear; exit $code"
    )


def hand_over(nodes: PairNodes, active: str, standby: str) -> None:
    """Tell the active node to move the services to the standby node.

    :raises B2ctError: the active node refuses.
    """
    result = nodes.run(active, hand_over_command(nodes, standby), timeout_s=SWITCH_TIMEOUT_S)
    if result.code != 0:
        raise B2ctError(
            f"{active} refused to hand over: {result.reason}",
            f"see its status with: b2ct ha status {nodes.site.site.name}",
        )


def switch_over(nodes: PairNodes, target: str | None, progress: Progress) -> SwitchReport:
    """Move the services to the other node; refuse unless the pair is healthy.

    :raises B2ctError: the pair is not ready, or the services did not come up in time.
    """
    active, standby = refuse_unless_ready(query_pair_status(nodes), target)
    started_at = time.monotonic()
    hand_over(nodes, active.name, standby.name)
    seconds = wait_active(nodes, standby.name, started_at, progress)
    return SwitchReport(active.name, standby.name, seconds)


def wait_active(
    nodes: PairNodes,
    target: str,
    started_at: float,
    progress: Progress,
    limit_s: float = SWITCH_TIMEOUT_S,
) -> float:
    """Wait until a node is active with all services; return the seconds since ``started_at``.

    ``limit_s`` begins anew whenever more services run there than before.
    """
    last_reason = ""
    most_running = 0
    allowed_s = limit_s
    while (waited := time.monotonic() - started_at) < allowed_s:
        progress(f"waiting for {target}", int(waited), 0)
        node = next(
            node_status
            for node_status in query_pair_status(nodes).nodes
            if node_status.name == target
        )
        pending_units = [
            f"{unit} is {state}" for unit, state in node.units.items() if state != "active"
        ]
        if node.active and node.holds != "moving" and not pending_units:
            return time.monotonic() - started_at
        if (running := len(node.units) - len(pending_units)) > most_running:
            most_running = running
            allowed_s = time.monotonic() - started_at + limit_s
        if node.error:
            last_reason = node.error
        elif node.active and pending_units:
            last_reason = pending_units[0]
        else:
            last_reason = f"it holds {node.holds}"
        time.sleep(_POLL_INTERVAL_S)
    raise B2ctError(
        f"the services did not come up on {target} within {allowed_s:.0f} s: {last_reason}",
        f"look at: journalctl -b on {target}, and b2ct ha status {nodes.site.site.name}",
    )
