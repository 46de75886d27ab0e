"""Test a rehearsal's gateway for IPv6-only sites, and network types that a lab cannot provide."""

from __future__ import annotations

import ctypes
import fcntl
import os
import select
import socket
import struct
import subprocess
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from pathlib import Path

import pytest

from b2ct.errors import B2ctError
from b2ct.lab import servers
from b2ct.lab.gateway import forwarded_frames
from b2ct.lab.site import lab_site
from b2ct.lab.translate import Translator
from b2ct.load import check_text, read_site
from b2ct.model import Site
from tests.support.sites.ipv6_only import without_ipv4
from tests.support.sites.physical_networks import (
    INFINIBAND,
    ROUTES_PATH,
    TWO_HALLS,
    load_with,
    route,
)
from tests.support.waiting import LONG_TIMEOUT_S

SERVER = "2001:db8:20::21"
NAME_SERVER = "2001:db8:20::53"
_CLONE_NEWNET = 0x40000000
_TUNSETIFF = 0x400454CA
_TAP_WITHOUT_HEADER = 0x1002
#: One TAP device is the server's NIC. The other stands for QEMU's network and has its MAC address.
#: Their IP versions differ, so the kernel cannot bypass the translator.
_IP_COMMANDS = f"""
link set dev server up
address add {SERVER}/64 dev server nodad
link set dev qemu address 52:55:0a:00:02:02 up
address add 10.0.2.2/24 dev qemu
"""


@contextmanager
def translated_network(gateway: str) -> Iterator[None]:
    """Move this thread to a new network namespace where the translator links two TAP devices."""
    assert ctypes.CDLL(None, use_errno=True).unshare(_CLONE_NEWNET) == 0, ctypes.get_errno()
    translator = Translator([gateway, NAME_SERVER, SERVER])
    stop = threading.Event()
    with ExitStack() as stack:
        server_tap, qemu_tap = (os.open("/dev/net/tun", os.O_RDWR) for _ in range(2))
        for tap, name in ((server_tap, b"server"), (qemu_tap, b"qemu")):
            stack.callback(os.close, tap)
            fcntl.ioctl(tap, _TUNSETIFF, struct.pack("16sH", name, _TAP_WITHOUT_HEADER))
        Path("/proc/sys/net/ipv6/conf/qemu/disable_ipv6").write_text("1")
        Path("/proc/sys/net/ipv6/conf/server/accept_dad").write_text("0")
        subprocess.run(["ip", "-batch", "-"], input=_IP_COMMANDS, text=True, check=True)

        def forward_frames() -> None:
            while not stop.is_set():
                for tap in select.select([server_tap, qemu_tap], [], [], 0.05)[0]:
                    frame = os.read(tap, 1 << 16)
                    for to_server, out_frame in forwarded_frames(
                        frame, translator, from_qemu=tap == qemu_tap
                    ):
                        assert len(out_frame) <= 1514, "the cable's MTU is 1500"
                        os.write(server_tap if to_server else qemu_tap, out_frame)

        forwarder = stack.enter_context(ThreadPoolExecutor(1)).submit(forward_frames)
        stack.callback(stop.set)
        yield
    forwarder.result()


def exchange_tcp_and_udp(gateway: str) -> None:
    """Check that TCP from the host and UDP from the server pass the translator both ways.

    On the host's IPv4 side, the IPv6-only server is 10.0.2.4 and the gateway is 10.0.2.2.
    """
    data = os.urandom(30001)
    with translated_network(gateway), ExitStack() as stack:
        # As with ssh, the host connects before the server has sent anything to the gateway.
        sshd = stack.enter_context(socket.create_server((SERVER, 22), family=socket.AF_INET6))
        client = stack.enter_context(socket.create_connection(("10.0.2.4", 22), LONG_TIMEOUT_S))
        accepted, (peer, *_) = sshd.accept()
        stack.enter_context(accepted).settimeout(LONG_TIMEOUT_S)
        assert peer == gateway
        for sender, receiver in ((client, accepted), (accepted, client)):
            sender.sendall(data)
            with receiver.makefile("rb") as stream:
                assert stream.read(len(data)) == data

        # Now the server sends first, over UDP.
        dns_server = stack.enter_context(socket.socket(socket.AF_INET, socket.SOCK_DGRAM))
        dns_client = stack.enter_context(socket.socket(socket.AF_INET6, socket.SOCK_DGRAM))
        dns_server.bind(("10.0.2.2", 53))
        for udp_socket in (dns_server, dns_client):
            udp_socket.settimeout(LONG_TIMEOUT_S)
        # With a link-local gateway, the source address is not one that the translator was given.
        dns_client.sendto(b"who", (gateway, 53, 0, socket.if_nametoindex("server")))
        query, sender = dns_server.recvfrom(99)
        dns_server.sendto(query + b" me", sender)
        assert dns_client.recv(99) == b"who me"


