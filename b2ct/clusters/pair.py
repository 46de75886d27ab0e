"""The state of the HA pair: which node is active, and whether the other can take over.

`b2ct ha status` and `b2ct verify` both use :data:`CHECKS`.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import asdict, dataclass
from functools import cached_property
from typing import Any, Final

from b2ct.clusters.pair_nodes import NodeStatus, PairNodes, parse_node_status, status_script
from b2ct.remote.liveness import FENCE_PROGRAM
from b2ct.shared.ipmi import ipmi_hints
from b2ct.shared.node.programs import fence

#: DRBD's disk state for a replica that has all data.
_UP_TO_DATE: Final = "UpToDate"
_CONNECTED_STATES: Final = ("Connected", "Established")
#: The states that Heartbeat and Corosync report for a working link.
_LINK_UP_STATES: Final = ("up", "connected")
#: A node that an earlier release has deployed knows only ``status``.
_FENCE_CHECK: Final = (
    f"{FENCE_PROGRAM} {{0}} check; code=$?; [ $code = {fence.USAGE} ] || exit $code;"
    f" {FENCE_PROGRAM} {{0}} status"
)


@dataclass(frozen=True)
class PairStatus:
    """The state of both nodes, and the problems of the pair."""

    site: str
    engine: str
    address: str
    nodes: tuple[NodeStatus, NodeStatus]

    @cached_property
    def problems(self) -> tuple[str, ...]:
        """The problems of the pair, the worst first."""
        return tuple(problem for check in CHECKS.values() for problem in check(self.nodes))

    @property
    def good(self) -> bool:
        """Whether the services run, and the other node can take over."""
        return not self.problems

    @property
    def active(self) -> NodeStatus | None:
        """The node with the services; None if no node or both have them."""
        active = [node for node in self.nodes if node.active]
        return active[0] if len(active) == 1 else None

    def as_json(self) -> dict[str, Any]:
        """Return the status as JSON data."""
        return {
            "site": self.site,
            "engine": self.engine,
            "address": self.address,
            "active": self.active.name if self.active else None,
            "good": self.good,
            "problems": list(self.problems),
            "nodes": {node.name: asdict(node) for node in self.nodes},
        }

    def as_text(self) -> str:
        """Return the state of both nodes and the pair's problems as text."""
        location = f"on {self.active.name}" if self.active else "not on exactly one node"
        lines = [f"{self.site}: {self.address} is {location} ({self.engine})"]
        for node in self.nodes:
            lines += _node_lines(node)
        lines += [f"  ! {problem}" for problem in self.problems]
        lines.append(
            "  the other node could take over" if self.good else "  the HA pair is NOT healthy"
        )
        return "\n".join(lines) + "\n"


def _node_lines(node: NodeStatus) -> Iterator[str]:
    """Yield the text lines for one node: its role, engine, volumes, links and units."""
    if node.error:
        yield f"  {node.name}: no answer: {node.error}"
        return
    if node.active:
        role = "active"
    elif node.holds_anything:
        role = "partly active"
    else:
        role = "standby"
    yield f"  {node.name}: {role}, engine {node.engine}, sees the other one {node.sees_peer}"
    for name, volume in node.volumes.items():
        yield (
            f"    volume {name}: {volume.role}, {volume.connection}, {volume.disk}/"
            f"{volume.peer_disk}{', mounted' if volume.mounted else ''}"
        )
    if node.links:
        yield "    links: " + ", ".join(f"{name} {state}" for name, state in node.links.items())
    if node.units and node.holds_anything:
        yield "    units: " + ", ".join(f"{name} {state}" for name, state in node.units.items())


def query_pair_status(nodes: PairNodes, *, fencing: bool = False) -> PairStatus:
    """Query both nodes of the HA pair, and return their status.

    :param fencing: also let each node query the other's fence devices, which takes seconds.
    """
    results = nodes.run_each({name: status_script(nodes, name) for name in nodes.names})
    fencing_errors = dict.fromkeys(nodes.names, "")
    if fencing:
        commands = {name: _FENCE_CHECK.format(nodes.other(name)) for name in fencing_errors}
        for name, fence_result in nodes.run_each(commands).items():
            if fence_result.code == fence.OFF and results[nodes.other(name)].code == 0:
                fencing_errors[name] = "a fence device reports that it is off, although it runs"
            elif fence_result.code not in (fence.ON, fence.OFF):
                parts = [fence_result.reason or "no reason is given"]
                for device in nodes.site.resolved[nodes.other(name)].fence:
                    parts += ipmi_hints(device.agent, device.options)
                fencing_errors[name] = "; ".join(parts)
    first, second = (
        parse_node_status(nodes, name, results[name], fencing_errors[name]) for name in nodes.names
    )
    return PairStatus(
        site=nodes.site.site.name,
        engine=nodes.pair.engine.value,
        address=str(nodes.pair.address.ip),
        nodes=(first, second),
    )


