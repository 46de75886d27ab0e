"""Send an HTTP request without credentials to the Unix socket that is the argument."""

import socket
import sys


def main() -> None:
    """Send a GET request to the Unix socket, and print the response's HTTP status."""
    with socket.socket(socket.AF_UNIX) as connection:
        connection.settimeout(20)
        connection.connect(sys.argv[1])
        connection.sendall(b"GET / HTTP/1.0\r\nX-Forwarded-Proto: https\r\n\r\n")
        status_line = connection.recv(len("HTTP/1.0 200")).decode()
    print(status_line.partition(" ")[2])
