"""Call oned from the workstation. The client runs on the front-end, where the login stays."""

from __future__ import annotations

import contextlib
import json
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from typing import Any, Final
from xml.etree.ElementTree import Element

from b2ct.errors import B2ctError
from b2ct.node import client
from b2ct.node.packing import script
from b2ct.node.pools import read_pool
from b2ct.node.user_text import UnreadableError, read_xml
from b2ct.node.vms import ALL, NOT_DONE
from b2ct.opennebula.frontend import Frontend
from b2ct.remote.connection import LineProgram, NodeBackend
from b2ct.remote.hosts import RemoteHosts
from b2ct.remote.liveness import answer_of
from b2ct.text import debug
from b2ct.text.console import say

_RELAY: Final = script("oned_relay")
#: The client waits a minute, and repeats a call that only reads.
_ANSWER_S: Final = 180.0


class RefusedError(B2ctError):
    """Oned has answered no, and changed nothing."""


class BadAnswerError(B2ctError, client.BadAnswerError):
    """Oned's answer cannot be read."""


class TooLargeError(BadAnswerError, client.TooLargeError):
    """Oned's answer is too large; the readers of pools then ask for parts."""


@dataclass(frozen=True)
class Oned:
    """The oned on the node ``name``."""

    name: str
    _relay: LineProgram
    #: Raises B2ctError if the node itself does not answer.
    _reach: Callable[[], object] = lambda: None
    _said: set[str] = field(default_factory=set)

    def call(self, method: str, *arguments: object) -> Any:  # noqa: ANN401 - what XML-RPC carries
        """Call a method as oneadmin, and return its answer.

        :raises RefusedError: oned refuses it.
        :raises B2ctError: oned does not answer, so the result of the call is unknown.
        """
        with debug.timed("oned", self.name, method):
            return self._call(method, *arguments)

    def _call(self, method: str, *arguments: object) -> Any:  # noqa: ANN401 - as above
        self._relay.write(json.dumps([method, *arguments]))
        try:
            line = self._relay.read(_ANSWER_S)
        except TimeoutError:
            line = json.dumps(["failed", f"no answer to {method} in time"])
        if not line:
            self._reach()
        kind, value = json.loads(line) if line else ("failed", self._relay.error or "no answer")
        if kind == "refused":
            raise RefusedError(value)
        if kind == "too large":
            raise TooLargeError(f"{self.name}: {value}")
        if kind == "failed":
            raise B2ctError(f"{self.name}: {value}", "look there: systemctl status opennebula")
        return value

    def info(self, method: str, *arguments: object) -> Element:
        """Call a method that answers with XML, and return the root element."""
        try:
            return read_xml(self.call(method, *arguments))
        except UnreadableError as error:
            words = f"{self.name}: the answer to {method} is not XML: {error}"
            raise BadAnswerError(words) from None

    def pool(
        self,
        method: str,
        leave_out: Callable[[int, str], object] | None = None,
        *,
        owner: int = ALL,
        state: int = NOT_DONE,
    ) -> list[Element]:
        """Return the elements of a pool.

        :param leave_out: gets the ID of each object that is too large, and a sentence about it.
            Without it, that sentence is shown.
        """
        return list(read_pool(self.info, method, leave_out or self._say_once, owner, state))

    def _say_once(self, _number: int, why: str) -> None:
        if why not in self._said:
            self._said.add(why)
            say(f"note: {why}")


@contextlib.contextmanager
def open_oned(hosts: RemoteHosts, front: Frontend) -> Iterator[Oned]:
    """Start the client on a front-end."""
    backend = NodeBackend(hosts.connections[front.name], hosts.sockets, _ANSWER_S)
    relay = LineProgram(backend, _RELAY, front.endpoint, front.auth_file, front.ca_file)
    with contextlib.closing(relay):
        yield Oned(front.name, relay, lambda: answer_of(hosts, front.name, "true"))
