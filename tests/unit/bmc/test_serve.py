"""The ISO is served with ranges, to one board, until it is withdrawn."""

from __future__ import annotations

import contextlib
import http.client
import random
import threading
from urllib.parse import urlsplit

import pytest

from b2ct.bmc.serve import IsoServer
from b2ct.errors import B2ctError

CONTENT = random.Random(1).randbytes(600_000)
BOARD = "https://127.0.0.1"


@pytest.fixture
def served(tmp_path):
    (tmp_path / "x.iso").write_bytes(CONTENT)
    with (tmp_path / "x.iso").open("rb") as iso, contextlib.closing(IsoServer()) as server:
        yield server, server.offer(iso, BOARD)


def connect(offer, source="127.0.0.1"):
    url = urlsplit(offer.address)
    link = http.client.HTTPConnection(url.hostname, url.port, source_address=(source, 0))
    return contextlib.closing(link)


def get(link, offer, part="", method="GET", path=""):
    link.request(
        method, path or urlsplit(offer.address).path, headers={"Range": part} if part else {}
    )
    answer = link.getresponse()
    return answer.status, answer.getheader("Content-Range"), answer.read()


def test_ranges_over_one_connection(served) -> None:
    _, offer = served
    with connect(offer) as link:
        assert get(link, offer, method="HEAD") == (200, None, b"")
        first = link.sock
        for part, expected in {
            "": (200, None, CONTENT),
            "bytes=0-0": (206, "bytes 0-0/600000", CONTENT[:1]),
            "bytes=7-400000": (206, "bytes 7-400000/600000", CONTENT[7:400001]),
            "bytes=599990-": (206, "bytes 599990-599999/600000", CONTENT[-10:]),
            "bytes=599990-700000": (206, "bytes 599990-599999/600000", CONTENT[-10:]),
            "bytes=-5": (206, "bytes 599995-599999/600000", CONTENT[-5:]),
            "bytes=600000-": (416, "bytes */600000", b""),
            "bytes=9-3": (200, None, CONTENT),
            "bytes=0-1,5-6": (200, None, CONTENT),
        }.items():
            assert get(link, offer, part) == expected, part
        assert link.sock is first


def test_only_the_board_gets_it_and_only_under_its_name(served) -> None:
    _, offer = served
    with connect(offer, source="127.0.0.2") as link:
        assert get(link, offer)[0] == 404
    assert offer.refused_ip == "127.0.0.2"
    for path in ("/", "/x.iso", f"/b2ct-{'0' * 32}.iso"):
        with connect(offer) as link:
            assert get(link, offer, path=path)[0] == 404
    assert offer.sent == 0


def test_a_withdrawn_offer_ends_its_connections_but_no_others(served) -> None:
    server, offer = served
    other = server.offer(offer.iso, BOARD)
    with connect(offer) as link, connect(other) as second:
        assert get(link, offer, "bytes=0-0")[0] == get(second, other, "bytes=0-0")[0] == 206
        offer.withdraw()
        assert link.sock.recv(1) == b""
        assert get(second, other, "bytes=0-0")[0] == 206
    with connect(offer) as link:
        assert get(link, offer)[0] == 404


def test_a_port_in_use_is_named(served) -> None:
    _, offer = served
    with pytest.raises(B2ctError, match="Address already in use"):
        IsoServer(urlsplit(offer.address).port).offer(offer.iso, BOARD)


def test_strangers_get_few_connections_and_the_board_still_reads(served) -> None:
    _, offer = served
    with contextlib.ExitStack() as links:
        threads = threading.active_count()
        for _ in range(100):
            last = links.enter_context(connect(offer, source="127.0.0.2"))
            last.connect()
        # The server accepts in order, so it has seen them all when it answers this.
        assert get(links.enter_context(connect(offer)), offer)[2] == CONTENT
        assert threading.active_count() - threads < 20
        assert last.sock.recv(1) == b""
