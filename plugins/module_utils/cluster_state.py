"""The state of a Pacemaker cluster, as crm_mon reports it."""

from __future__ import annotations

import xml.etree.ElementTree as ET
from collections.abc import Iterable, Mapping
from dataclasses import dataclass

from .node.user_text import printable


@dataclass(frozen=True)
class Failure:
    """A failed operation in Pacemaker's history."""

    resource: str
    node: str
    task: str
    reason: str

    def __str__(self) -> str:
        return f"{self.resource}: {self.task} on {self.node} failed: {self.reason}"


@dataclass(frozen=True)
class ClusterState:
    """The members of a Pacemaker cluster, and the resources that run on them.

    ``running`` maps each resource to the nodes on which it is active. ``pending`` counts the
    resources with an operation in progress.
    """

    quorate: bool
    online: tuple[str, ...]
    offline: tuple[str, ...]
    running: Mapping[str, tuple[str, ...]]
    failures: tuple[Failure, ...]
    pending: int = 0

    def missing(self, requested: Mapping[str, bool], members: Iterable[str]) -> list[str]:
        """Return a message for lost quorum, each absent member and each stopped resource.

        ``requested`` maps each resource to whether it must run on every member.
        """
        problems = []
        if not self.quorate:
            problems.append("the cluster has no quorum")
        offline = [name for name in members if name not in self.online]
        problems += [f"{name} is not in the cluster" for name in offline]
        for resource, is_clone in requested.items():
            active_nodes = self.running.get(resource, ())
            absent = [name for name in members if name not in active_nodes]
            if is_clone and absent:
                problems.append(f"{resource} does not run on {', '.join(absent)}")
            elif not active_nodes:
                problems.append(f"{resource} does not run")
        return problems

    def lacking(self, resources: Iterable[str], members: Iterable[str]) -> set[str]:
        """Return the members that are absent, or do not run all of the resources."""
        complete = set(self.online)
        for resource in resources:
            complete.intersection_update(self.running.get(resource, ()))
        return set(members) - complete

    def stuck(self, requested: Mapping[str, bool]) -> list[tuple[str, str]]:
        """Return (resource, node) for each failed start that keeps a resource stopped.

        Pacemaker does not retry such a start. ``requested`` maps each resource to whether it must
        run on every member. A resource that needs only one node, and runs on another node, is not
        stuck.
        """
        failed_starts = set()
        for failure in self.failures:
            if failure.task != "start" or failure.resource not in requested:
                continue
            active_nodes = self.running.get(failure.resource, ())
            is_running = (
                failure.node in active_nodes if requested[failure.resource] else active_nodes
            )
            if not is_running:
                failed_starts.add((failure.resource, failure.node))
        return sorted(failed_starts)


def _is_online(node: ET.Element) -> bool:
    """Return whether a node is online and has finished joining Pacemaker.

    While Corosync runs without Pacemaker, for example during SBD's start delay, crm_mon reports the
    node as "online" and pending.
    """
    return node.get("online") == "true" and node.get("pending") != "true"


def parse_crm_mon(text: str) -> ClusterState:
    """Parse the output of ``crm_mon --output-as=xml``; raise ValueError if it is not XML."""
    try:
        root = ET.fromstring(text)  # noqa: S314 - Pacemaker's own
    except ET.ParseError as error:
        raise ValueError(f"crm_mon did not print XML: {error}") from None
    controller = root.find("summary/current_dc")
    quorate = controller is not None and controller.get("with_quorum") == "true"
    nodes = root.findall("nodes/node")
    running: dict[str, list[str]] = {}
    pending = 0
    for resource in root.iter("resource"):
        if resource.get("pending"):
            pending += 1
        if (
            resource.get("active") == "true"
            and resource.get("failed") != "true"
            and resource.get("role") not in {"Stopped", "Starting", "Stopping"}
        ):
            name = str(resource.get("id")).partition(":")[0]
            running.setdefault(name, []).extend(
                str(node.get("name")) for node in resource.findall("node")
            )
    failures = [
        Failure(
            str(failure.get("op_key", "")).rsplit("_", 2)[0],
            str(failure.get("node")),
            str(failure.get("task")),
            # A fence agent's exit reason may quote untrusted output of its device.
            printable(
                failure.get("exitreason") or failure.get("exitstatus") or "no reason is given"
            ),
        )
        for failure in root.iter("failure")
    ]
    return ClusterState(
        quorate,
        tuple(str(node.get("name")) for node in nodes if _is_online(node)),
        tuple(str(node.get("name")) for node in nodes if not _is_online(node)),
        {name: tuple(dict.fromkeys(node_names)) for name, node_names in running.items()},
        tuple(failures),
        pending,
    )
