"""Decide whether nodes may be installed through their boards. Nothing is changed."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

from b2ct.bmc import systems
from b2ct.bmc.redfish import Server, open_server
from b2ct.errors import B2ctError, Problem, ProblemsError
from b2ct.inventory.secrets import BOARDS
from b2ct.load import VAULT_FILE, LoadedSite, Secrets
from b2ct.model import Erase, ResolvedNode
from b2ct.node.user_text import printable
from b2ct.remote.connection import Connection
from b2ct.text.console import human_count


@dataclass(frozen=True)
class Consents:
    """``reinstall``: to lose what is on a node. ``power_cut``: to kill what may run on it."""

    reinstall: bool = False
    power_cut: bool = False


@dataclass(frozen=True)
class Target:
    """A node that may be installed. ``found`` is ``off``, ``idle`` or ``unknown``."""

    node: ResolvedNode
    server: Server
    connection: Connection
    found: str

    @property
    def url(self) -> str:
        """The address of its board."""
        assert self.node.board is not None
        return self.node.board.url


@contextlib.contextmanager
def admitted(
    loaded: LoadedSite,
    nodes: Sequence[ResolvedNode],
    secrets: Secrets,
    connection_to: Callable[[str], Connection],
    consents: Consents,
) -> Iterator[tuple[Target, ...]]:
    """Log in to the boards of the nodes until the block ends, if all of them may be installed.

    :raises ProblemsError: with the reason for each node that may not.
    """
    connections = {node.name: connection_to(node.name) for node in nodes}
    with contextlib.ExitStack() as sessions:

        def admit(node: ResolvedNode) -> Target | Problem:
            try:
                password = board_password(node, secrets, loaded.path.parent / VAULT_FILE)
                server = sessions.enter_context(
                    open_server(loaded.site, node, password, loaded.path.parent)
                )
                server.demand_virtual_cd()
                connection = connections[node.name]
                state = judge(node, server, connection, consents)
                return Target(node, server, connection, state)
            except B2ctError as error:
                return Problem(node.name, 0, printable(error.message), error.hint)

        with ThreadPoolExecutor(len(nodes)) as pool:
            results = list(pool.map(admit, nodes))
        if problems := [one for one in results if isinstance(one, Problem)]:
            raise ProblemsError(problems)
        yield tuple(one for one in results if isinstance(one, Target))


def board_password(node: ResolvedNode, secrets: Secrets, vault: Path) -> str:
    """Return the password of a node's board, if site.yml has all that is needed to use it."""
    if node.board is None or not node.board.url or not node.board.user:
        raise B2ctError(
            "site.yml does not name its BMC",
            "give the node or its hardware board: {url: https://HOST, user: NAME}",
        )
    if not node.serial and not node.macs:
        raise B2ctError(
            "site.yml has nothing to show that a BMC is this node's", "give it serial or macs"
        )
    password = secrets.board_passwords.get(node.name)
    if password is None and node.board.fences:
        password = secrets.fence_passwords.get(node.name)
    if password is None:
        raise B2ctError(
            f"the vault has no password for {node.board.user} on its BMC",
            f"add {BOARDS}: {{{node.name}: …}} with: b2ct vault edit {vault}",
        )
    return password.get_secret_value()


def judge(node: ResolvedNode, server: Server, connection: Connection, consents: Consents) -> str:
    """Return the state of a node, as in :class:`Target`; raise if its power must not be cut."""
    off = server.is_off()
    known = systems.ask(connection)
    # What a system with an unknown host key says is a reason to refuse, but none to go on.
    system = systems.ask_new(connection) if known.silence else known
    answers = not system.silence
    erasing = any(group.disk and group.disk.erase is not Erase.BLANK for group in node.groups)
    if answers and (off or system.node not in ("", node.name)):
        who = "its server is off, but another host" if off else system.node
        raise B2ctError(
            f"{who} answers at its address {connection.address}",
            "switch that host off, or correct the address",
        )
    if system.machines:
        raise B2ctError(
            f"it runs {human_count(system.machines, 'virtual machine')}",
            "move them away first:"
            " see docs/core/operate-the-site.md, Drain a hypervisor with live migration"
            " (maintenance mode)",
        )
    if system.node and (node.disk is None or node.disk.erase is Erase.BLANK):
        raise B2ctError(
            "it is installed, and site.yml does not allow erasing its disk",
            "give its disk erase: b2ct, and add --consent",
        )
    needed = {}
    if not consents.reinstall and (answers or erasing):
        needed["--consent"] = "it has a running system" if answers else "its disks would be erased"
    if not consents.power_cut and not off and known.silence:
        needed["--consent-to-power-cut"] = (
            f"it is switched on, and ssh cannot tell whether it runs VMs ({known.silence})"
        )
    if needed:
        raise B2ctError("; ".join(needed.values()), f"if that is right, add {' '.join(needed)}")
    if off:
        return "off"
    return "unknown" if known.silence else "idle"
