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
    Connection,
    NodeBackend,
    NotReachableError,
    TooSlowError,
    socket_folder,
)
from b2ct.remote.fleet import Login, fleet

#: Time limit for an answer: a node that waits for a lost disk or peer, or for a lock, is slow.
ANSWER_S: Final = 60.0
#: With so many hosts at most, connections are open at the same time. Each takes 2 MB.
AT_ONCE: Final = 60
#: Marks the begin of a section in an answer; the name of the section follows.
SECTION: Final = "@@"
#: For each node that the running command has asked: why it has never answered; empty if it has.
HEARD: Final[dict[str, str]] = {}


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
        """Run a command on a host as root. It reads the lines of ``feed``."""
        sockets = self.sockets if len(self.connections) <= AT_ONCE else None
        backend = NodeBackend(self.connections[name], sockets, timeout_s)
        try:
            done = backend.run(command, *args, feed=feed)
        except NotReachableError as error:
            return _unanswered(name, str(error) or "no answer")
        except TooSlowError:
            return _unanswered(name, f"no answer within {timeout_s:.0f} s")
        HEARD[name] = ""
        text = done.stdout if done.rc == 0 else f"{done.stdout}{done.stderr}"
        return CommandResult(done.rc, text.strip())

    def passing(self) -> RemoteHosts:
        """Return the same hosts, whose commands use open connections but leave no new one open."""
        connections = {
            name: replace(one, options=("-o", "ControlMaster=no", *one.options))
            for name, one in self.connections.items()
        }
        return RemoteHosts(self.site, connections, self.sockets)

    def run_each(
        self, commands: Mapping[str, str], timeout_s: float = ANSWER_S, feed: str = ""
    ) -> dict[str, CommandResult]:
        """Run a command on each host, on up to :data:`AT_ONCE` at the same time."""
        with ThreadPoolExecutor(AT_ONCE) as pool:
            results = {
                name: pool.submit(self.run, name, command, timeout_s=timeout_s, feed=feed)
                for name, command in commands.items()
            }
            return {name: result.result() for name, result in results.items()}


def _unanswered(name: str, why: str) -> CommandResult:
    HEARD.setdefault(name, why)
    return CommandResult(-1, "", why)


def in_sections(commands: Mapping[str, str]) -> str:
    """Return a shell script that runs commands and prints the output of each in a section."""
    lines = [f"echo {shlex.quote(SECTION + name)}\n{command}" for name, command in commands.items()]
    return "\n".join([*lines, "true"])


def sections(text: str) -> dict[str, str]:
    """Return the sections of an answer by name."""
    parts = (part.partition("\n") for part in text.split(SECTION)[1:])
    return {name.strip(): body.strip() for name, _, body in parts}


Hosts = TypeVar("Hosts", bound=RemoteHosts)


@contextlib.contextmanager
def open_hosts(
    kind: type[Hosts], loaded: LoadedSite, names: Iterable[str], vault: VaultOptions, login: Login
) -> Iterator[Hosts]:
    """Open connections to hosts of a site, as an object of a subclass of :class:`RemoteHosts`."""
    targets = fleet(loaded.path, names, vault, login).targets
    with socket_folder() as sockets:
        yield kind(loaded.site, {target.name: target.connection for target in targets}, sockets)
