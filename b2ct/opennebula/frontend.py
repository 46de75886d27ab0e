"""Find the active OpenNebula front-end, and connect to it and to the hypervisors."""

from __future__ import annotations

import contextlib
import shlex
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
from b2ct.remote.liveness import unreachable_error


@dataclass(frozen=True)
class Frontend:
    """A control node that runs oned, with oned's endpoint, auth file and CA file on that node."""

    name: str
    endpoint: str
    auth_file: str
    ca_file: str
    #: The directory from which oned imports uploaded files.
    copy_folder: str = "/var/tmp"  # noqa: S108 - SAFE_DIRS of a datastore

    @classmethod
    def of(cls, name: str, variables: Mapping[str, Any]) -> Frontend:
        """Build a Frontend from the Ansible variables of a control node."""
        endpoint = variables["opennebula_objects_endpoint"]
        auth_file = variables["opennebula_objects_auth_file"]
        ca_file = variables["opennebula_objects_ca_file"]
        folder = variables.get("opennebula_objects_copy_folder", cls.copy_folder)
        return cls(name, endpoint, auth_file, ca_file or "", folder)

    @property
    def oned_arguments(self) -> tuple[str, str, str]:
        """The first arguments of each node program that calls oned."""
        return self.endpoint, self.auth_file, self.ca_file

    def command(self, source: str, *arguments: str) -> str:
        """Return the shell command that runs such a program, given as Python source."""
        return shlex.join(["python3", "-c", source, *self.oned_arguments, *arguments])


def is_active(run: Callable[[str], str], variables: Mapping[str, Any]) -> bool:
    """Return whether a control node is the one on which OpenNebula should run.

    In an HA pair, that is the node that holds the VIP. Otherwise the node's Ansible ``variables``
    decide.

    :param run: runs a command on the node, and returns its output.
    """
    vip = variables["opennebula_frontend_failover_address"]
    if not vip:
        return bool(variables["opennebula_frontend_active"])
    return bool(run(vip_query_command(vip)))


@contextlib.contextmanager
def open_cloud(
    loaded: LoadedSite, vault: VaultOptions, login: Login, *extra_roles: Role
) -> Iterator[tuple[RemoteHosts, Frontend]]:
    """Connect to the site's nodes, and yield the connections and the active front-end.

    The nodes are the control nodes, the hypervisors, and those with one of ``extra_roles``.

    :raises B2ctError: no front-end is active.
    """
    site = loaded.site
    names = site.with_role(Role.CONTROL, Role.HYPERVISOR, *extra_roles)
    targets = {target.name: target for target in fleet(loaded.path, names, vault, login).targets}
    with socket_folder() as sockets:
        hosts = RemoteHosts(site, {name: targets[name].connection for name in names}, sockets)
        yield hosts, active_frontend(hosts, targets)


def active_frontend(hosts: RemoteHosts, targets: Mapping[str, Target]) -> Frontend:
    """Return the control node on which OpenNebula should run.

    :raises B2ctError: no control node is active, or an unreachable one might be.
    """
    site = hosts.site
    failures = {}
    control_nodes = site.with_role(Role.CONTROL)
    if not control_nodes:
        raise B2ctError("no node has the role control, so there is no OpenNebula")

    def run_on_node(name: str, command: str) -> str:
        """Return a command's output; if it fails, record the failure and return nothing."""
        result = hosts.run(name, command)
        if result.code != 0:
            failures[name] = result
        return result.text if result.code == 0 else ""

    for name in control_nodes:
        variables = targets[name].variables
        if is_active(partial(run_on_node, name), variables):
            return Frontend.of(name, variables)
    if unreachable_node := next((name for name, result in failures.items() if result.error), ""):
        # OpenNebula may be active on the unreachable node.
        raise unreachable_error(hosts, unreachable_node, failures[unreachable_node].error)
    reasons = "; ".join(f"{name}: {result.reason}" for name, result in failures.items())
    reasons = reasons or "none has the address of the failover pair"
    raise B2ctError(
        f"OpenNebula is active on no control node ({', '.join(control_nodes)}): {reasons}",
        f"see: b2ct ha status {site.site.name}",
    )
