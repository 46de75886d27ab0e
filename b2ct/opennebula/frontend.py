"""The active front-end of OpenNebula, and connections to it and to the hypervisors."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass
from functools import partial
from typing import Any, Final

from b2ct.derived.pair import address_query
from b2ct.errors import B2ctError
from b2ct.load import LoadedSite, VaultOptions
from b2ct.model import Role
from b2ct.node.packing import inline
from b2ct.remote.connection import socket_folder
from b2ct.remote.fleet import Login, Target, fleet
from b2ct.remote.hosts import RemoteHosts
from b2ct.remote.life import no_answer

_NAMES: Final = """
from b2ct_node.client import *
from b2ct_node.ours import Ours
from b2ct_node.pools import RECORD_TYPE, read_pool, read_pools
from b2ct_node.user_text import *
"""


def client_with(*modules: str) -> str:
    """Return :data:`CLIENT` with further modules of ``b2ct_node``."""
    return inline("ours", *modules) + _NAMES


#: The client of oned and the reader of its answers. b2ct sends them with its programs, so they need
#: nothing on a node.
CLIENT: Final = client_with()


def with_oned(*modules: str) -> str:
    """Return the beginning of a Python program that asks oned on its machine.

    ``ask`` calls a method of the XML-RPC interface as oneadmin, and returns the answer's root
    element. ``every`` returns the objects of a pool, and adds a sentence to ``left_out`` for each
    that is too large. The program's arguments are endpoint, login file and CA file of the
    :class:`Frontend`, then ``words``.

    :param modules: further modules of ``b2ct_node`` that it imports.
    """
    return f"""{client_with(*modules)}
import json, sys
from xml.etree import ElementTree
sys.excepthook = lambda _, error, __: print(getattr(error, "reason", repr(error)), file=sys.stderr)
oned, words = Client(*sys.argv[1:4]), sys.argv[4:]
ask, left_out = oned.info, []
def every(method):
    return read_pool(ask, method, lambda _, why: left_out.append(why))
"""


ASK_ONED: Final = with_oned()


@dataclass(frozen=True)
class Frontend:
    """A control node on which oned runs, and oned's address, login file and CA there."""

    name: str
    endpoint: str
    auth_file: str
    ca_file: str
    #: Where files are put for oned to import them.
    copy_folder: str = "/var/tmp"  # noqa: S108 - SAFE_DIRS of a datastore

    @classmethod
    def of(cls, name: str, variables: Mapping[str, Any]) -> Frontend:
        """Take them from the variables of the node."""
        endpoint, auth_file, ca_file = (
            variables[f"opennebula_objects_{key}"] for key in ("endpoint", "auth_file", "ca_file")
        )
        folder = variables.get("opennebula_objects_copy_folder", cls.copy_folder)
        return cls(name, endpoint, auth_file, ca_file or "", folder)


def is_active(run: Callable[[str], str], variables: Mapping[str, Any]) -> bool:
    """Whether OpenNebula should run on a control node: in a failover pair, where the address is.

    :param run: runs a command on the node, and returns its output.
    """
    moving = variables["opennebula_frontend_failover_address"]
    if not moving:
        return bool(variables["opennebula_frontend_active"])
    return bool(run(address_query(moving)))


@contextlib.contextmanager
def open_cloud(
    loaded: LoadedSite, vault: VaultOptions, login: Login, *further: Role
) -> Iterator[tuple[RemoteHosts, Frontend]]:
    """Open connections to the control nodes, hypervisors and further roles; find the front-end.

    :raises B2ctError: there is none.
    """
    site = loaded.site
    names = site.with_role(Role.CONTROL, Role.HYPERVISOR, *further)
    targets = {one.name: one for one in fleet(loaded.path, names, vault, login).targets}
    with socket_folder() as sockets:
        hosts = RemoteHosts(site, {name: targets[name].connection for name in names}, sockets)
        yield hosts, active_frontend(hosts, targets)


def active_frontend(hosts: RemoteHosts, targets: Mapping[str, Target]) -> Frontend:
    """Return the control node on which OpenNebula should run.

    :raises B2ctError: there is none.
    """
    site = hosts.site
    failed = {}
    control = site.with_role(Role.CONTROL)
    if not control:
        raise B2ctError("no node has the role control, so there is no OpenNebula")

    def output(name: str, command: str) -> str:
        answer = hosts.run(name, command)
        if answer.code != 0:
            failed[name] = answer
        return answer.text if answer.code == 0 else ""

    for name in control:
        variables = targets[name].variables
        if is_active(partial(output, name), variables):
            return Frontend.of(name, variables)
    if silent := next((name for name, answer in failed.items() if answer.error), ""):
        # OpenNebula may well be active there.
        raise no_answer(hosts, silent, failed[silent].error)
    reasons = "; ".join(f"{name}: {answer.reason}" for name, answer in failed.items())
    reasons = reasons or "none has the address of the failover pair"
    raise B2ctError(
        f"OpenNebula is active on no control node ({', '.join(control)}): {reasons}",
        f"see: b2ct ha status {site.site.name}",
    )
