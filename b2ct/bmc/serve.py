"""Serve ISOs to boards over HTTP: each board has an address of its own, for a limited time.

An ISO holds password hashes. So the server listens only on the addresses of this machine that lead
to the boards, and answers only a request with a secret path from the board that was given it.
"""

from __future__ import annotations

import contextlib
import os
import re
import secrets
import socket
import threading
from collections.abc import Iterator
from dataclasses import dataclass, field
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler
from socketserver import ThreadingTCPServer
from typing import Any, BinaryIO, Final
from urllib.parse import urlsplit

from b2ct.errors import B2ctError

#: Some boards take only names that end in .iso.
_PATH: Final = re.compile(r"/b2ct-[0-9a-f]{32}\.iso")
_RANGE: Final = re.compile(r"bytes=([0-9]{0,18})-([0-9]{0,18})")
_CHUNK: Final = 256 << 10
#: How long a connection may be idle that has not asked for an ISO yet.
_STRANGER_S: Final = 30.0
#: Open connections, each with a thread: of one board's address, and of all other addresses.
_MOST_OF_A_BOARD = 256
_MOST_OF_STRANGERS = 8


def is_served_address(address: str) -> bool:
    """Return whether an address is one that b2ct has given to a board, in whichever run."""
    return bool(_PATH.fullmatch(address[address.rfind("/") :]))


@dataclass
class Offer:
    """An ISO for one board. ``sent`` counts the bytes that it has read."""

    address: str
    iso: BinaryIO
    readers: frozenset[str]
    sent: int = 0
    #: Who else has asked for it: a board behind NAT has another address.
    refused: str = ""
    withdrawn: bool = False
    connections: set[socket.socket] = field(default_factory=set)

    def withdraw(self) -> None:
        """Stop serving, also in the middle of an answer."""
        self.withdrawn = True
        for connection in list(self.connections):
            with contextlib.suppress(OSError):
                connection.shutdown(socket.SHUT_RDWR)


class IsoServer:
    """Listens on the addresses that its offers need, until it is closed."""

    def __init__(self, port: int = 0) -> None:
        self._port = port
        self._listeners: dict[str, _Listener] = {}
        self._offers: dict[str, Offer] = {}

    def offer(self, iso: BinaryIO, board_url: str) -> Offer:
        """Offer an open ISO to a board.

        :raises B2ctError: no route leads to the board, or the port cannot be used.
        """
        family, own, readers = _route(board_url)
        if own not in self._listeners:
            try:
                self._listeners[own] = _Listener(family, (own, self._port), self._offers)
            except OSError as error:
                raise B2ctError(
                    f"cannot serve the ISO on port {self._port} of {own}: {error.strerror}",
                    "choose another one with --port",
                ) from None
        host = f"[{own}]" if family == socket.AF_INET6 else own
        path = f"/b2ct-{secrets.token_hex(16)}.iso"
        port = self._listeners[own].server_address[1]
        self._offers[path] = Offer(f"http://{host}:{port}{path}", iso, readers)
        return self._offers[path]

    def close(self) -> None:
        """Withdraw all offers, and stop listening."""
        for offer in self._offers.values():
            offer.withdraw()
        while self._listeners:
            _, listener = self._listeners.popitem()
            listener.shutdown()
            listener.server_close()


def _route(board_url: str) -> tuple[socket.AddressFamily, str, frozenset[str]]:
    """Return this machine's address towards a board, with its family, and the board's addresses."""
    url = urlsplit(board_url)
    with contextlib.suppress(OSError):
        entries = socket.getaddrinfo(url.hostname, url.port or 443, type=socket.SOCK_DGRAM)
        bmc_addresses = frozenset(str(socket_address[0]) for *_, socket_address in entries)
        # Sort by family, for IPv4 first: more BMCs can download over it.
        for family, kind, _, _, address in sorted(entries, key=lambda entry: entry[0]):
            with contextlib.suppress(OSError), socket.socket(family, kind) as probe:
                probe.connect(address)  # chooses the route, and sends nothing
                return family, probe.getsockname()[0], bmc_addresses
    raise B2ctError(f"no route leads to the BMC {board_url}", "check board.url")


