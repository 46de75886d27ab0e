"""The gateway's HTTP server, which only nginx talks to."""

import socketserver
from http.server import BaseHTTPRequestHandler, HTTPServer

from .errors import Ec2Error
from .gateway import Gateway
from .wire import write_error

LARGEST = 128 << 10


class Server(socketserver.ThreadingMixIn, HTTPServer):
    """Listens on the loopback address."""

    daemon_threads = True
    request_queue_size = 128

    def __init__(self, port: int, gateway: Gateway) -> None:
        super().__init__(("127.0.0.1", port), _Handler)
        self.gateway = gateway

    def handle_error(self, *_: object) -> None:
        """Ignore a client that has gone."""


class _Handler(BaseHTTPRequestHandler):
    server: Server
    timeout = 30

    def version_string(self) -> str:
        return "AmazonEC2"  # or HTCondor does not trust client tokens

    def log_message(self, *_: object) -> None:
        """Log nothing: an address may have user data."""

    def do_POST(self) -> None:
        length = self.headers.get("Content-Length", "0")
        if len(length) > 9 or not length.isdecimal() or int(length) > LARGEST:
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
