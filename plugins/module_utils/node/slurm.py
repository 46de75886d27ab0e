"""Slurm's nodes, for the programs that give them machines."""

import re
import subprocess
import syslog
from typing import Dict, Set

from .client import OneError
from .user_text import printable

Nodes = Dict[str, Set[str]]
#: A machine takes no new jobs when half of its lifetime is over, the longest time of a job.
MARGIN_S = 600
#: A cloud in which a machine waits so long for a host is full, and is then left alone so long.
WAIT_S = 180
PAUSE_S = 600
#: In these states, a node has no use for a machine; in the others of ``OFF``, it need not have one.
UNUSED = frozenset(("POWERING_DOWN", "POWERED_DOWN"))
OFF = UNUSED | {"POWERING_UP"}
#: In these states, a node takes no new jobs anyway.
LEAVING = frozenset(("POWERING_UP", "POWER_DOWN", "DRAIN", "DOWN"))
#: Slurm has refused the node's worker, for example because it has too few processors.
INVALID = "INVALID_REG"
#: In these states, Slurm gives a node no job until somebody acts.
REFUSED = frozenset((INVALID, "DOWN", "DRAIN", "FAIL"))


def log(message: str, priority: int = syslog.LOG_NOTICE) -> None:
    """Write a message to the journal."""
    syslog.syslog(priority, printable(message))


def longest_wait_s(*, others_boot: bool) -> int:
    """Return how long a machine may wait for a host; in a burst, it may only wait for its turn."""
    return WAIT_S * (2 if others_boot else 1)


def is_usable(state: "set[str]") -> bool:
    """Return whether a node has a worker that runs jobs, or that Slurm can give jobs to."""
    if state & OFF or state & {INVALID, "NOT_RESPONDING"}:
        return False
    return bool(state & {"MIXED", "ALLOCATED"}) or ("IDLE" in state and not state & REFUSED)


def _show(*nodes: str) -> str:
    return subprocess.run(
        ["scontrol", "--oneliner", "show", "node", *nodes],
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        encoding="utf-8",
        errors="replace",
        check=False,
    ).stdout


def reason_of(node: str) -> str:
    """Return why Slurm does not use a node."""
    found = re.search(r" Reason=(.*?) \[", _show(node))
    return found[1][:200] if found else "it gives no reason"


def slurm_nodes() -> Nodes:
    """Return the states of Slurm's nodes, such as {"IDLE", "CLOUD", "POWERED_DOWN"}."""
    shown = _show()
    found = {
        name: set(re.findall(r"[A-Z_]+", state))
        for name, state in re.findall(r"^NodeName=(\S+) .*? State=(\S+)", shown, re.M)
    }
    if not found:
        # Without an answer no machine may be removed.
        raise OneError(f"Slurm lists no nodes: {shown.strip()[-300:]}")
    return found


def of_partition(nodes: Nodes, prefix: str) -> Nodes:
    """Return the nodes whose name is a prefix and a number."""
    return {name: state for name, state in nodes.items() if name.rpartition("-")[0] == prefix}


def update(node: str, state: str, reason: str) -> None:
    """Change the state of a node in Slurm, or that of several with commas between them."""
    log(f"{node}: {state}: {reason}")
    subprocess.run(
        ["scontrol", "update", f"nodename={node}", f"state={state}", f"reason={reason}"],
        check=False,
    )


def offer(nodes: Nodes, unless: str = "") -> None:
    """Let Slurm use the nodes without a machine; or keep it from that, so that it takes others.

    :param unless: why they cannot get a machine now.
    """
    if unless:
        names = [name for name, state in nodes.items() if state & UNUSED and "DRAIN" not in state]
    else:
        # They were drained, or their machines did not answer in time.
        failed = (name for name, state in nodes.items() if state & {"DOWN", "DRAIN", "FAIL"})
        names = [name for name in failed if "POWERED_DOWN" in nodes[name]]
    for first in range(0, len(names), 1000):
        some = ",".join(names[first : first + 1000])
        update(some, "drain" if unless else "resume", unless or "usable again")
