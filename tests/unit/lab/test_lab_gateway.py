"""The gateway of a rehearsal answers what is sent to itself, not what servers send each other."""

from __future__ import annotations

import select
import socket
import struct
import subprocess
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest

from b2ct.lab.qemu import Cable, gateway_argv
from tests.support.waiting import LONG_TIMEOUT_S, until

MACS = [bytes.fromhex("525400000001"), bytes.fromhex("525400000002")]
SERVER = socket.inet_aton("10.0.2.21")
GATEWAY = socket.inet_aton("10.0.2.2")


def checksum(data: bytes) -> int:
    total = sum(struct.unpack(f"!{len(data) // 2}H", data))
    while total >> 16:
        total = (total & 0xFFFF) + (total >> 16)
    return ~total & 0xFFFF


def connection(mac: bytes, port: int) -> bytes:
    """Return the first packet of a connection from the first server to the gateway's address."""
    tcp = struct.pack("!HHIIBBHHH", 40000, port, 7, 0, 5 << 4, 2, 65535, 0, 0)
    pseudo = SERVER + GATEWAY + struct.pack("!HH", socket.IPPROTO_TCP, len(tcp))
    tcp = tcp[:16] + struct.pack("!H", checksum(pseudo + tcp)) + tcp[18:]
    head = struct.pack("!BBHHHBBH", 0x45, 0, 20 + len(tcp), 1, 0, 64, socket.IPPROTO_TCP, 0)
    head = head[:10] + struct.pack("!H", checksum(head + SERVER + GATEWAY)) + SERVER + GATEWAY
    return mac + MACS[0] + b"\x08\x00" + head + tcp


@pytest.fixture
def servers() -> Iterator[list[socket.socket]]:
    """Connect the network cards of two servers to a running gateway, and return the cards."""
    with tempfile.TemporaryDirectory(prefix="b2ct-") as temporary:
        names = ("one", "two", "inner", "outer")
        cables = [Cable(Path(temporary, name), Path(temporary, f"{name}-end")) for name in names]
        cards = []
        for cable in cables[:2]:
            card = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
            card.bind(str(cable.server))
            card.settimeout(LONG_TIMEOUT_S)
            cards.append(card)
        subnet = ("10.0.2.0/24", "10.0.2.2", "10.0.2.3")
        argv = gateway_argv(*subnet, {}, cables[:2], inner=cables[2], outer=cables[3])
        with subprocess.Popen(argv) as running:
            try:
                until("the gateway is there", cables[0].gateway.exists)
                cards[0].connect(str(cables[0].gateway))
                yield cards
            finally:
                running.kill()


def test_only_the_gateway_s_own_connections_reach_the_host(servers: list[socket.socket]) -> None:
    one, two = servers
    question = struct.pack("!HHBBH", 1, 0x0800, 6, 4, 1) + MACS[0] + SERVER + bytes(6) + GATEWAY
    answers: list[bytes] = []

    def answers_question() -> bool:
        one.send(b"\xff" * 6 + MACS[0] + b"\x08\x06" + question)
        if not select.select([one], [], [], 0.2)[0]:
            return False
        answers.append(one.recv(2000))
        return answers[-1][12:14] == b"\x08\x06"

    until("it says where it is", answers_question)
    with socket.create_server(("127.0.0.1", 0)) as listener:
        port = listener.getsockname()[1]
        one.send(connection(MACS[1], port))
        until("the other server gets it", lambda: two.recv(2000)[12:14] == b"\x08\x00")
        for _ in range(3):
            until("it says so again", answers_question)
        assert all(answer[12:14] == b"\x08\x06" for answer in answers), "the gateway has answered"
        one.send(connection(answers[0][6:12], port))
        until("the gateway answers", lambda: one.recv(2000)[12:14] == b"\x08\x00")
