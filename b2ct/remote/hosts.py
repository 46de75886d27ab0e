"""Run commands on several hosts of a site."""

from __future__ import annotations

import contextlib
import shlex
from collections.abc import Iterable, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Final, TypeVar

from b2ct.load import LoadedSite, VaultOptions
from b2ct.model import Site
from b2ct.remote.connection import (
    CommandTimeoutError,
    Connection,
    NodeBackend,
    NotReachableError,
    socket_folder,
)
from b2ct.remote.fleet import Login, fleet

#: The default command timeout. A node that waits for a lost disk, a lost peer or a lock is slow.
ANSWER_S: Final = 60.0
#: The maximum number of hosts with an open connection at the same time. Each takes 2 MB.
MAX_CONNECTIONS: Final = 60
#: Marks the start of a section in a command's output; the section's name follows.
SECTION_MARKER: Final = "@@"
#: For each node that this b2ct command has contacted: why it never answered; empty if it did.
CONTACT_ERRORS: Final[dict[str, str]] = {}


@dataclass(frozen=True)
class CommandResult:
    """The output of a command on a host. ``error`` says why the host did not answer."""

    code: int
    text: str
    error: str = ""

    @property
    def reason(self) -> str:
        """Why the command failed."""
        return self.error or self.text


@dataclass(frozen=True)
class RemoteHosts:
    """Hosts of a site, with a connection to each."""

    site: Site
    connections: Mapping[str, Connection]
    sockets: Path

    def run(
        self, name: str, command: str, *args: str, timeout_s: float = ANSWER_S, feed: str = ""
    ) -> CommandResult:
        """Run a command on a host as root, with the lines of ``feed`` as its stdin.

        An unreachable host or a timeout raises nothing, but gives a result with ``error``. The text
        of a failed command includes its stderr. With more than ``MAX_CONNECTIONS`` hosts, no ssh
        connection is kept open.
        """
        sockets = self.sockets if len(self.connections) <= MAX_CONNECTIONS else None
        backend = NodeBackend(self.connections[name], sockets, timeout_s)
        try:
            result = backend.run(command, *args, feed=feed)
        except NotReachableError as error:
            return _unreachable_result(name, error.failure or "no answer")
        except CommandTimeoutError:
            return _unreachable_result(name, f"no answer within {timeout_s:.0f} s")
        CONTACT_ERRORS[name] = ""
        text = result.stdout if result.rc == 0 else f"{result.stdout}{result.stderr}"
        return CommandResult(result.rc, text.strip())

    def without_new_masters(self) -> RemoteHosts:
        """Return a copy that reuses open ssh master connections, but opens no new ones."""
        connections = {
            name: replace(connection, options=("-o", "ControlMaster=no", *connection.options))
            for name, connection in self.connections.items()
        }
        return RemoteHosts(self.site, connections, self.sockets)

    def run_each(
        self, commands: Mapping[str, str], timeout_s: float = ANSWER_S, feed: str = ""
    ) -> dict[str, CommandResult]:
        """Run each host's command in parallel, on up to :data:`MAX_CONNECTIONS` hosts at once."""
        with ThreadPoolExecutor(MAX_CONNECTIONS) as pool:
            futures = {
                name: pool.submit(self.run, name, command, timeout_s=timeout_s, feed=feed)
                for name, command in commands.items()
            }
            return {name: future.result() for name, future in futures.items()}


def _unreachable_result(name: str, reason: str) -> CommandResult:
    """Record that a host did not answer, and return a failed result with the reason."""
    CONTACT_ERRORS.setdefault(name, reason)
    return CommandResult(-1, "", reason)


def in_sections(commands: Mapping[str, str]) -> str:
    """Return a shell script that runs several commands, with a heading before each output.

    The keys of ``commands`` name the sections, which :func:`parse_sections` splits again. The
    script succeeds even if a command fails.
    """
    lines = [
        f"echo {shlex.quote(SECTION_MARKER + name)}\n{command}"
        for name, command in commands.items()
    ]
    return "\n".join([*lines, "true"])


def parse_sections(output: str) -> dict[str, str]:
    """Split the output of an :func:`in_sections` script into its sections, by name."""
    parts = (part.partition("\n") for part in output.split(SECTION_MARKER)[1:])
    return {name.strip(): body.strip() for name, _, body in parts}


Hosts = TypeVar("Hosts", bound=RemoteHosts)


@contextlib.contextmanager
def open_hosts(
    hosts_class: type[Hosts],
    loaded: LoadedSite,
    names: Iterable[str],
    vault: VaultOptions,
    login: Login,
) -> Iterator[Hosts]:
    """Open connections to hosts of a site, as an object of a subclass of :class:`RemoteHosts`."""
    targets = fleet(loaded.path, names, vault, login).targets
    with socket_folder() as sockets:
        yield hosts_class(
            loaded.site, {target.name: target.connection for target in targets}, sockets
        )
