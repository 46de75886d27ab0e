"""A web server on loopback that misbehaves on demand."""

from __future__ import annotations

import contextlib
import hashlib
import re
import ssl
import threading
from collections.abc import Iterator
from dataclasses import dataclass, field
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer


@dataclass
class Resource:
    """A file on the server, with the faults to simulate when serving it.

    Each response consumes the next item of these lists: ``statuses`` (a status to send instead of
    the file), ``truncate`` (the bytes to send before hanging up) and ``bodies`` (content to send
    instead of ``body``).

    ``shift_range`` falsifies the start in Content-Range by that many bytes, and ``announce`` is a
    false Content-Length to send.
    """

    body: bytes = b""
    etag: str | None = "auto"
    last_modified: str | None = None
    redirect: str | None = None
    statuses: list[int] = field(default_factory=list)
    truncate: list[int] = field(default_factory=list)
    bodies: list[bytes] = field(default_factory=list)
    ignore_range: bool = False
    shift_range: int = 0
    announce: int | None = None
    chunked: bool = False
    accept_ranges: str = "bytes"

    @property
    def tag(self) -> str | None:
        """The ETag to send; ``auto`` means the MD5 of the body."""
        if self.etag == "auto":
            return f'"{hashlib.md5(self.body).hexdigest()}"'
        return self.etag


@dataclass(frozen=True)
class LoggedRequest:
    path: str
    range: str | None
    if_range: str | None
    cache_control: str | None


class WebServer:
    """The test's handle on the server: ``files`` has what it serves, ``asked`` the requests."""

    def __init__(self, url: str) -> None:
        self.url = url
        self.files: dict[str, Resource] = {}
        self.asked: list[LoggedRequest] = []

    def put(self, path: str, body: bytes, **habits: object) -> Resource:
        """Serve ``body`` at ``path``; ``habits`` are ``Resource`` fields, such as its faults."""
        self.files[path] = Resource(body, **habits)  # type: ignore[arg-type]
        return self.files[path]


def _handler_class(server_slot: list[WebServer]) -> type[BaseHTTPRequestHandler]:
    """Return a request handler class that serves the files of ``server_slot[0]``.

    The list is filled later, because the server's URL is known only once its port is bound.
    """

    class Handler(BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"

        def log_message(self, *_: object) -> None:
            pass

        def do_GET(self) -> None:
            """Log the request and serve the file or its range, with the resource's faults."""
            server = server_slot[0]
            range_header = self.headers.get("Range")
            if_range = self.headers.get("If-Range")
            cache_control = self.headers.get("Cache-Control")
            server.asked.append(LoggedRequest(self.path, range_header, if_range, cache_control))
            resource = server.files.get(self.path)
            if resource is None or resource.statuses:
                self._send_empty_response(404 if resource is None else resource.statuses.pop(0))
                return
            if resource.redirect:
                self.send_response(302)
                self.send_header("Location", resource.redirect)
                self.send_header("Content-Length", "0")
                self.end_headers()
                return
            start = 0
            body = resource.bodies.pop(0) if resource.bodies else resource.body
            match = re.fullmatch(r"bytes=(\d+)-", range_header or "")
            if_range_matches = if_range in {None, resource.tag, resource.last_modified}
            if match and if_range_matches and not resource.ignore_range:
                start = int(match[1])
                if start >= len(body):
                    self._send_empty_response(416)
                    return
                self.send_response(206)
                reported_start = start + resource.shift_range
                content_range = f"bytes {reported_start}-{len(body) - 1}/{len(body)}"
                self.send_header("Content-Range", content_range)
            else:
                self.send_response(200)
            if resource.tag:
                self.send_header("ETag", resource.tag)
            if resource.last_modified:
                self.send_header("Last-Modified", resource.last_modified)
            self.send_header("Accept-Ranges", resource.accept_ranges)
            payload = body[start:]
            if resource.chunked:
                self.send_header("Transfer-Encoding", "chunked")
            else:
                self.send_header("Content-Length", str(resource.announce or len(payload)))
            self.end_headers()
            if resource.truncate:
                payload = payload[: resource.truncate.pop(0)]
                self.close_connection = True
            with contextlib.suppress(OSError):
                if resource.chunked:
                    self.wfile.write(b"%x\r\n%s\r\n0\r\n\r\n" % (len(payload), payload))
                else:
                    self.wfile.write(payload)
            if resource.announce:
                self.close_connection = True

        def _send_empty_response(self, status: int) -> None:
            self.send_response(status)
            self.send_header("Content-Length", "0")
            self.end_headers()

    return Handler


class _QuietServer(ThreadingHTTPServer):
    daemon_threads = True

    def handle_error(self, *_: object) -> None:
        """Do not log errors: many tests make the client disconnect on purpose."""


@contextlib.contextmanager
def serve(tls: ssl.SSLContext | None = None) -> Iterator[WebServer]:
    """Run a web server on loopback for the duration of a ``with`` block."""
    server_slot: list[WebServer] = []
    with _QuietServer(("127.0.0.1", 0), _handler_class(server_slot)) as http:
        if tls is not None:
            http.socket = tls.wrap_socket(http.socket, server_side=True)
        scheme, hostname = ("https", "localhost") if tls else ("http", "127.0.0.1")
        server_slot.append(WebServer(f"{scheme}://{hostname}:{http.server_port}"))
        thread = threading.Thread(target=http.serve_forever, args=(0.02,), daemon=True)
        thread.start()
        try:
            yield server_slot[0]
        finally:
            http.shutdown()
            thread.join()
