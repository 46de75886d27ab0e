"""The gateway of a rehearsal for a site without IPv4, and other networks that a lab lacks."""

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
#: One card is the server's. The other one stands for QEMU's network, with its MAC address. As the
#: IP versions differ, the kernel has no short cut.
_CARDS = f"""
link set dev server up
address add {SERVER}/64 dev server nodad
link set dev qemu address 52:55:0a:00:02:02 up
address add 10.0.2.2/24 dev qemu
"""


@contextmanager
def translated(gateway: str) -> Iterator[None]:
    """Move this thread to a network of its own, in which the filter connects two cards."""
    assert ctypes.CDLL(None, use_errno=True).unshare(_CLONE_NEWNET) == 0, ctypes.get_errno()
    translator = Translator([gateway, NAME_SERVER, SERVER])
    ended = threading.Event()
    with ExitStack() as stack:
        server, qemu = (os.open("/dev/net/tun", os.O_RDWR) for _ in range(2))
        for card, name in ((server, b"server"), (qemu, b"qemu")):
            stack.callback(os.close, card)
            fcntl.ioctl(card, _TUNSETIFF, struct.pack("16sH", name, _TAP_WITHOUT_HEADER))
        Path("/proc/sys/net/ipv6/conf/qemu/disable_ipv6").write_text("1")
        Path("/proc/sys/net/ipv6/conf/server/accept_dad").write_text("0")
        subprocess.run(["ip", "-batch", "-"], input=_CARDS, text=True, check=True)

        def carry() -> None:
            while not ended.is_set():
                for card in select.select([server, qemu], [], [], 0.05)[0]:
                    frame = os.read(card, 1 << 16)
                    for to_server, sent in forwarded_frames(
                        frame, translator, from_qemu=card == qemu
                    ):
                        assert len(sent) <= 1514, "the cable's MTU is 1500"
                        os.write(server if to_server else qemu, sent)

        carrying = stack.enter_context(ThreadPoolExecutor(1)).submit(carry)
        stack.callback(ended.set)
        yield
    carrying.result()


def talk(gateway: str) -> None:
    data = os.urandom(30001)
    with translated(gateway), ExitStack() as stack:
        # ssh: the host begins, before the server has ever spoken to the gateway.
        sshd = stack.enter_context(socket.create_server((SERVER, 22), family=socket.AF_INET6))
        client = stack.enter_context(socket.create_connection(("10.0.2.4", 22), LONG_TIMEOUT_S))
        accepted, (peer, *_) = sshd.accept()
        stack.enter_context(accepted).settimeout(LONG_TIMEOUT_S)
        assert peer == gateway
        for sender, receiver in ((client, accepted), (accepted, client)):
            sender.sendall(data)
            with receiver.makefile("rb") as stream:
                assert stream.read(len(data)) == data

        # The server begins, with UDP.
        service = stack.enter_context(socket.socket(socket.AF_INET, socket.SOCK_DGRAM))
        asking = stack.enter_context(socket.socket(socket.AF_INET6, socket.SOCK_DGRAM))
        service.bind(("10.0.2.2", 53))
        for one in (service, asking):
            one.settimeout(LONG_TIMEOUT_S)
        # A link-local sender is an address that the translator was not told.
        asking.sendto(b"who", (gateway, 53, 0, socket.if_nametoindex("server")))
        question, sender = service.recvfrom(99)
        service.sendto(question + b" me", sender)
        assert asking.recv(99) == b"who me"


@pytest.mark.slow
@pytest.mark.parametrize("gateway", ["2001:db8:20::1", "fe80::1"])
def test_the_real_kernel_talks_through_the_translator(gateway: str) -> None:
    with ThreadPoolExecutor(1) as pool:
        pool.submit(talk, gateway).result()


def test_only_traffic_for_the_gateway_leaves_the_lab() -> None:
    translator = Translator(["2001:db8:20::1", NAME_SERVER, SERVER])

    def sent(mac: str, target: str) -> list[bytes]:
        addresses = b"".join(socket.inet_pton(socket.AF_INET6, one) for one in (SERVER, target))
        head = bytes.fromhex(f"{mac}52540000000186dd6000000000081140")
        return [
            one
            for _, one in forwarded_frames(head + addresses + bytes(8), translator, from_qemu=False)
        ]

    assert sent("525400000002", "2001:db8:20::22") == []
    assert [one[12:14] for one in sent("525600000064", "2001:db8:99::1")] == [b"\x86\xdd"]
    assert [one[30:34] for one in sent("525600000064", NAME_SERVER)] == [bytes([10, 0, 2, 3])]


def test_the_gateway_of_a_site_without_ipv4(tmp_path: Path) -> None:
    site = Site.model_validate(without_ipv4())
    addresses = servers._ssh_addresses(site, [site.resolved["control1"], site.resolved["control2"]])
    own = servers._gateway_addresses(site, addresses)
    assert own == ("2001:db8:1::/64", "2001:db8:1::1", "2001:db8:1:0:ffff:ffff:ffff:fffe")
    ports = {str(one): 4000 + number for number, one in enumerate(addresses.values())}
    argv = servers._gateway_command(own, ports, [], tmp_path)
    assert argv[3] == f"--ipv6={own[1]},{own[2]},2001:db8:1::11,2001:db8:1::12"
    (network,) = [word for word in argv if word.startswith("user,")]
    assert (
        "hostfwd=tcp:127.0.0.1:4000-10.0.2.4:22,hostfwd=tcp:127.0.0.1:4001-10.0.2.5:22" in network
    )


def test_a_rehearsal_has_one_service_network(tmp_path: Path) -> None:
    site = load_with(tmp_path, TWO_HALLS)
    with pytest.raises(B2ctError, match="these nodes are on service and hall2"):
        servers._ssh_addresses(site, list(site.resolved.values()))
    addresses = servers._ssh_addresses(site, [site.resolved["node2"]])
    assert servers._gateway_addresses(site, addresses)[:2] == ("10.21.0.0/24", "10.21.0.1")


def test_a_lab_has_neither_infiniband_nor_further_routers(tmp_path: Path) -> None:
    site = load_with(tmp_path, INFINIBAND | {ROUTES_PATH: [route("10.0.0.0/8")]})
    file = tmp_path / "site.yml"
    in_lab = check_text(lab_site(read_site(file), site.nodes, rehearsal=True).text, file)
    assert in_lab.networks == servers.as_rehearsed(site, [], "key").networks
    assert (in_lab.networks["ib"].infiniband, in_lab.networks["ib"].mtu) == (None, 2044)
    assert [str(one.via) for one in in_lab.networks["service"].ipv4.routes] == ["10.20.0.1"]
