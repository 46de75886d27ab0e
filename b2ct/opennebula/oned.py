"""Call oned from the workstation, through a client on the front-end, where the credentials stay."""

from __future__ import annotations

import contextlib
import json
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from typing import Any, Final
from xml.etree.ElementTree import Element

from b2ct.errors import B2ctError
from b2ct.opennebula.frontend import Frontend
from b2ct.remote.connection import LineProgram, NodeBackend
from b2ct.remote.hosts import RemoteHosts
from b2ct.remote.liveness import run_on_reachable
from b2ct.shared.node import client
from b2ct.shared.node.packing import script
from b2ct.shared.node.pools import read_pool
from b2ct.shared.node.user_text import UnreadableError, read_xml
from b2ct.shared.node.vms import ALL, NOT_DONE
from b2ct.text import debug
from b2ct.text.console import say

_RELAY_SCRIPT: Final = script("oned_relay")
#: The client waits one minute per attempt, and retries read-only calls.
_RESPONSE_TIMEOUT_S: Final = 180.0


class RefusedError(B2ctError):
    """Oned refused the call, and changed nothing."""


class BadAnswerError(B2ctError, client.BadAnswerError):
    """Oned's response cannot be parsed."""


class TooLargeError(BadAnswerError, client.TooLargeError):
    """Oned's response is too large. Pool readers react by requesting smaller ranges."""


@dataclass(frozen=True)
class Oned:
    """A client for the oned on the node ``name``. It calls oned through a relay program there."""

    name: str
    _relay: LineProgram
    #: Raises B2ctError if the node itself does not answer.
    _require_reachable: Callable[[], object] = lambda: None
    _printed_notes: set[str] = field(default_factory=set)

    def call(self, method: str, *arguments: object) -> Any:  # noqa: ANN401 - what XML-RPC carries
        """Call an XML-RPC method as oneadmin, and return its result.

        :raises RefusedError: oned refuses the call.

        :raises B2ctError: oned does not answer, so the result of the call is unknown.
        """
        with debug.timed("oned", self.name, method):
            return self._call(method, *arguments)

    def _call(self, method: str, *arguments: object) -> Any:  # noqa: ANN401 - as above
        """Send a call to the relay on the front-end, and turn its error replies into exceptions.

        The relay replies with a JSON line ``[status, value]``. No line means that it has exited,
        possibly because the node is unreachable.
        """
        self._relay.write(json.dumps([method, *arguments]))
        try:
            line = self._relay.read(_RESPONSE_TIMEOUT_S)
        except TimeoutError:
            line = json.dumps(["failed", f"no answer to {method} in time"])
        if not line:
            self._require_reachable()
        status, value = json.loads(line) if line else ("failed", self._relay.error or "no answer")
        if status == "refused":
            raise RefusedError(value)
        if status == "too large":
            raise TooLargeError(f"{self.name}: {value}")
        if status == "failed":
            raise B2ctError(f"{self.name}: {value}", "look there: systemctl status opennebula")
        return value

    def info(self, method: str, *arguments: object) -> Element:
        """Call a method that answers with XML, and return the root element."""
        try:
            return read_xml(self.call(method, *arguments))
        except UnreadableError as error:
            message = f"{self.name}: the answer to {method} is not XML: {error}"
            raise BadAnswerError(message) from None

    def pool(
        self,
        method: str,
        leave_out: Callable[[int, str], object] | None = None,
        *,
        owner: int = ALL,
        state: int = NOT_DONE,
    ) -> list[Element]:
        """Return the elements of a pool.

        :param leave_out: is called with the ID of each object that is too large to read, and a
        message about it. By default the message is printed once.
        """
        return list(read_pool(self.info, method, leave_out or self._print_note_once, owner, state))

    def _print_note_once(self, _object_id: int, message: str) -> None:
        if message not in self._printed_notes:
            self._printed_notes.add(message)
            say(f"note: {message}")


@contextlib.contextmanager
def open_oned(hosts: RemoteHosts, frontend: Frontend) -> Iterator[Oned]:
    """Yield an oned client whose calls go over ssh to a relay program on the front-end.

    The relay adds oneadmin's credentials, so they never leave the front-end.
    """
    backend = NodeBackend(hosts.connections[frontend.name], hosts.sockets, _RESPONSE_TIMEOUT_S)
    relay = LineProgram(backend, _RELAY_SCRIPT, *frontend.oned_arguments)
    with contextlib.closing(relay):
        yield Oned(frontend.name, relay, lambda: run_on_reachable(hosts, frontend.name, "true"))
