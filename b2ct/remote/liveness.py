"""Decide whether a node is off: its liveness is alive, fenced, or unknown.

An unreachable node may only be cut off from this workstation, and still write to shared disks. The
admin may declare a node of unknown liveness to be off, but not one that is evidently alive.
"""

from __future__ import annotations

import re
import shlex
from collections.abc import Collection, Iterable
from concurrent.futures import ThreadPoolExecutor
from enum import Enum
from typing import Final

from b2ct.errors import B2ctError
from b2ct.model import Role
from b2ct.remote.hosts import ANSWER_S, CommandResult, RemoteHosts
from b2ct.remote.sudo import SudoRefusal
from b2ct.shared.node.ssh_errors import LoginFailure

FENCE_PROGRAM: Final = "/usr/local/sbin/b2ct-fence"
#: b2ct-fence gives each agent a minute and a half.
_FENCE_TIMEOUT_S: Final = 600.0
#: The ssh and sudo errors that only a running system causes. Behind a jump host, ssh calls the peer
#: of any lost connection UNKNOWN, so that proves nothing.
_ERRORS_OF_LIVE_NODE: Final = re.compile(
    r"denied|sudo|host key|authentication|connection (refused|reset)|unable to negotiate"
    r"|disconnect(ed)? from|connection closed by (?!UNKNOWN)|connection to (?!UNKNOWN)\S+ port",
    re.IGNORECASE,
)
#: With a tunnel or a lab, a port forwarder on the workstation closes the connection, not the node.
_PORT_FORWARDER_ERROR: Final = re.compile(
    r"(host|(closed|reset) by) (127\.[\d.]+|::1|localhost) port \d+(: Connection refused|$)"
)


class Liveness(Enum):
    """Whether a node is known to be running, known to be off, or neither."""

    ALIVE = "alive"
    #: The node's fence device reports that it is powered off.
    FENCED = "fenced"
    UNKNOWN = "unknown"


def liveness_of(result: CommandResult) -> Liveness:
    """Return ALIVE if a command's result proves that the node is running, otherwise UNKNOWN.

    Even a refused login is such proof. An error from a jump host or from a local port forwarder is
    not.
    """
    failure = LoginFailure.of(result.error)
    reason = failure.reason
    if not reason or isinstance(failure, SudoRefusal):
        return Liveness.ALIVE
    if _PORT_FORWARDER_ERROR.search(reason) or failure.at_jump_host:
        return Liveness.UNKNOWN
    return Liveness.ALIVE if _ERRORS_OF_LIVE_NODE.search(reason) else Liveness.UNKNOWN


def check_liveness(
    hosts: RemoteHosts, names: Collection[str], *, power: bool = True
) -> dict[str, tuple[Liveness, str]]:
    """Return the current liveness of each named node, with a message that gives the evidence.

    :param power: also query the fence devices of unreachable nodes. A node that has power counts as
    alive.
    """

    def check_node(name: str) -> tuple[Liveness, str]:
        if name not in hosts.connections:
            return Liveness.UNKNOWN, f"{name} is not in site.yml"
        result = hosts.run(name, "true")
        if liveness_of(result) is Liveness.ALIVE:
            return Liveness.ALIVE, f"{name} answers" + (
                f" ({result.error})" if result.error else ""
            )
        if power and (power_state := _query_fence_device(hosts, name, names)):
            return power_state
        return Liveness.UNKNOWN, f"{name} does not answer: {result.error}"

    with ThreadPoolExecutor(len(names) or 1) as pool:
        return dict(zip(names, pool.map(check_node, names), strict=True))


def _query_fence_device(
    hosts: RemoteHosts, name: str, excluded_nodes: Collection[str]
) -> tuple[Liveness, str] | None:
    """Ask a node's fence device for its power state, through a control node.

    Return the liveness and a message with the evidence, or None if the state stays unknown. Control
    nodes in ``excluded_nodes`` are not used.
    """
    if not hosts.site.resolved[name].fence_from_outside:
        return None
    for control_node in hosts.site.with_role(Role.CONTROL):
        if control_node in hosts.connections and control_node not in excluded_nodes:
            output_fields = hosts.run(
                control_node, f"{FENCE_PROGRAM} {shlex.quote(name)} status"
            ).text.split()
            # The state comes first; any error messages of the fence agents follow.
            if output_fields[:1] == ["on"]:
                return Liveness.ALIVE, f"{name} has power, says its fence device"
            if output_fields and output_fields[0].startswith("off"):
                return Liveness.FENCED, f"{name} is off, says its fence device"
    return None


def evidence_not_off(hosts: RemoteHosts, names: Iterable[str], *, power: bool = True) -> list[str]:
    """Verify the admin's claim that nodes are off; return a message for each that is alive.

    :param power: false if the nodes are about to be fenced, so that they may still have power.
    """
    states = check_liveness(hosts, tuple(names), power=power).values()
    return [evidence for liveness, evidence in states if liveness is Liveness.ALIVE]


def fence(hosts: RemoteHosts, control: str, names: Iterable[str]) -> dict[str, str]:
    """Power off nodes through a control node; return the reason for each failure, by node."""
    results = {
        name: hosts.run(
            control, f"{FENCE_PROGRAM} {shlex.quote(name)} off", timeout_s=_FENCE_TIMEOUT_S
        )
        for name in names
    }
    return {
        name: " ".join(result.reason.split()) for name, result in results.items() if result.code
    }


def unreachable_error(hosts: RemoteHosts, name: str, error: str) -> B2ctError:
    """Return the standard error for a node that b2ct cannot log in to."""
    failure = LoginFailure.of(error)
    hint = failure.remedy or f"try: {hosts.connections[name].manual_ssh_command}"
    return B2ctError(f"{name} does not answer: {failure.reason}", hint)


def run_on_reachable(
    hosts: RemoteHosts, name: str, command: str, timeout_s: float = ANSWER_S
) -> CommandResult:
    """Run a command and return its result, in which a failure is the command's own, not ssh's.

    :raises B2ctError: the node does not answer.
    """
    result = hosts.run(name, command, timeout_s=timeout_s)
    if result.error:
        raise unreachable_error(hosts, name, result.error)
    return result


def query_failure_message(name: str, result: CommandResult, option: str = "") -> str:
    """Return a message that a command on a node has failed.

    :param option: the option that declares the node off, such as ``--is-off node2``. It is
    suggested only if the node is not evidently alive.
    """
    last_error_line = "".join(result.reason.splitlines()[-1:])
    line = f"{name} cannot be asked: {last_error_line}"
    if option and liveness_of(result) is not Liveness.ALIVE:
        return f"{line}; if it is off, and stays off, add {option}"
    return line
