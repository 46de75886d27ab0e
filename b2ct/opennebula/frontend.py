"""The active front-end of OpenNebula, and connections to it and to the hypervisors."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass
from functools import partial
from typing import Any

from b2ct.derived.pair import vip_query_command
from b2ct.errors import B2ctError
from b2ct.load import LoadedSite, VaultOptions
from b2ct.model import Role
from b2ct.remote.connection import socket_folder
from b2ct.remote.fleet import Login, Target, fleet
from b2ct.remote.hosts import RemoteHosts
from b2ct.remote.liveness import no_answer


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
        endpoint = variables["opennebula_objects_endpoint"]
        auth_file = variables["opennebula_objects_auth_file"]
        ca_file = variables["opennebula_objects_ca_file"]
        folder = variables.get("opennebula_objects_copy_folder", cls.copy_folder)
        return cls(name, endpoint, auth_file, ca_file or "", folder)


def is_active(run: Callable[[str], str], variables: Mapping[str, Any]) -> bool:
    """Whether OpenNebula should run on a control node: in a failover pair, where the address is.

    :param run: runs a command on the node, and returns its output.
    """
    moving = variables["opennebula_frontend_failover_address"]
    if not moving:
        return bool(variables["opennebula_frontend_active"])
    return bool(run(vip_query_command(moving)))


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
