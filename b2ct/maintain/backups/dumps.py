"""The dumps of OpenNebula's database on the nodes."""

from __future__ import annotations

import json
import shlex
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Final

from b2ct.errors import B2ctError
from b2ct.load import LoadedSite, VaultOptions
from b2ct.model import Role, Site
from b2ct.remote.connection import socket_folder
from b2ct.remote.fleet import Login, fleet
from b2ct.remote.hosts import RemoteHosts
from b2ct.remote.liveness import unreachable_error
from b2ct.shared.node.packing import script
from b2ct.shared.suggest import did_you_mean

#: Long, because listing reads each dump to its end.
_READ_TIMEOUT_S: Final = 3600.0
#: Warns of what restoring an old database reverts, apart from the VMs.
OLD_DATABASE_WARNING: Final = (
    "users, their passwords, tokens and rights, and serveradmin's password are those of the old"
    " database; bans are kept. Run b2ct rotate SITE serveradmin"
)


@dataclass(frozen=True)
class Dumps:
    """The database dumps by node, oldest first, and the errors of nodes that listed none."""

    by_node: Mapping[str, Sequence[Mapping[str, Any]]]
    problems: Mapping[str, str]

    def as_json(self) -> dict[str, Any]:
        """Return the dumps as JSON data; ``contents`` is None for a damaged dump."""
        dumps = []
        for node, node_dumps in self.by_node.items():
            for dump in node_dumps:
                fields = {key: dump[key] for key in ("file", "made", "contents")}
                dumps.append({"node": node, **fields})
        return {"dumps": dumps, "problems": dict(self.problems)}

    def as_text(self) -> str:
        """Return the dumps as text, grouped by node, followed by the errors."""
        lines = []
        for node, dumps in self.by_node.items():
            lines.append(f"{node}:")
            lines += [f"  {dump['line']}" for dump in dumps] or ["  no dumps"]
        lines += [f"{node}: {reason}" for node, reason in self.problems.items()]
        return "\n".join(lines)


def list_dumps(loaded: LoadedSite, vault: VaultOptions, login: Login) -> Dumps:
    """List the dumps on all database servers.

    Galera's arbitrator has no data, and is skipped. A server that fails is reported in the result;
    raise only if no server is reachable.
    """
    # Send the script along: the nodes may have been deployed by a release that did not install it.
    source = script("database_dumps")
    servers = [
        target
        for target in fleet(loaded.path, ["database"], vault, login).targets
        if target.variables.get("mariadb_member") != "arbitrator"
    ]
    commands = {
        server.name: shlex.join(
            ["python3", "-Ic", source, server.variables["mariadb_backup_folder"], "--json"]
        )
        for server in servers
    }
    with socket_folder() as sockets:
        hosts = RemoteHosts(
            loaded.site, {server.name: server.connection for server in servers}, sockets
        )
        results = hosts.run_each(commands, _READ_TIMEOUT_S)
    if results and all(result.error for result in results.values()):
        raise unreachable_error(hosts, servers[0].name, results[servers[0].name].error)
    by_node = {}
    problems = {}
    for name, result in results.items():
        if result.code:
            problems[name] = result.reason
        else:
            by_node[name] = [json.loads(line) for line in result.text.splitlines()]
    return Dumps(by_node, problems)


def expendable_nodes(site: Site) -> list[str]:
    """Return the nodes that a restore can do without: hypervisors without the control role."""
    return [
        name for name in site.with_role(Role.HYPERVISOR) if name not in site.with_role(Role.CONTROL)
    ]


def require_expendable(site: Site, names: Iterable[str]) -> None:
    """Raise unless each node named with --is-off is a hypervisor without the control role."""
    allowed = expendable_nodes(site)
    for name in names:
        if name not in allowed:
            hint = "install it again" if name in site.nodes else did_you_mean(name, allowed)
            raise B2ctError(
                f"--is-off is for hypervisors without the role control, not {name}", hint
            )
