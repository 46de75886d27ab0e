"""Wait until a site's servers run the systems that site.yml describes."""

from __future__ import annotations

import shlex
import tempfile
import time
from collections.abc import Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import Final

from b2ct.bmc.systems import ProbedSystem, probe_with_any_host_key, probe_without_sudo
from b2ct.errors import B2ctError, Problem, ProblemsError
from b2ct.maintain.access.known_hosts import host_key_lookup
from b2ct.maintain.access.new_host_keys import OfferedKey
from b2ct.model import Site
from b2ct.remote.fleet import Target
from b2ct.remote.hosts import MAX_CONNECTIONS
from b2ct.shared.node.user_text import printable
from b2ct.shared.precheck import release_problems
from b2ct.text.console import human_count, human_time, say

#: More frequent failed logins would make sshd block this workstation (PerSourcePenalties).
POLL_INTERVAL_S: Final = 10.0
#: An unchanged list of missing servers is mentioned again after this time.
_REPEAT_INTERVAL_S: Final = 120.0
#: What ``systemctl is-system-running`` prints while a system boots or shuts down.
_PASSING_STATES: Final = frozenset({"initializing", "starting", "stopping"})


@dataclass(frozen=True)
class Server:
    """What answers at a node's address.

    ``obstacle`` says why it cannot be deployed yet. ``key_line`` is its line for known_hosts.
    """

    target: Target
    system: ProbedSystem
    obstacle: str
    key_line: str

    @property
    def is_foreign(self) -> bool:
        """Whether b2ct has neither installed this system nor deployed it as this node."""
        system = self.system
        # Other sites have nodes of the same name. A first deployment may not have reached the CA.
        has_own_ca = system.ca_name in ("", self.target.variables.get("tls_authority_name"))
        is_deployed = system.has_b2ct_files and system.host_name == self.target.name and has_own_ca
        return not (system.site or is_deployed)

    @property
    def description(self) -> str:
        """What the admin needs to recognise a foreign system."""
        system = self.system
        parts = [f"existing {system.os_release.get('PRETTY_NAME')}", f"named {system.host_name}"]
        if system.vm_count:
            parts.append(f"with {human_count(system.vm_count, 'running VM')}")
        if system.ca_name:
            parts.append(f"under the CA {system.ca_name!r}")
        return ", ".join(map(printable, parts))


def wait_for_servers(
    site: Site, targets: Sequence[Target], limit_s: float, *, allows_foreign: bool = True
) -> list[Server]:
    """Poll all servers until none has an obstacle, or the time is up; return the last results.

    Without ``allows_foreign``, a foreign system counts as an old one that is about to be replaced.
    """
    started_at = printed_at = time.monotonic()
    printed: dict[str, str] = {}
    while True:
        with ThreadPoolExecutor(MAX_CONNECTIONS) as pool:
            probed = pool.map(partial(_probe_logins, site), targets)
            servers = [
                _with_foreign_obstacle(site, server, allows_foreign=allows_foreign)
                for server in probed
            ]
        # Keep the logins that work, because sshd counts the failed ones.
        targets = [server.target for server in servers]
        obstacles = {server.target.name: server.obstacle for server in servers if server.obstacle}
        now = time.monotonic()
        if not obstacles or now - started_at >= limit_s:
            return servers
        news = {name: text for name, text in obstacles.items() if printed.get(name) != text}
        if obstacles != printed or now - printed_at >= _REPEAT_INTERVAL_S:
            remaining = human_time(started_at + limit_s - now)
            say(f"Waiting for {', '.join(obstacles)} ({remaining} left){format_obstacles(news)}")
            printed, printed_at = obstacles, now
        time.sleep(min(POLL_INTERVAL_S, started_at + limit_s - now))


def format_obstacles(obstacles: Mapping[str, str]) -> str:
    """Return an indented line for each node, to append to a heading."""
    return "".join(f"\n  {name}: {text}" for name, text in obstacles.items())