class _Listener(ThreadingTCPServer):
    allow_reuse_address = True
    daemon_threads = True
    request_queue_size = 128

    def __init__(
        self, family: socket.AddressFamily, address: tuple[str, int], offers: dict[str, Offer]
    ) -> None:
        self.address_family = family
        self.offers = offers
        #: The board's address of each connection; empty for a stranger's.
        self._open: dict[object, str] = {}
        super().__init__(address, _Handler)
        threading.Thread(target=self.serve_forever, args=(0.1,), daemon=True).start()

    def verify_request(self, request: object, client_address: Any) -> bool:  # noqa: ANN401
        """Take a connection, unless its sender has too many."""
        client_ip = client_address[0]
        is_bmc = any(client_ip in offer.readers for offer in list(self.offers.values()))
        sender = client_ip if is_bmc else ""
        limit = _MOST_OF_A_BOARD if is_bmc else _MOST_OF_STRANGERS
        if list(self._open.values()).count(sender) >= limit:
            return False
        self._open[request] = sender
        return True

    def close_request(self, request: Any) -> None:  # noqa: ANN401 - as in socketserver
        self._open.pop(request, None)
        super().close_request(request)


class _Handler(BaseHTTPRequestHandler):
    """Boards read an ISO like a disk: many ranges over one connection, with long pauses."""

    protocol_version = "HTTP/1.1"
    timeout = _STRANGER_S
    disable_nagle_algorithm = True
    server: _Listener

    def handle(self) -> None:
        with contextlib.suppress(OSError):  # boards hang up when they have enough
            super().handle()
        for offer in list(self.server.offers.values()):
            offer.connections.discard(self.connection)

    def log_message(self, *_: object) -> None:
        """Log nothing: the paths are secret."""

    def do_GET(self) -> None:
        offer = self.server.offers.get(self.path)
        if offer is not None and self.client_address[0] not in offer.readers:
            offer.refused = self.client_address[0]
            offer = None
        if offer is not None:
            offer.connections.add(self.connection)
        if offer is None or offer.withdrawn:
            self.send_error(HTTPStatus.NOT_FOUND)
            return
        self.connection.settimeout(None)
        size = os.fstat(offer.iso.fileno()).st_size
        part = _part(self.headers.get("Range", ""), size)
        if part is None:
            part = range(size)
            self.send_response(HTTPStatus.OK)
        elif part:
            self.send_response(HTTPStatus.PARTIAL_CONTENT)
            self.send_header("Content-Range", f"bytes {part.start}-{part.stop - 1}/{size}")
        else:
            self.send_response(HTTPStatus.REQUESTED_RANGE_NOT_SATISFIABLE)
            self.send_header("Content-Range", f"bytes */{size}")
        self.send_header("Accept-Ranges", "bytes")
        self.send_header("Content-Type", "application/octet-stream")
        self.send_header("Content-Length", str(len(part)))
        self.end_headers()
        if self.command == "GET":
            for chunk in _chunks(offer.iso, part):
                self.wfile.write(chunk)
                offer.sent += len(chunk)

    do_HEAD = do_GET  # noqa: N815 - the name that http.server calls


def _part(header: str, size: int) -> range | None:
    """Return the bytes of a Range header; None for one that is ignored (RFC 9110, 14.2)."""
    found = _RANGE.fullmatch(header.strip())
    if found is None or found.groups() == ("", ""):
        return None
    first, last = found.groups()
    if not first:
        return range(max(size - int(last), 0), size)
    if last and int(last) < int(first):
        return None
    return range(int(first), min(int(last) + 1, size) if last else size)


def _chunks(iso: BinaryIO, part: range) -> Iterator[bytes]:
    for start in part[::_CHUNK]:
        yield os.pread(iso.fileno(), min(_CHUNK, part.stop - start), start)
