"""Wait for oned's transfers before a command stops oned, its database or its node."""

from __future__ import annotations

import json
import shlex
from collections.abc import Iterable
from functools import partial
from typing import Final

from b2ct.errors import B2ctError
from b2ct.model import Role
from b2ct.opennebula.frontend import Frontend
from b2ct.remote.fleet import Target
from b2ct.remote.hosts import RemoteHosts
from b2ct.shared.node import packing
from b2ct.shared.node.programs.transfers import BusyError, wait
from b2ct.text.console import say

_TIMEOUT_VARIABLE: Final = "opennebula_frontend_transfer_timeout"
_IGNORED_VARIABLE: Final = "opennebula_frontend_ignored_transfers"
#: Longer than the client on the node takes to give up on a hanging oned.
_RESPONSE_TIMEOUT_S: Final = 600.0


def wait_for_transfers(
    hosts: RemoteHosts, targets: Iterable[Target], limit_s: float | None = None
) -> None:
    """Wait until oned can be stopped safely on the control nodes among ``targets``.

    oned does not resume an interrupted transfer, such as the copying of an image, after a restart.

    :param limit_s: the command's ``--timeout``, which overrides the role's variable.

    :raises B2ctError: the timeout expires, or a node cannot be queried.
    """
    for target in targets:
        if target.name not in hosts.site.with_role(Role.CONTROL):
            continue
        list_transfers = partial(_list_transfers, hosts, Frontend.of(target.name, target.variables))
        timeout_s = _configured_timeout_s(target) if limit_s is None else limit_s
        try:
            wait(list_transfers, say, timeout_s, _ignored_transfers(target))
        except BusyError as error:
            raise B2ctError(f"{target.name}: {error.message}", error.hint) from None


def _configured_timeout_s(target: Target) -> int:
    """Return the transfer timeout from a node's Ansible variables."""
    text = str(target.variables.get(_TIMEOUT_VARIABLE))
    if not text.isdecimal():
        raise B2ctError(f"{_TIMEOUT_VARIABLE} is {text!r}", "set it to a number of seconds")
    return int(text)


def _ignored_transfers(target: Target) -> list[str]:
    """Return the transfers not to wait for, from a node's Ansible variables.

    As in Ansible, the variable may be a list or a comma-separated string.
    """
    labels = target.variables.get(_IGNORED_VARIABLE) or []
    return list(map(str, labels)) if isinstance(labels, list) else str(labels).split(",")


def _list_transfers(hosts: RemoteHosts, frontend: Frontend) -> dict[str, str]:
    """Run the ``transfers`` script on the front-end, and return oned's running transfers."""
    program = packing.script("transfers")
    argv = ["python3", "-Ic", program, *frontend.oned_arguments]
    result = hosts.run(frontend.name, shlex.join(argv), timeout_s=_RESPONSE_TIMEOUT_S)
    if result.code != 0:
        reason = result.reason.rpartition("\n")[2]
        raise B2ctError(f"{frontend.name}: cannot list oned's transfers: {reason}")
    return dict(json.loads(result.text))
