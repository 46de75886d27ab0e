"""Check that host names resolve to their addresses. Each argument is NAME=ADDRESS."""

import socket
import sys


def _resolve(name: str, family: int) -> "set[str]":
    try:
        # With bytes, Python does not apply IDNA to the name.
        records = socket.getaddrinfo(name.encode(), None, family)
    except OSError:
        return set()
    return {str(socket_address[0]) for *_details, socket_address in records}


def main() -> None:
    """Print a line for each name that does not resolve to its expected address."""
    for argument in sys.argv[1:]:
        name, expected = argument.split("=")
        family = socket.AF_INET6 if ":" in expected else socket.AF_INET
        addresses = _resolve(name, family)
        if expected not in addresses:
            print(name, "resolves to", ", ".join(sorted(addresses)) or "nothing")