def unknown_host_keys(servers: Sequence[Server]) -> dict[str, OfferedKey]:
    """Return the host keys that ssh does not accept yet, by node.

    :raises ProblemsError: known_hosts has another key for a server.
    """
    connections = [server.target.connection for server in servers]
    with ThreadPoolExecutor(MAX_CONNECTIONS) as pool:
        logins = list(pool.map(probe_without_sudo, connections))
    unknown_keys = {}
    changed_keys = []
    for server, login in zip(servers, logins, strict=True):
        if not login.ssh_error:
            continue
        name = server.target.name
        key = OfferedKey(server.key_line, host_key_lookup(server.target.connection))
        if not key.line or key.is_known():
            raise B2ctError(f"cannot log in to {name}: {login.ssh_error}")
        changed_keys += [_changed_key(name, key, file) for file in key.files_with_a_key()]
        unknown_keys[name] = key
    if changed_keys:
        raise ProblemsError(changed_keys)
    return unknown_keys


def _changed_key(name: str, key: OfferedKey, file: Path) -> Problem:
    forget_command = shlex.join(["ssh-keygen", "-f", str(file), "-R", key.lookup.name])
    return Problem(
        str(file),
        0,
        f"the host key of {name} has changed to {key.fingerprint}",
        f"if you have reinstalled it, remove the old key, and run this again: {forget_command}",
    )


def _with_foreign_obstacle(site: Site, server: Server, *, allows_foreign: bool) -> Server:
    """Give a foreign system an obstacle if it is on other hardware, or if none is allowed."""
    if server.obstacle or not server.is_foreign:
        return server
    node_macs = site.resolved[server.target.name].macs.values()
    if node_macs and server.system.macs.isdisjoint(node_macs):
        reason = "has none of the node's MAC addresses; hint: correct its addresses or macs"
    elif not allows_foreign:
        reason = "is not from this site; hint: install the node, or add --consent-to-take-over"
    else:
        return server
    return replace(server, obstacle=f"the {server.description}, {reason}")


def _probe_logins(site: Site, target: Target) -> Server:
    """Probe a node; if it refuses root or ssh's default user, try the site's admins."""
    server = _probe(site.site.name, target)
    has_refused = server.key_line and server.system.ssh_error
    if has_refused and target.connection.user in (None, "root"):
        for admin in site.site.admins:
            connection = replace(target.connection, user=admin.name)
            as_admin = _probe(site.site.name, replace(target, connection=connection))
            if not as_admin.system.ssh_error:
                return as_admin
    return server


def _probe(site_name: str, target: Target) -> Server:
    """Look at a node's address without trusting or storing the host key there."""
    with tempfile.NamedTemporaryFile("r", prefix="b2ct-known-hosts-") as known_hosts:
        system = probe_with_any_host_key(target.connection, known_hosts.name)
        key_line = known_hosts.readline().strip()
    obstacle = _obstacle(site_name, target, system)
    return Server(target, system, printable(obstacle, len(obstacle)), key_line)


def _obstacle(site_name: str, target: Target, system: ProbedSystem) -> str:
    """Return why a system cannot be deployed as this node; empty if it can."""
    if system.ssh_error:
        return system.ssh_error
    if system.is_installer:
        return "the installer is running"
    # A deployment renames a node, but leaves the record of its installation.
    has_name = target.name in (system.node, system.host_name)
    if system.site and not (system.site == site_name and has_name):
        hint = "reinstall it, or correct its address; after a renaming, use b2ct deploy"
        return f"it was installed as {system.node} of the site {system.site}; hint: {hint}"
    required = {key: target.variables.get(f"precheck_{key}") for key in ("family", "major")}
    for problem in release_problems({"release": system.os_release}, required):
        return f"{problem['what']}; hint: {problem['remedy']}"
    return f"the system is {system.state}" if system.state in _PASSING_STATES else ""
