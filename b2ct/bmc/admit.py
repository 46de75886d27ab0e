"""Decide whether nodes may be installed through their BMCs. Nothing is changed."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

from b2ct.bmc import systems
from b2ct.bmc.redfish import Server, open_server
from b2ct.errors import B2ctError, Problem, ProblemsError
from b2ct.inventory.secrets import BMC_PASSWORDS
from b2ct.load import VAULT_FILE, LoadedSite, Secrets
from b2ct.model import Erase, ResolvedNode
from b2ct.remote.connection import Connection
from b2ct.remote.hosts import MAX_CONNECTIONS
from b2ct.shared.node.user_text import printable
from b2ct.text.console import human_count


@dataclass(frozen=True)
class Consents:
    """The admin's consent to erase a node (``reinstall``) and to cut its power (``power_cut``)."""

    reinstall: bool = False
    power_cut: bool = False


@dataclass(frozen=True)
class Target:
    """A node that may be installed, with its BMC session and its SSH connection.

    ``state`` is ``off``, ``idle`` (it answers over SSH and runs no VMs) or ``unknown`` (it is on,
    but SSH cannot tell what it runs).
    """

    node: ResolvedNode
    server: Server
    connection: Connection
    state: str

    @property
    def url(self) -> str:
        """The URL of the node's BMC."""
        assert self.node.board is not None
        return self.node.board.url


def require_new_site(
    names: Sequence[str], connection_to: Callable[[str], Connection], consents: Consents
) -> None:
    """Raise unless all these nodes may be installed although the admin has named none."""
    connections = [connection_to(name) for name in names]
    with ThreadPoolExecutor(MAX_CONNECTIONS) as pool:
        probed = list(pool.map(systems.probe_with_any_host_key, connections))
    running = [name for name, system in zip(names, probed, strict=True) if not system.ssh_error]
    others = " ".join(name for name in names if name not in running)
    if running:
        hint = "name the nodes to install" + (f"; these do not answer: {others}" if others else "")
        raise B2ctError(f"a system is running on {', '.join(running)}", hint)
    if consents.reinstall or consents.power_cut:
        raise B2ctError("a consent must name its nodes", f"add those that you mean: {others}")


@contextlib.contextmanager
def admitted_targets(
    loaded: LoadedSite,
    nodes: Sequence[ResolvedNode],
    secrets: Secrets,
    connection_to: Callable[[str], Connection],
    consents: Consents,
) -> Iterator[tuple[Target, ...]]:
    """Log in to the nodes' BMCs and yield the targets, if every node may be installed.

    The BMC sessions stay open until the ``with`` block ends.

    :raises ProblemsError: with the reason for each node that may not.
    """
    connections = {node.name: connection_to(node.name) for node in nodes}
    with contextlib.ExitStack() as sessions:

        def admit(node: ResolvedNode) -> Target | Problem:
            try:
                password = bmc_password(node, secrets, loaded.path.parent / VAULT_FILE)
                server = sessions.enter_context(
                    open_server(loaded.site, node, password, loaded.path.parent)
                )
                server.require_virtual_cd()
                connection = connections[node.name]
                state = validate_node_state(node, server, connection, consents)
                return Target(node, server, connection, state)
            except B2ctError as error:
                return Problem(node.name, 0, printable(error.message), error.hint)

        with ThreadPoolExecutor(len(nodes)) as pool:
            results = list(pool.map(admit, nodes))
        if problems := [result for result in results if isinstance(result, Problem)]:
            raise ProblemsError(problems)
        yield tuple(result for result in results if isinstance(result, Target))


def bmc_password(node: ResolvedNode, secrets: Secrets, vault: Path) -> str:
    """Return a node's BMC password; raise if site.yml or the vault lacks a needed entry.

    ``node.board`` holds the BMC's settings. If a fence device logs in to that BMC as the same user
    (``fences``), the node's fence password is the fallback.
    """
    if node.board is None or not node.board.url or not node.board.user:
        raise B2ctError(
            "site.yml does not name its BMC",
            "give the node or its hardware board: {url: https://HOST, user: NAME}",
        )
    if not node.serial and not node.macs:
        raise B2ctError(
            "site.yml has nothing to show that a BMC is this node's", "give it serial or macs"
        )
    password = secrets.bmc_passwords.get(node.name)
    if password is None and node.board.fences:
        password = secrets.fence_passwords.get(node.name)
    if password is None:
        raise B2ctError(
            f"the vault has no password for {node.board.user} on its BMC",
            f"add {BMC_PASSWORDS}: {{{node.name}: …}} with: b2ct vault edit {vault}",
        )
    return password.get_secret_value()


def validate_node_state(
    node: ResolvedNode, server: Server, connection: Connection, consents: Consents
) -> str:
    """Return the node's state; raise if it is unsafe to reinstall it or to cut its power.

    The state is ``off``, ``idle`` (it answers over SSH with its known host key, and runs no VMs) or
    ``unknown`` (it is on, but gives no such answer).
    """
    is_off = server.is_off()
    trusted_system = systems.probe_system(connection)
    # A reply from a system with an unknown host key can justify a refusal, but never an
    # installation.
    system = (
        systems.probe_with_any_host_key(connection) if trusted_system.ssh_error else trusted_system
    )
    responds = not system.ssh_error
    erases_disks = any(group.disk and group.disk.erase is not Erase.BLANK for group in node.groups)
    if responds and (is_off or system.node not in ("", node.name)):
        responder = "its server is off, but another host" if is_off else system.node
        raise B2ctError(
            f"{responder} answers at its address {connection.address}",
            "switch that host off, or correct the address",
        )
    if system.vm_count:
        raise B2ctError(
            f"it runs {human_count(system.vm_count, 'virtual machine')}",
            "move them away first:"
            " see docs/core/operate-the-site.md, Drain a hypervisor with live migration"
            " (maintenance mode)",
        )
    if system.node and (node.disk is None or node.disk.erase is Erase.BLANK):
        raise B2ctError(
            "it is installed, and site.yml does not allow erasing its disk",
            "give its disk erase: b2ct, and add --consent",
        )
    missing_consents = {}
    if not consents.reinstall and (responds or erases_disks):
        missing_consents["--consent"] = (
            "it has a running system" if responds else "its disks would be erased"
        )
    if not consents.power_cut and not is_off and trusted_system.ssh_error:
        missing_consents["--consent-to-power-cut"] = (
            "it is switched on, and ssh cannot tell whether it runs VMs"
            f" ({trusted_system.ssh_error})"
        )
    if missing_consents:
        raise B2ctError(
            "; ".join(missing_consents.values()),
            f"if that is right, add {' '.join(missing_consents)}",
        )
    if is_off:
        return "off"
    return "unknown" if trusted_system.ssh_error else "idle"
