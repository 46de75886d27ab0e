"""Read and change Slurm's node states, for the programs that start VMs as Slurm nodes."""

import re
import subprocess
import syslog
from typing import Dict, Set

from .client import OneError
from .commands import capture
from .user_text import printable

NodeStates = Dict[str, Set[str]]
#: A VM takes no new jobs from this long before half of its lifetime, a job's longest run time.
LIFETIME_MARGIN_S = 600
#: A cloud counts as full if a VM waits this long for a host. It then gets no requests for the
#: pause.
MAX_PENDING_S = 180
FULL_CLOUD_PAUSE_S = 600
#: In these states, a node does not need a VM. In POWERING_UP, it may not have one yet.
UNUSED_STATES = frozenset(("POWERING_DOWN", "POWERED_DOWN"))
OFF_STATES = UNUSED_STATES | {"POWERING_UP"}
#: In these states, a node takes no new jobs anyway.
LEAVING_STATES = frozenset(("POWERING_UP", "POWER_DOWN", "DRAIN", "DOWN"))
#: Slurm has refused the node's worker, for example because it has too few processors.
INVALID = "INVALID_REG"
#: In these states, Slurm gives a node no job until somebody intervenes.
BLOCKED_STATES = frozenset((INVALID, "DOWN", "DRAIN", "FAIL"))


def log(message: str, priority: int = syslog.LOG_NOTICE) -> None:
    """Write a message to the journal."""
    syslog.syslog(priority, printable(message))


def longest_wait_s(*, others_boot: bool) -> int:
    """Return how long a VM may wait for a host before the cloud counts as full.

    The time doubles while other VMs boot, because the VM may only be waiting for its turn.
    """
    return MAX_PENDING_S * (2 if others_boot else 1)


def is_usable(state: "set[str]") -> bool:
    """Return whether a Slurm node with these state flags runs jobs, or can be given some."""
    if state & OFF_STATES or state & {INVALID, "NOT_RESPONDING"}:
        return False
    return bool(state & {"MIXED", "ALLOCATED"}) or ("IDLE" in state and not state & BLOCKED_STATES)


def _scontrol_show(*nodes: str) -> str:
    argv = ["scontrol", "--oneliner", "show", "node", *nodes]
    return capture(argv, stderr=subprocess.STDOUT).stdout


def reason_of(node: str) -> str:
    """Return the ``Reason`` that Slurm shows for not using a node."""
    match = re.search(r" Reason=(.*?) \[", _scontrol_show(node))
    return match[1][:200] if match else "it gives no reason"


def slurm_nodes() -> NodeStates:
    """Return the states of Slurm's nodes, such as {"IDLE", "CLOUD", "POWERED_DOWN"}."""
    output = _scontrol_show()
    states_by_node = {
        name: set(re.findall(r"[A-Z_]+", state))
        for name, state in re.findall(r"^NodeName=(\S+) .*? State=(\S+)", output, re.M)
    }
    if not states_by_node:
        # Raise instead of returning no nodes: without an answer from Slurm, no VM may be removed.
        raise OneError(f"Slurm lists no nodes: {output.strip()[-300:]}")
    return states_by_node


def nodes_with_prefix(nodes: NodeStates, prefix: str) -> NodeStates:
    """Return the nodes whose name is ``<prefix>-<number>``."""
    return {name: state for name, state in nodes.items() if name.rpartition("-")[0] == prefix}


def set_node_state(node: str, state: str, reason: str) -> None:
    """Set the Slurm state of a node, or of a comma-separated list of nodes, and log it."""
    log(f"{node}: {state}: {reason}")
    subprocess.run(
        ["scontrol", "update", f"nodename={node}", f"state={state}", f"reason={reason}"],
        check=False,
    )


def set_availability(nodes: NodeStates, drain_reason: str = "") -> None:
    """Drain the Slurm nodes that have no VM, or resume them if ``drain_reason`` is empty.

    Slurm then chooses other nodes while these cannot get a VM. ``drain_reason`` says why they
    cannot.
    """
    if drain_reason:
        names = [
            name for name, state in nodes.items() if state & UNUSED_STATES and "DRAIN" not in state
        ]
    else:
        # These nodes were drained, or their VMs did not respond in time.
        failed = (name for name, state in nodes.items() if state & {"DOWN", "DRAIN", "FAIL"})
        names = [name for name in failed if "POWERED_DOWN" in nodes[name]]
    for start in range(0, len(names), 1000):
        batch = ",".join(names[start : start + 1000])
        set_node_state(batch, "drain" if drain_reason else "resume", drain_reason or "usable again")
