"""The gateway's HTTP server, which only nginx talks to."""

import socketserver
from http.server import BaseHTTPRequestHandler, HTTPServer

from .errors import Ec2Error
from .gateway import Gateway
from .wire import write_error

MAX_BODY_BYTES = 128 << 10


class Server(socketserver.ThreadingMixIn, HTTPServer):
    """A threaded HTTP server on the loopback address that passes requests to the gateway."""

    daemon_threads = True
    request_queue_size = 128

    def __init__(self, port: int, gateway: Gateway) -> None:
        super().__init__(("127.0.0.1", port), _Handler)
        self.gateway = gateway

    def handle_error(self, *_: object) -> None:
        """Ignore errors of a connection, such as a client that has disconnected."""


class _Handler(BaseHTTPRequestHandler):
    server: Server
    timeout = 30

    def version_string(self) -> str:
        """Return the value of the Server header."""
        return "AmazonEC2"  # otherwise HTCondor does not trust client tokens

    def log_message(self, *_: object) -> None:
        """Log nothing, because a request's URL may contain user data."""

    def do_POST(self) -> None:
        """Pass the request to the gateway unless it is too large, and send the XML response."""
        length = self.headers.get("Content-Length", "0")
        if len(length) > 9 or not length.isdecimal() or int(length) > MAX_BODY_BYTES:
            status = 400
            body = write_error(Ec2Error("InvalidRequest", "The request is too large"))
        else:
            status, body = self.server.gateway.answer(
                self.command, self.path, self.headers, self.rfile.read(int(length))
            )
        self.send_response(status)
        self.send_header("Content-Type", "text/xml;charset=UTF-8")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    do_GET = do_POST  # noqa: N815 - the library's name
