"""Tries what the account that runs this can reach on its own node. It needs no credentials."""

import socket

from ...client import Client, OneError, RefusedError
from .relay import SIGNATURE

_KINDS = {"tcp": socket.SOCK_STREAM, "udp": socket.SOCK_DGRAM}
_WAIT_S = 10


def reaches(target: str) -> bool:
    """Whether a socket such as ``tcp:127.0.0.1:2101`` or ``unix:/run/agent`` can be reached."""
    protocol, _, place = target.partition(":")
    try:
        if protocol == "unix":
            with socket.socket(socket.AF_UNIX) as link:
                link.settimeout(_WAIT_S)
                link.connect("\0" + place[1:] if place.startswith("@") else place)
            return True
        address, _, port = place.rpartition(":")
        family = socket.AF_INET6 if ":" in address else socket.AF_INET
        with socket.socket(family, _KINDS[protocol]) as link:
            link.settimeout(_WAIT_S)
            link.connect((address, int(port)))
            link.send(b"")  # only now does a firewall see UDP
    except OSError:
        return False
    return True


def fault_of_route(oned: Client) -> str:
    """Return why the filter is not in the way of this client; nothing if it is."""
    try:
        oned.call("one.template.allocate", 'B2CT_VERIFY="]"')
    except RefusedError as error:
        if SIGNATURE in error.reason:
            return ""
    except OneError as error:
        return error.reason
    return "it is not filtered"
