"""Call oned from the workstation. The client runs on the front-end, where the login stays."""

from __future__ import annotations

import contextlib
import json
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any, Final
from xml.etree.ElementTree import Element, fromstring

from b2ct.cloud.frontend import ASK_ONED, Frontend
from b2ct.errors import B2ctError
from b2ct.remote.connection import LineProgram, NodeBackend
from b2ct.remote.hosts import RemoteHosts

_RELAY: Final = f"""{ASK_ONED}
for line in sys.stdin:
    try:
        answer = ["done", oned.call(*json.loads(line))]
    except RefusedError as error:
        answer = ["refused", error.message]
    except OneError as error:
        answer = ["failed", error.message]
    print(json.dumps(answer), flush=True)
"""
#: The client waits a minute, and repeats a call that only reads.
_ANSWER_S: Final = 180.0


class RefusedError(B2ctError):
    """Oned has answered no, and changed nothing."""


@dataclass(frozen=True)
class Oned:
    """The oned on the node ``name``."""

    name: str
    _relay: LineProgram

    def call(self, method: str, *arguments: object) -> Any:  # noqa: ANN401 - what XML-RPC carries
        """Call a method as oneadmin, and return its answer.

        :raises RefusedError: oned refuses it.
        :raises B2ctError: oned does not answer, so the result of the call is unknown.
        """
        self._relay.write(json.dumps([method, *arguments]))
        try:
            line = self._relay.read(_ANSWER_S)
        except TimeoutError:
            line = json.dumps(["failed", f"no answer to {method} in time"])
        kind, value = json.loads(line) if line else ("failed", self._relay.error or "no answer")
        if kind == "refused":
            raise RefusedError(value)
        if kind == "failed":
            raise B2ctError(f"{self.name}: {value}", "look there: systemctl status opennebula")
        return value

    def info(self, method: str, *arguments: object) -> Element:
        """Call a method that answers with XML, and return the root element."""
        return fromstring(self.call(method, *arguments))  # noqa: S314 - oned's own


@contextlib.contextmanager
def open_oned(hosts: RemoteHosts, front: Frontend) -> Iterator[Oned]:
    """Start the client on a front-end."""
    backend = NodeBackend(hosts.connections[front.name], hosts.sockets, _ANSWER_S)
    relay = LineProgram(backend, _RELAY, front.endpoint, front.auth_file, front.ca_file)
    with contextlib.closing(relay):
        yield Oned(front.name, relay)