NodeStatuses = Sequence[NodeStatus]


def _check_single_active(nodes: NodeStatuses) -> Iterator[str]:
    """Yield a problem if both nodes hold the VIP or volumes, or if neither is active."""
    if all(node.holds_anything for node in nodes):
        yield (
            "both nodes have the VIP or volumes of the HA pair:"
            " see docs/guides/repair-the-ha-pair.md, Split brain"
        )
    elif not any(node.active for node in nodes):
        if any(node.error for node in nodes):
            yield "the services run on no node that answers"
        else:
            yield "the services run on no node: see docs/guides/repair-the-ha-pair.md"


def _check_reachable(nodes: NodeStatuses) -> Iterator[str]:
    """Yield a problem for each node of the HA pair that does not answer."""
    for node in nodes:
        if node.error:
            yield f"{node.name} does not answer: {node.error}"


def _check_engine(nodes: NodeStatuses) -> Iterator[str]:
    """Yield a problem if a node's cluster engine is down, or misses its peer or a link."""
    for node in nodes:
        if node.engine == "activating":
            yield (
                f"{node.name} waits for the other node to start,"
                " see docs/guides/repair-the-ha-pair.md, Both nodes off"
            )
        elif node.engine != "active" and not node.error:
            yield f"{node.name}: the engine does not run ({node.engine})"
        elif node.sees_peer != "active" and not node.error:
            yield f"{node.name} sees the other node as {node.sees_peer}"
        for link, state in node.links.items():
            if node.engine == "active" and state not in _LINK_UP_STATES:
                yield f"{node.name}: the link {link} is {state}"


def _check_fencing(nodes: NodeStatuses) -> Iterator[str]:
    """Yield a problem if a node was told to run alone, or cannot fence its peer.

    ``alone`` and ``peer_is_off`` are an admin's overrides, set with ``b2ct-ha-alone``. ``fencing``
    is the error from querying the peer's fence devices.
    """
    remedy = "set with b2ct-ha-alone; when the other node is back: systemctl stop b2ct-ha-alone"
    for node in nodes:
        if node.peer_is_off:
            yield f"{node.name} assumes the other node is off, even if fencing fails: {remedy}"
        elif node.alone:
            yield f"{node.name} runs without the other node: {remedy}"
        if node.fencing:
            yield f"{node.name} cannot fence the other node: {node.fencing}"


def _check_replication(nodes: NodeStatuses) -> Iterator[str]:
    """Yield a problem for each DRBD replica that is disconnected or not up to date.

    Also yield one for a node that DRBD's constraint keeps from taking over (``barred``).
    """
    for node in nodes:
        if node.barred:
            yield f"{node.name} cannot take over until its copy is in sync: the other one is newer"
        for name, volume in node.volumes.items():
            if volume.connection == "StandAlone":
                yield (
                    f"{node.name}: the volume {name} refuses the other copy (StandAlone),"
                    " see docs/guides/repair-the-ha-pair.md, Split brain"
                )
            elif volume.connection not in _CONNECTED_STATES:
                yield f"{node.name}: the volume {name} is {volume.connection}"
            if volume.disk != _UP_TO_DATE:
                yield f"{node.name}: its copy of {name} is {volume.disk}"


def _check_units(nodes: NodeStatuses) -> Iterator[str]:
    """Yield problems with the systemd units of the HA pair's services.

    They must run on the active node, and not on the standby. ``node.boot`` lists the commands that
    would correct which units start at boot.
    """
    for node in nodes:
        for unit, state in node.units.items():
            if node.active and state != "active":
                yield f"{node.name} is active, and {unit} is {state}"
            if not node.holds_anything and state == "active":
                yield f"{node.name} is not active, and {unit} runs there"
        for command in node.boot:
            yield f"{node.name} has wrong settings for the next boot; run: {command}"


#: The HA pair's checks by title, the most serious first; each yields its problems.
CHECKS: Final[Mapping[str, Callable[[NodeStatuses], Iterator[str]]]] = {
    "address and volumes are together on one node": _check_single_active,
    "both nodes answer": _check_reachable,
    "the engine runs, and sees the other node on every link": _check_engine,
    "each node can fence the other one": _check_fencing,
    "both copies of every volume are connected and up to date": _check_replication,
    "the services run on the active node only": _check_units,
}
