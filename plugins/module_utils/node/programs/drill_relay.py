"""A ProxyCommand for ssh that connects as soon as a node has the virtual IP.

Arguments: the address; the port; the seconds without data after which the server counts as dead;
a message to write to standard error when the server answers.
"""

# No apostrophes in this file: ssh would find unbalanced quotes in the option that carries it.

import os
import select
import socket
import sys
import time

_STDIN = 0
_STDOUT = 1
_STDERR = 2
#: An attempt that hangs is given up much earlier than TCP would.
_CONNECT_TIMEOUT_S = 1


def _read_from_client() -> bytes:
    """Return what ssh has written; exit if it has ended."""
    data = os.read(_STDIN, 65536)
    if not data:
        sys.exit()
    return data


def _connect(address: str, port: int, idle_s: float) -> "tuple[socket.socket, bytes, bytes]":
    """Try until a server answers; return the connection, its banner, and what ssh has written."""
    client_data = b""
    while True:
        if select.select([_STDIN], [], [], 0.2)[0]:
            client_data += _read_from_client()
        try:
            server = socket.create_connection((address, port), _CONNECT_TIMEOUT_S)
            server.settimeout(idle_s)
            banner = server.recv(4096)
            if banner:
                return server, banner, client_data
            server.close()
        except OSError:
            pass


def _forward(server: socket.socket, idle_s: float) -> None:
    """Copy data both ways until one side ends, or the server stops sending."""
    received_at = time.monotonic()
    while time.monotonic() - received_at < idle_s:
        readable = select.select([_STDIN, server.fileno()], [], [], 1)[0]
        if server.fileno() in readable:
            data = server.recv(65536)
            if not data:
                return
            received_at = time.monotonic()
            while data:
                written = os.write(_STDOUT, data)
                data = data[written:]
        if _STDIN in readable:
            server.sendall(_read_from_client())


def main() -> None:
    """Connect to the server, announce that on standard error, and relay data both ways."""
    address, port, idle, message = sys.argv[1:5]
    idle_s = float(idle)
    server, banner, client_data = _connect(address, int(port), idle_s)
    os.write(_STDERR, message.encode())
    os.write(_STDOUT, banner)
    server.sendall(client_data)
    _forward(server, idle_s)
