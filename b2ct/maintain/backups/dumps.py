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
from b2ct.node.packing import script
from b2ct.remote.connection import socket_folder
from b2ct.remote.fleet import Login, fleet
from b2ct.remote.hosts import RemoteHosts
from b2ct.remote.liveness import no_answer
from b2ct.text.suggest import did_you_mean

#: Each dump is read to its end.
_READ_S: Final = 3600.0
#: What an old database undoes, apart from the machines.
TAKEN_BACK: Final = (
    "users, their passwords, tokens and rights, and serveradmin's password are those of the old"
    " database; repeat each ban since then with b2ct user ban, and b2ct rotate SITE serveradmin"
)


@dataclass(frozen=True)
class Dumps:
    """The dumps by node, oldest first, and why the other nodes listed none."""

    by_node: Mapping[str, Sequence[Mapping[str, Any]]]
    problems: Mapping[str, str]

    def as_json(self) -> dict[str, Any]:
        """Return them for programs; ``contents`` is None for a damaged dump."""
        dumps = [
            {"node": node, **{key: dump[key] for key in ("file", "made", "contents")}}
            for node, its_dumps in self.by_node.items()
            for dump in its_dumps
        ]
        return {"dumps": dumps, "problems": dict(self.problems)}

    def as_text(self) -> str:
        """Return a line for each."""
        lines = []
        for node, dumps in self.by_node.items():
            lines.append(f"{node}:")
            lines += [f"  {dump['line']}" for dump in dumps] or ["  no dumps"]
        lines += [f"{node}: {reason}" for node, reason in self.problems.items()]
        return "\n".join(lines)


def list_dumps(loaded: LoadedSite, vault: VaultOptions, login: Login) -> Dumps:
    """Read the dumps of all database servers."""
    # It is sent along: the nodes may have been deployed with a release that did not install it.
    source = script("database_dumps")
    servers = [
        target
        for target in fleet(loaded.path, ["database"], vault, login).targets
        if target.variables.get("mariadb_member") != "arbitrator"
    ]
    commands = {
        one.name: shlex.join(
            ["python3", "-Ic", source, one.variables["mariadb_backup_folder"], "--json"]
        )
        for one in servers
    }
    with socket_folder() as sockets:
        hosts = RemoteHosts(loaded.site, {one.name: one.connection for one in servers}, sockets)
        results = hosts.run_each(commands, _READ_S)
    if results and all(done.error for done in results.values()):
        raise no_answer(hosts, servers[0].name, results[servers[0].name].error)
    by_node = {}
    problems = {}
    for name, result in results.items():
        if result.code:
            problems[name] = result.reason
        else:
            by_node[name] = [json.loads(line) for line in result.text.splitlines()]
    return Dumps(by_node, problems)


def may_be_lost(site: Site) -> list[str]:
    """Return the nodes that a restore can do without: the mere hypervisors."""
    return [it for it in site.with_role(Role.HYPERVISOR) if it not in site.with_role(Role.CONTROL)]


def refuse_as_lost(site: Site, names: Iterable[str]) -> None:
    """Refuse to restore a dump without nodes that are not mere hypervisors."""
    allowed = may_be_lost(site)
    for name in names:
        if name not in allowed:
            hint = "install it again" if name in site.nodes else did_you_mean(name, allowed)
            raise B2ctError(
                f"--is-off is for hypervisors without the role control, not {name}", hint
            )
