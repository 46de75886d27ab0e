"""The one answer to "is this node off?": alive, fenced, or unknown.

Silence proves nothing: the node may only be cut off from this workstation, and go on writing to
shared disks. The admin's word can stand in for what is unknown, but not against a sign of life.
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
from b2ct.node.ssh_errors import AT_JUMP_HOST, HINT
from b2ct.remote.hosts import ANSWER_S, CommandResult, RemoteHosts

FENCE: Final = "/usr/local/sbin/b2ct-fence"
#: b2ct-fence gives each agent a minute and a half.
_FENCE_S: Final = 600.0
#: Errors of ssh and sudo that only a running system causes. Behind a jump host, ssh names the
#: peer of any lost connection UNKNOWN, so that proves nothing.
_SIGNS_OF_LIFE: Final = re.compile(
    r"denied|sudo|host key|authentication|connection (refused|reset)|unable to negotiate"
    r"|disconnect(ed)? from|connection closed by (?!UNKNOWN)|connection to (?!UNKNOWN)\S+ port",
    re.IGNORECASE,
)
#: A tunnel or a lab forwards a port of the workstation, which ends the connection by itself.
_OF_FORWARDER: Final = re.compile(
    r"(host|(closed|reset) by) (127\.[\d.]+|::1|localhost) port \d+(: Connection refused|$)"
)


class Life(Enum):
    """What is known about a node."""

    ALIVE = "alive"
    #: Its fence device says that it has no power.
    FENCED = "fenced"
    UNKNOWN = "unknown"


def life_of(answer: CommandResult) -> Life:
    """Return what the answer to any command proves. Even a refusal is a sign of life."""
    reason = answer.error.partition(HINT)[0]
    if _OF_FORWARDER.search(reason) or reason.startswith(AT_JUMP_HOST):
        return Life.UNKNOWN
    return Life.ALIVE if not reason or _SIGNS_OF_LIFE.search(reason) else Life.UNKNOWN


def ask(
    hosts: RemoteHosts, names: Collection[str], *, power: bool = True
) -> dict[str, tuple[Life, str]]:
    """Return what is known about some nodes now, and a sentence that says why.

    :param power: ask the fence devices of the silent ones, too. A node with power counts as alive.
    """

    def one(name: str) -> tuple[Life, str]:
        if name not in hosts.connections:
            return Life.UNKNOWN, f"{name} is not in site.yml"
        answer = hosts.run(name, "true")
        if life_of(answer) is Life.ALIVE:
            return Life.ALIVE, f"{name} answers" + (f" ({answer.error})" if answer.error else "")
        if power and (power_state := _power(hosts, name, names)):
            return power_state
        return Life.UNKNOWN, f"{name} does not answer: {answer.error}"

    with ThreadPoolExecutor(len(names) or 1) as pool:
        return dict(zip(names, pool.map(one, names), strict=True))


def _power(hosts: RemoteHosts, name: str, absent: Collection[str]) -> tuple[Life, str] | None:
    if not hosts.site.resolved[name].fence_from_outside:
        return None
    for control in hosts.site.with_role(Role.CONTROL):
        if control in hosts.connections and control not in absent:
            said = hosts.run(control, f"{FENCE} {shlex.quote(name)} status").text.split()
            # The agents' complaints follow the answer.
            if said[:1] == ["on"]:
                return Life.ALIVE, f"{name} has power, says its fence device"
            if said and said[0].startswith("off"):
                return Life.FENCED, f"{name} is off, says its fence device"
    return None


def against_off(hosts: RemoteHosts, names: Iterable[str], *, power: bool = True) -> list[str]:
    """Judge the admin's word that some nodes are off, and return the obstacles.

    :param power: false if the nodes are about to be fenced, so that they may still have power.
    """
    found = ask(hosts, tuple(names), power=power).values()
    return [why for life, why in found if life is Life.ALIVE]


def fence(hosts: RemoteHosts, control: str, names: Iterable[str]) -> dict[str, str]:
    """Let a control node switch nodes off, and return why that has failed for some."""
    answers = {
        name: hosts.run(control, f"{FENCE} {shlex.quote(name)} off", timeout_s=_FENCE_S)
        for name in names
    }
    return {name: " ".join(done.reason.split()) for name, done in answers.items() if done.code}


def no_answer(hosts: RemoteHosts, name: str, error: str) -> B2ctError:
    """Return the error of all commands for a node on which they cannot log in."""
    reason, _, remedy = error.partition(HINT)
    hint = remedy or f"try: {hosts.connections[name].by_hand}"
    return B2ctError(f"{name} does not answer: {reason}", hint)


def answer_of(
    hosts: RemoteHosts, name: str, command: str, timeout_s: float = ANSWER_S
) -> CommandResult:
    """Run a command, whose failure then is its own.

    :raises B2ctError: the node does not answer.
    """
    answer = hosts.run(name, command, timeout_s=timeout_s)
    if answer.error:
        raise no_answer(hosts, name, answer.error)
    return answer


def not_asked(name: str, answer: CommandResult, option: str = "") -> str:
    """Say that a command on a node has failed.

    :param option: says that it is off, such as ``--is-off node2``. Only silence suggests it.
    """
    last_error_line = "".join(answer.reason.splitlines()[-1:])
    line = f"{name} cannot be asked: {last_error_line}"
    if option and life_of(answer) is not Life.ALIVE:
        return f"{line}; if it is off, and stays off, add {option}"
    return line
