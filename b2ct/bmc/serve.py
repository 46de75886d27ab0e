"""Serve ISOs to BMCs over HTTP: each BMC gets its own URL, for a limited time.

An ISO contains password hashes. So the server listens only on the workstation's addresses that
route to the BMCs, and answers only requests for a secret path from the BMC that was given it.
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

#: Some BMCs accept only names that end in .iso.
_ISO_PATH: Final = re.compile(r"/b2ct-[0-9a-f]{32}\.iso")
_RANGE_HEADER: Final = re.compile(r"bytes=([0-9]{0,18})-([0-9]{0,18})")
_CHUNK_BYTES: Final = 256 << 10
#: How long a connection may be idle before it has requested an ISO.
_IDLE_TIMEOUT_S: Final = 30.0
#: Limits on open connections (one thread each): per BMC address, and for all other clients.
_MAX_BMC_CONNECTIONS = 256
_MAX_OTHER_CONNECTIONS = 8


def is_served_address(address: str) -> bool:
    """Return whether a URL is one that b2ct gave to a BMC, in this run or an earlier one."""
    return bool(_ISO_PATH.fullmatch(address[address.rfind("/") :]))


@dataclass
class IsoOffer:
    """An ISO served to one BMC at a secret URL. ``sent`` counts the bytes that the BMC has read."""

    address: str
    iso: BinaryIO
    allowed_ips: frozenset[str]
    sent: int = 0
    #: The last other address that requested the ISO. A BMC behind NAT shows up here.
    refused_ip: str = ""
    withdrawn: bool = False
    connections: set[socket.socket] = field(default_factory=set)

    def withdraw(self) -> None:
        """Stop serving the ISO, and abort any download in progress."""
        self.withdrawn = True
        for connection in list(self.connections):
            with contextlib.suppress(OSError):
                connection.shutdown(socket.SHUT_RDWR)


class IsoServer:
    """An HTTP server for ISOs. It listens on the local addresses that route to the BMCs."""

    def __init__(self, port: int = 0) -> None:
        self._port = port
        self._listeners: dict[str, _Listener] = {}
        self._offers: dict[str, IsoOffer] = {}

    def offer(self, iso: BinaryIO, bmc_url: str) -> IsoOffer:
        """Start serving an open ISO to one BMC, at a new secret URL.

        :raises B2ctError: there is no route to the BMC, or the port cannot be used.
        """
        family, local_ip, bmc_ips = _route_to_bmc(bmc_url)
        if local_ip not in self._listeners:
            try:
                self._listeners[local_ip] = _Listener(family, (local_ip, self._port), self._offers)
            except OSError as error:
                raise B2ctError(
                    f"cannot serve the ISO on port {self._port} of {local_ip}: {error.strerror}",
                    "choose another one with --port",
                ) from None
        host = f"[{local_ip}]" if family == socket.AF_INET6 else local_ip
        path = f"/b2ct-{secrets.token_hex(16)}.iso"
        port = self._listeners[local_ip].server_address[1]
        self._offers[path] = IsoOffer(f"http://{host}:{port}{path}", iso, bmc_ips)
        return self._offers[path]

    def close(self) -> None:
        """Withdraw all offers, and stop listening."""
        for offer in self._offers.values():
            offer.withdraw()
        while self._listeners:
            _, listener = self._listeners.popitem()
            listener.shutdown()
            listener.server_close()


def _route_to_bmc(bmc_url: str) -> tuple[socket.AddressFamily, str, frozenset[str]]:
    """Return the address family, the local IP that routes to a BMC, and the BMC's IPs."""
    url = urlsplit(bmc_url)
    with contextlib.suppress(OSError):
        entries = socket.getaddrinfo(url.hostname, url.port or 443, type=socket.SOCK_DGRAM)
        bmc_addresses = frozenset(str(socket_address[0]) for *_, socket_address in entries)
        # Sort by family, for IPv4 first: more BMCs can download over it.
        for family, socket_type, _, _, address in sorted(entries, key=lambda entry: entry[0]):
            with contextlib.suppress(OSError), socket.socket(family, socket_type) as probe:
                probe.connect(address)  # chooses the route, and sends nothing
                return family, probe.getsockname()[0], bmc_addresses
    raise B2ctError(f"no route leads to the BMC {bmc_url}", "check board.url")


