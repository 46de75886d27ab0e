"""Open a TCP connection, and fail if that is not possible. Arguments: the address, the port."""

import socket
import sys

_TIMEOUT_S = 10


def main() -> None:
    """Connect, and close the connection at once."""
    address, port = sys.argv[1:]
    socket.create_connection((address, int(port)), _TIMEOUT_S).close()
