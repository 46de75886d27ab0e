"""Probes which local sockets the current account can reach. It needs no credentials."""

import socket

from ...client import Client, OneError, RefusedError
from .values import REFUSAL_MARKER

_SOCKET_TYPES = {"tcp": socket.SOCK_STREAM, "udp": socket.SOCK_DGRAM}
_TIMEOUT_S = 10


def is_reachable(target: str) -> bool:
    """Whether a socket such as ``tcp:127.0.0.1:2101`` or ``unix:/run/agent`` can be reached."""
    protocol, _, location = target.partition(":")
    try:
        if protocol == "unix":
            with socket.socket(socket.AF_UNIX) as connection:
                connection.settimeout(_TIMEOUT_S)
                connection.connect("\0" + location[1:] if location.startswith("@") else location)
            return True
        address, _, port = location.rpartition(":")
        family = socket.AF_INET6 if ":" in address else socket.AF_INET
        with socket.socket(family, _SOCKET_TYPES[protocol]) as connection:
            connection.settimeout(_TIMEOUT_S)
            connection.connect((address, int(port)))
            connection.send(b"")  # only now does a firewall see UDP
    except OSError:
        return False
    return True


def why_unfiltered(oned: Client) -> str:
    """Return ``""`` if the API filter is in front of this client's endpoint, else why not.

    The test is a call that the filter must refuse: it has the forbidden value ``]``.
    """
    try:
        oned.call("one.template.allocate", 'B2CT_VERIFY="]"')
    except RefusedError as error:
        if REFUSAL_MARKER in error.reason:
            return ""
    except OneError as error:
        return error.reason
    return "it is not filtered"
