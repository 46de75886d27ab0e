"""Check logins for nginx, because rOCCI-server's Rails parses a request before it asks oned."""

import argparse
import base64
import contextlib
import socket
import socketserver
import sys
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler

from ..client import Client, OneError, RefusedError

SOCKET = "/run/b2ct-rocci-gate/socket"
SERVER_SOCKET = "/run/rocci/puma.sock"
#: What Ruby's String#strip removes.
_WHITESPACE = "\0\t\n\v\f\r "


def credentials_in(token: str) -> str:
    """Return ``user:secret`` as rOCCI-server reads it (tokenator.rb); empty if it is malformed."""
    try:
        text = base64.b64decode(token, validate=True).decode()
    except ValueError:
        return ""
    parts = [part.strip(_WHITESPACE) for part in text.rstrip(":").split(":")]
    return ":".join(parts) if len(parts) == 2 and all(parts) else ""


def login_status(endpoint: str, token: str) -> HTTPStatus:
    """Validate a token with oned, and return the HTTP status for nginx.

    Nothing is cached, so a ban applies to the next request.
    """
    credentials = credentials_in(token)
    if not credentials:
        return HTTPStatus.UNAUTHORIZED
    try:
        # Every account may call this method.
        Client(endpoint, login=credentials).call("one.system.version")
    except RefusedError:
        return HTTPStatus.UNAUTHORIZED
    except OneError as error:
        print(error, file=sys.stderr)
        return HTTPStatus.BAD_GATEWAY
    return HTTPStatus.NO_CONTENT


def health_status() -> HTTPStatus:
    """Return 401, which load balancers expect, if rOCCI-server is listening; else 502."""
    with socket.socket(socket.AF_UNIX) as connection:
        connection.settimeout(5)
        failed = connection.connect_ex(SERVER_SOCKET)
    return HTTPStatus.BAD_GATEWAY if failed else HTTPStatus.UNAUTHORIZED


class GateServer(socketserver.ThreadingUnixStreamServer):
    """The Unix socket server to which nginx sends its authentication requests."""

    daemon_threads = True
    request_queue_size = 512
    endpoint: str


class AuthRequestHandler(BaseHTTPRequestHandler):
    """Handles a request from nginx. Only the token header is controlled by the client."""

    server: GateServer

    def do_GET(self) -> None:
        """Reply with only an HTTP status: of the health check, or of the token's validation."""
        if self.path == "/health":
            status = health_status()
        else:
            status = login_status(self.server.endpoint, self.headers.get("X-Auth-Token", ""))
        self.send_response_only(status)
        # nginx closes the connection when its own client disconnects.
        with contextlib.suppress(ConnectionError):
            self.end_headers()


def main() -> None:
    """Answer nginx until the service is stopped."""
    parser = argparse.ArgumentParser(description=__doc__, allow_abbrev=False)
    parser.add_argument("endpoint", help="XML-RPC endpoint of oned")
    options = parser.parse_args()
    server = GateServer(SOCKET, AuthRequestHandler)
    server.endpoint = options.endpoint
    server.serve_forever()
