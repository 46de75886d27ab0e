"""Test that a rehearsal's gateway answers only frames for itself, not those between servers."""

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


def internet_checksum(data: bytes) -> int:
    total = sum(struct.unpack(f"!{len(data) // 2}H", data))
    while total >> 16:
        total = (total & 0xFFFF) + (total >> 16)
    return ~total & 0xFFFF


def tcp_syn_frame(mac: bytes, port: int) -> bytes:
    """Return a TCP SYN from the first server to the gateway's IP address, sent to ``mac``."""
    tcp = struct.pack("!HHIIBBHHH", 40000, port, 7, 0, 5 << 4, 2, 65535, 0, 0)
    pseudo_header = SERVER + GATEWAY + struct.pack("!HH", socket.IPPROTO_TCP, len(tcp))
    tcp = tcp[:16] + struct.pack("!H", internet_checksum(pseudo_header + tcp)) + tcp[18:]
    ip_header = struct.pack("!BBHHHBBH", 0x45, 0, 20 + len(tcp), 1, 0, 64, socket.IPPROTO_TCP, 0)
    ip_header = (
        ip_header[:10]
        + struct.pack("!H", internet_checksum(ip_header + SERVER + GATEWAY))
        + SERVER
        + GATEWAY
    )
    return mac + MACS[0] + b"\x08\x00" + ip_header + tcp


@pytest.fixture
def server_nics() -> Iterator[list[socket.socket]]:
    """Start a gateway, and yield the sockets that stand for the NICs of two servers on it.

    A ``Cable`` is a pair of Unix sockets. "inner" and "outer" are for the gateway's own use.
    """
    with tempfile.TemporaryDirectory(prefix="b2ct-") as temporary:
        names = ("one", "two", "inner", "outer")
        cables = [Cable(Path(temporary, name), Path(temporary, f"{name}-end")) for name in names]
        nics = []
        for cable in cables[:2]:
            nic = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
            nic.bind(str(cable.server))
            nic.settimeout(LONG_TIMEOUT_S)
            nics.append(nic)
        subnet = ("10.0.2.0/24", "10.0.2.2", "10.0.2.3")
        argv = gateway_argv(*subnet, {}, cables[:2], inner=cables[2], outer=cables[3])
        with subprocess.Popen(argv) as gateway:
            try:
                until("the gateway is there", cables[0].gateway.exists)
                nics[0].connect(str(cables[0].gateway))
                yield nics
            finally:
                gateway.kill()


def test_only_connections_to_gateway_mac_reach_the_host(server_nics: list[socket.socket]) -> None:
    """A SYN to the other server's MAC is only forwarded; one to the gateway's is answered.

    Bytes 12:14 of a frame are its EtherType: 0806 is ARP, 0800 is IPv4. The repeated ARP requests
    give the gateway time to send a wrong answer to the first SYN.
    """
    first_nic, second_nic = server_nics
    arp_request = struct.pack("!HHBBH", 1, 0x0800, 6, 4, 1) + MACS[0] + SERVER + bytes(6) + GATEWAY
    replies: list[bytes] = []

    def gets_arp_reply() -> bool:
        first_nic.send(b"\xff" * 6 + MACS[0] + b"\x08\x06" + arp_request)
        if not select.select([first_nic], [], [], 0.2)[0]:
            return False
        replies.append(first_nic.recv(2000))
        return replies[-1][12:14] == b"\x08\x06"

    until("it says where it is", gets_arp_reply)
    with socket.create_server(("127.0.0.1", 0)) as listener:
        port = listener.getsockname()[1]
        first_nic.send(tcp_syn_frame(MACS[1], port))
        until("the other server gets it", lambda: second_nic.recv(2000)[12:14] == b"\x08\x00")
        for _ in range(3):
            until("it says so again", gets_arp_reply)
        assert all(reply[12:14] == b"\x08\x06" for reply in replies), "the gateway has answered"
        first_nic.send(tcp_syn_frame(replies[0][6:12], port))
        until("the gateway answers", lambda: first_nic.recv(2000)[12:14] == b"\x08\x00")