@pytest.mark.slow
@pytest.mark.parametrize("gateway", ["2001:db8:20::1", "fe80::1"])
def test_real_tcp_and_udp_pass_through_ipv6_translator(gateway: str) -> None:
    """The exchange runs in a thread of its own, because it enters a new network namespace."""
    with ThreadPoolExecutor(1) as pool:
        pool.submit(exchange_tcp_and_udp, gateway).result()


def test_only_traffic_for_the_gateway_leaves_the_lab() -> None:
    """Frames to a peer are dropped; DNS is translated to IPv4; other targets stay IPv6.

    52:56:00:00:00:64 is the gateway's MAC address. Bytes 12:14 of a frame are its EtherType, and
    30:34 its IPv4 destination, here QEMU's name server.
    """
    translator = Translator(["2001:db8:20::1", NAME_SERVER, SERVER])

    def sent(target_mac: str, target: str) -> list[bytes]:
        """Return the frames forwarded for an empty UDP packet from the server to ``target``."""
        addresses = b"".join(
            socket.inet_pton(socket.AF_INET6, address) for address in (SERVER, target)
        )
        header = bytes.fromhex(f"{target_mac}52540000000186dd6000000000081140")
        return [
            frame
            for _, frame in forwarded_frames(
                header + addresses + bytes(8), translator, from_qemu=False
            )
        ]

    assert sent("525400000002", "2001:db8:20::22") == []
    assert [frame[12:14] for frame in sent("525600000064", "2001:db8:99::1")] == [b"\x86\xdd"]
    assert [frame[30:34] for frame in sent("525600000064", NAME_SERVER)] == [bytes([10, 0, 2, 3])]


def test_ipv6_only_gateway_forwards_ssh_to_translated_addresses(tmp_path: Path) -> None:
    """QEMU's port forwards use the IPv4 addresses that stand for the nodes' IPv6 ones.

    ``gateway_addresses`` are the subnet, the gateway and the name server.
    """
    site = Site.model_validate(without_ipv4())
    addresses = servers._ssh_addresses(site, [site.resolved["control1"], site.resolved["control2"]])
    gateway_addresses = servers._gateway_addresses(site, addresses)
    assert gateway_addresses == (
        "2001:db8:1::/64",
        "2001:db8:1::1",
        "2001:db8:1:0:ffff:ffff:ffff:fffe",
    )
    ports = {str(address): 4000 + index for index, address in enumerate(addresses.values())}
    argv = servers._gateway_command(gateway_addresses, ports, [], tmp_path)
    assert (
        argv[3]
        == f"--ipv6={gateway_addresses[1]},{gateway_addresses[2]},2001:db8:1::11,2001:db8:1::12"
    )
    (netdev_arg,) = [arg for arg in argv if arg.startswith("user,")]
    assert (
        "hostfwd=tcp:127.0.0.1:4000-10.0.2.4:22,hostfwd=tcp:127.0.0.1:4001-10.0.2.5:22"
        in netdev_arg
    )


def test_rehearsal_refuses_nodes_on_different_service_networks(tmp_path: Path) -> None:
    site = load_with(tmp_path, TWO_HALLS)
    with pytest.raises(B2ctError, match="these nodes are on service and hall2"):
        servers._ssh_addresses(site, list(site.resolved.values()))
    addresses = servers._ssh_addresses(site, [site.resolved["node2"]])
    assert servers._gateway_addresses(site, addresses)[:2] == ("10.21.0.0/24", "10.21.0.1")


def test_lab_site_drops_infiniband_and_routes_via_main_gateway(tmp_path: Path) -> None:
    """In a lab, InfiniBand becomes Ethernet, and static routes use the default gateway."""
    site = load_with(tmp_path, INFINIBAND | {ROUTES_PATH: [route("10.0.0.0/8")]})
    site_file = tmp_path / "site.yml"
    in_lab = check_text(lab_site(read_site(site_file), site.nodes, rehearsal=True).text, site_file)
    assert in_lab.networks == servers.as_rehearsed(site, [], "key").networks
    assert (in_lab.networks["ib"].infiniband, in_lab.networks["ib"].mtu) == (None, 2044)
    assert [str(lab_route.via) for lab_route in in_lab.networks["service"].ipv4.routes] == [
        "10.20.0.1"
    ]
