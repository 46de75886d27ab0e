"""Wait for oned's transfers before a command stops oned, its database or its node."""

from __future__ import annotations

import json
import shlex
from collections.abc import Iterable
from functools import partial
from typing import Final

from b2ct.errors import B2ctError
from b2ct.model import Role
from b2ct.node import packing
from b2ct.node.programs.transfers import BusyError, wait
from b2ct.opennebula.frontend import Frontend
from b2ct.remote.fleet import Target
from b2ct.remote.hosts import RemoteHosts
from b2ct.text.console import say

_TIMEOUT: Final = "opennebula_frontend_transfer_timeout"
_IGNORED: Final = "opennebula_frontend_ignored_transfers"
#: Longer than the node's client needs to give up on an oned that hangs.
_ANSWER_S: Final = 600.0


def wait_for_transfers(
    hosts: RemoteHosts, targets: Iterable[Target], limit_s: float | None = None
) -> None:
    """Wait until oned can stop on those of some nodes that run it.

    :param limit_s: the command's ``--timeout``, which replaces the role's variable.
    :raises B2ctError: the time is over, or a node cannot be asked.
    """
    for target in targets:
        if target.name not in hosts.site.with_role(Role.CONTROL):
            continue
        look = partial(_look, hosts, Frontend.of(target.name, target.variables))
        try:
            wait(look, say, limit_s or _timeout_s(target), _ignored(target))
        except BusyError as error:
            raise B2ctError(f"{target.name}: {error.message}", error.hint) from None


def _timeout_s(target: Target) -> int:
    text = str(target.variables.get(_TIMEOUT))
    if not text.isdecimal():
        raise B2ctError(f"{_TIMEOUT} is {text!r}", "set it to a number of seconds")
    return int(text)


def _ignored(target: Target) -> list[str]:
    """Read the list as Ansible does, which also accepts a text with commas."""
    labels = target.variables.get(_IGNORED) or []
    return list(map(str, labels)) if isinstance(labels, list) else str(labels).split(",")


def _look(hosts: RemoteHosts, front: Frontend) -> dict[str, str]:
    program = packing.script("transfers")
    argv = ["python3", "-Ic", program, front.endpoint, front.auth_file, front.ca_file]
    answer = hosts.run(front.name, shlex.join(argv), timeout_s=_ANSWER_S)
    if answer.code != 0:
        reason = answer.reason.rpartition("\n")[2]
        raise B2ctError(f"{front.name}: cannot list oned's transfers: {reason}")
    return dict(json.loads(answer.text))