class _Listener(ThreadingTCPServer):
    """A threaded server on one local address, with connection limits for its clients."""

    allow_reuse_address = True
    daemon_threads = True
    request_queue_size = 128

    def __init__(
        self, family: socket.AddressFamily, address: tuple[str, int], offers: dict[str, IsoOffer]
    ) -> None:
        self.address_family = family
        self.offers = offers
        #: The BMC's address for each open connection; empty if the client is not a BMC.
        self._senders: dict[object, str] = {}
        super().__init__(address, _Handler)
        threading.Thread(target=self.serve_forever, args=(0.1,), daemon=True).start()

    def verify_request(self, request: object, client_address: Any) -> bool:  # noqa: ANN401
        """Accept a connection, unless its sender already has too many open."""
        client_ip = client_address[0]
        is_bmc = any(client_ip in offer.allowed_ips for offer in list(self.offers.values()))
        sender = client_ip if is_bmc else ""
        limit = _MAX_BMC_CONNECTIONS if is_bmc else _MAX_OTHER_CONNECTIONS
        if list(self._senders.values()).count(sender) >= limit:
            return False
        self._senders[request] = sender
        return True

    def close_request(self, request: Any) -> None:  # noqa: ANN401 - as in socketserver
        self._senders.pop(request, None)
        super().close_request(request)


class _Handler(BaseHTTPRequestHandler):
    """Serves ISOs. BMCs read them like a disk: many ranges on one connection, with long pauses."""

    protocol_version = "HTTP/1.1"
    timeout = _IDLE_TIMEOUT_S
    disable_nagle_algorithm = True
    server: _Listener

    def handle(self) -> None:
        """Serve a connection's requests until it closes, then remove it from the ISO offers."""
        with contextlib.suppress(OSError):  # BMCs disconnect when they have read enough
            super().handle()
        for offer in list(self.server.offers.values()):
            offer.connections.discard(self.connection)

    def log_message(self, *_: object) -> None:
        """Log nothing: the paths are secret."""

    def do_GET(self) -> None:
        """Send the ISO or a byte range of it; answer 404 unless it is offered to the client."""
        offer = self.server.offers.get(self.path)
        if offer is not None and self.client_address[0] not in offer.allowed_ips:
            offer.refused_ip = self.client_address[0]
            offer = None
        if offer is not None:
            offer.connections.add(self.connection)
        if offer is None or offer.withdrawn:
            self.send_error(HTTPStatus.NOT_FOUND)
            return
        self.connection.settimeout(None)
        size = os.fstat(offer.iso.fileno()).st_size
        byte_range = _parse_range(self.headers.get("Range", ""), size)
        if byte_range is None:
            byte_range = range(size)
            self.send_response(HTTPStatus.OK)
        elif byte_range:
            self.send_response(HTTPStatus.PARTIAL_CONTENT)
            self.send_header(
                "Content-Range", f"bytes {byte_range.start}-{byte_range.stop - 1}/{size}"
            )
        else:
            self.send_response(HTTPStatus.REQUESTED_RANGE_NOT_SATISFIABLE)
            self.send_header("Content-Range", f"bytes */{size}")
        self.send_header("Accept-Ranges", "bytes")
        self.send_header("Content-Type", "application/octet-stream")
        self.send_header("Content-Length", str(len(byte_range)))
        self.end_headers()
        if self.command == "GET":
            for chunk in _read_chunks(offer.iso, byte_range):
                self.wfile.write(chunk)
                offer.sent += len(chunk)

    do_HEAD = do_GET  # noqa: N815 - the name that http.server calls


def _parse_range(header: str, size: int) -> range | None:
    """Return the byte offsets that a Range header requests (RFC 9110, 14.2).

    Return None if the header must be ignored, and an empty range if it is not satisfiable.
    """
    match = _RANGE_HEADER.fullmatch(header.strip())
    if match is None or match.groups() == ("", ""):
        return None
    first, last = match.groups()
    if not first:
        return range(max(size - int(last), 0), size)
    if last and int(last) < int(first):
        return None
    return range(int(first), min(int(last) + 1, size) if last else size)


def _read_chunks(iso: BinaryIO, byte_range: range) -> Iterator[bytes]:
    for start in byte_range[::_CHUNK_BYTES]:
        yield os.pread(iso.fileno(), min(_CHUNK_BYTES, byte_range.stop - start), start)
