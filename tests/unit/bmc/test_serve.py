"""The ISO server answers range requests from a single BMC, until the offer is withdrawn."""

from __future__ import annotations

import contextlib
import http.client
import random
import threading
from urllib.parse import urlsplit

import pytest

from b2ct.bmc.serve import IsoServer
from b2ct.errors import B2ctError

ISO_CONTENT = random.Random(1).randbytes(600_000)
BMC_URL = "https://127.0.0.1"


@pytest.fixture
def server_and_offer(tmp_path):
    """Yield an ISO server, and its offer of a random ISO to a BMC at 127.0.0.1."""
    (tmp_path / "x.iso").write_bytes(ISO_CONTENT)
    with (tmp_path / "x.iso").open("rb") as iso, contextlib.closing(IsoServer()) as server:
        yield server, server.offer(iso, BMC_URL)


def connect(offer, source="127.0.0.1"):
    """Return a context manager for an HTTP connection to the offer, from address ``source``."""
    url = urlsplit(offer.address)
    connection = http.client.HTTPConnection(url.hostname, url.port, source_address=(source, 0))
    return contextlib.closing(connection)


def fetch(connection, offer, byte_range="", method="GET", path=""):
    """Request the offered ISO, and return the status, Content-Range header and body."""
    connection.request(
        method,
        path or urlsplit(offer.address).path,
        headers={"Range": byte_range} if byte_range else {},
    )
    response = connection.getresponse()
    return response.status, response.getheader("Content-Range"), response.read()


def test_range_requests_are_served_over_one_kept_alive_connection(server_and_offer) -> None:
    """Each Range header maps to the expected (status, Content-Range, body).

    A reversed range and a list of ranges are ignored, so the whole ISO is sent.
    """
    _, offer = server_and_offer
    with connect(offer) as connection:
        assert fetch(connection, offer, method="HEAD") == (200, None, b"")
        first_socket = connection.sock
        for byte_range, expected in {
            "": (200, None, ISO_CONTENT),
            "bytes=0-0": (206, "bytes 0-0/600000", ISO_CONTENT[:1]),
            "bytes=7-400000": (206, "bytes 7-400000/600000", ISO_CONTENT[7:400001]),
            "bytes=599990-": (206, "bytes 599990-599999/600000", ISO_CONTENT[-10:]),
            "bytes=599990-700000": (206, "bytes 599990-599999/600000", ISO_CONTENT[-10:]),
            "bytes=-5": (206, "bytes 599995-599999/600000", ISO_CONTENT[-5:]),
            "bytes=600000-": (416, "bytes */600000", b""),
            "bytes=9-3": (200, None, ISO_CONTENT),
            "bytes=0-1,5-6": (200, None, ISO_CONTENT),
        }.items():
            assert fetch(connection, offer, byte_range) == expected, byte_range
        assert connection.sock is first_socket


def test_other_client_address_or_other_path_gets_404(server_and_offer) -> None:
    """The ISO is offered only to the BMC's address, 127.0.0.1, and only under its own URL."""
    _, offer = server_and_offer
    with connect(offer, source="127.0.0.2") as connection:
        assert fetch(connection, offer)[0] == 404
    assert offer.refused_ip == "127.0.0.2"
    for path in ("/", "/x.iso", f"/b2ct-{'0' * 32}.iso"):
        with connect(offer) as connection:
            assert fetch(connection, offer, path=path)[0] == 404
    assert offer.sent == 0


def test_withdrawing_an_offer_closes_only_its_own_connections(server_and_offer) -> None:
    """An offer is one ISO URL for one BMC. After it is withdrawn, that URL answers 404."""
    server, offer = server_and_offer
    other_offer = server.offer(offer.iso, BMC_URL)
    with connect(offer) as connection, connect(other_offer) as other_connection:
        assert (
            fetch(connection, offer, "bytes=0-0")[0]
            == fetch(other_connection, other_offer, "bytes=0-0")[0]
            == 206
        )
        offer.withdraw()
        assert connection.sock.recv(1) == b""
        assert fetch(other_connection, other_offer, "bytes=0-0")[0] == 206
    with connect(offer) as connection:
        assert fetch(connection, offer)[0] == 404


def test_port_in_use_is_reported_as_b2ct_error(server_and_offer) -> None:
    _, offer = server_and_offer
    with pytest.raises(B2ctError, match="Address already in use"):
        IsoServer(urlsplit(offer.address).port).offer(offer.iso, BMC_URL)


def test_connection_flood_from_other_host_does_not_block_the_bmc(server_and_offer) -> None:
    """Surplus idle connections from a host that is not the BMC are closed, and use no thread."""
    _, offer = server_and_offer
    with contextlib.ExitStack() as stack:
        threads_before = threading.active_count()
        for _ in range(100):
            last_connection = stack.enter_context(connect(offer, source="127.0.0.2"))
            last_connection.connect()
        # The server accepts connections in order, so it has seen all 100 when it answers this one.
        assert fetch(stack.enter_context(connect(offer)), offer)[2] == ISO_CONTENT
        assert threading.active_count() - threads_before < 20
        assert last_connection.sock.recv(1) == b""
