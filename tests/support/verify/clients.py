"""Servers and programs for tests of the clients of `b2ct verify`."""

from __future__ import annotations

import contextlib
import socketserver
import ssl
import threading
from collections.abc import Callable, Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

import pytest
import testinfra
import trustme

HOST = testinfra.get_host("local://")
Program = Callable[[str, str], None]
Answer = tuple[int, dict[str, str], str]


@pytest.fixture
def fake_program(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Program:
    """Return a function that puts a shell script on PATH under a program's name."""
    monkeypatch.setenv("PATH", str(tmp_path), prepend=":")

    def write(name: str, script: str) -> None:
        (tmp_path / name).write_text(f"#!/bin/sh\n{script}\n")
        (tmp_path / name).chmod(0o755)

    return write


@contextlib.contextmanager
def http_server(
    respond: Callable[[Any], Answer], tls: trustme.LeafCert | None = None, socket_path: str = ""
) -> Iterator[int]:
    """Serve HTTP(S) on loopback or a Unix socket during a block; yield the port, or 0.

    ``respond`` gets the request handler and returns ``(status, headers, body)``. With
    ``socket_path``, the port is 0.
    """

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            status, headers, body = respond(self)
            self.send_response(status)
            for name, value in headers.items():
                self.send_header(name, value)
            self.end_headers()
            self.wfile.write(body.encode())

        do_HEAD = do_POST = do_GET  # noqa: N815

        def log_message(self, format: str, *args: object) -> None:
            """Do not log requests."""

    httpd: Any = (
        socketserver.UnixStreamServer(socket_path, Handler)
        if socket_path
        else ThreadingHTTPServer(("127.0.0.1", 0), Handler)
    )
    if tls:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        tls.configure_cert(context)
        httpd.socket = context.wrap_socket(httpd.socket, server_side=True)
    threading.Thread(target=httpd.serve_forever, args=(0.01,), daemon=True).start()
    try:
        yield 0 if socket_path else httpd.server_port
    finally:
        httpd.shutdown()
        httpd.server_close()
