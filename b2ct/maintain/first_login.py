"""Replace the first login on new servers, such as root, with one that a deployment leaves open."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace

from b2ct.bmc.systems import probe_system, probe_without_sudo
from b2ct.deploy.session import open_session
from b2ct.errors import B2ctError, Problem, ProblemsError
from b2ct.load import LoadedSite, VaultOptions
from b2ct.maintain.arrival import Server
from b2ct.remote.connection import Connection
from b2ct.remote.fleet import Login
from b2ct.remote.hosts import MAX_CONNECTIONS
from b2ct.shared.node.ssh_errors import LoginFailure
from b2ct.shared.node.user_text import printable
from b2ct.text.console import say


def lasting_login(
    loaded: LoadedSite,
    servers: Sequence[Server],
    connection_to: Callable[[str], Connection],
    vault: VaultOptions,
    login: Login,
) -> Login:
    """Return ``login`` if it works on all servers, also after a deployment; else an admin's.

    Where only root has logged in, the admins' accounts are created first.
    """
    root_nodes = [server.target.name for server in servers if _loses_root_login(server)]
    if root_nodes:
        _create_admins(loaded, root_nodes, vault, login)
    connections = [server.target.connection for server in servers]
    if not root_nodes and connections == [connection_to(server.target.name) for server in servers]:
        return login
    admin = _admin_who_logs_in([admin.name for admin in loaded.site.site.admins], connections)
    say(f"Logging in as the admin {admin}. Other commands need --user {admin}, or ssh's User.")
    return replace(login, user=admin)


def require_sudo(connections: Mapping[str, Connection]) -> None:
    """Raise ProblemsError with each node on which its login cannot become root."""
    with ThreadPoolExecutor(MAX_CONNECTIONS) as pool:
        systems = dict(zip(connections, pool.map(probe_system, connections.values()), strict=True))
    errors = {name: system.ssh_error for name, system in systems.items() if system.ssh_error}
    if errors:
        raise ProblemsError([Problem(name, 0, printable(error)) for name, error in errors.items()])


def _loses_root_login(server: Server) -> bool:
    """Return whether ssh has logged in as root, and the role base is going to forbid that."""
    variables = server.target.variables
    is_forbidden = variables.get("base_ssh_harden") and variables.get("base_ssh_root_login") == "no"
    return (
        bool(is_forbidden) and server.system.user == "root" and not server.target.connection.local
    )


def _create_admins(
    loaded: LoadedSite, nodes: Sequence[str], vault: VaultOptions, login: Login
) -> None:
    say(f"Creating the admins' accounts on {', '.join(nodes)}: a deployment closes root's login.")
    # Without the site's lock: it is on control nodes, which may refuse root already.
    with open_session(loaded, "admins", vault, login, limit=",".join(nodes), held=True) as session:
        stage_end = session.play(
            "admins", as_json=False, interrupt_message="Interrupted; Ansible has ended."
        )
    if not stage_end.good:
        raise B2ctError("cannot create the admins' accounts", f"see {session.log}")


def _admin_who_logs_in(admins: Sequence[str], connections: Sequence[Connection]) -> str:
    """Return the first admin as whom this workstation can log in to all servers."""
    failures = []
    for admin in admins:
        logins = [replace(connection, user=admin) for connection in connections]
        with ThreadPoolExecutor(MAX_CONNECTIONS) as pool:
            errors = [system.ssh_error for system in pool.map(probe_without_sudo, logins)]
        if not any(errors):
            return admin
        failures.append(LoginFailure.of(next(filter(None, errors))).reason)
    raise B2ctError(
        f"no admin can log in to all servers: {'; '.join(failures)}",
        "add your SSH key to site.admins in site.yml",
    )
