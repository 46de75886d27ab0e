"""A hypervisor with the port filter, two VMs and a LAN, in network namespaces."""

from __future__ import annotations

import base64
import ctypes
import json
import socket
import struct
import subprocess
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from ipaddress import ip_address
from pathlib import Path
from typing import Any

from tests.support.network.vm_network import Namespaces
from tests.support.node.node_programs import install_program
from tests.support.waiting import until

HOST, LAN = "host", "lan"
#: Namespaces of the VMs 1 and 2. Each has the NIC "0", so its port is called one-1-0 or one-2-0.
VM1, VM2 = "one-1", "one-2"
IPV4 = {HOST: "192.0.2.1", LAN: "192.0.2.2", VM1: "192.0.2.101", VM2: "192.0.2.102"}
IPV6 = {HOST: "2001:db8::1", LAN: "2001:db8::2", VM1: "2001:db8::101", VM2: "2001:db8::102"}
MAC = {
    HOST: "52:54:00:00:00:01",
    LAN: "52:54:00:00:00:02",
    VM1: "02:00:00:00:01:01",
    VM2: "02:00:00:00:01:02",
}
ALLOW_ALL = (
    {"PROTOCOL": "ALL", "RULE_TYPE": "inbound"},
    {"PROTOCOL": "ALL", "RULE_TYPE": "outbound"},
)
#: The kernel hands a frame on while it is sent, so a frame that takes this long has been dropped.
_WAIT_S = 0.1
_ALL_PROTOCOLS = socket.htons(3)
#: Logs each unit with the filter's tables at that time. Reloading nftables runs its file.
_SYSTEMCTL = """for unit; do :; done
echo $unit $(nft list tables | grep -o b2ct_ports) >> reloads
[ $unit != nftables.service ] || nft --file nftables.conf
"""
Attributes = dict[str, Any]


def nic(vm: str, **attributes: Any) -> Attributes:
    """Return a VM's NIC on a network with b2ct's defaults. None removes an attribute."""
    return {
        "NIC_ID": 0,
        "TARGET": f"{vm}-0",
        "VN_MAD": "fw",
        "BRIDGE": "br0",
        "MAC": MAC[vm],
        "IP": IPV4[vm],
        "IP6": IPV6[vm],
        "SECURITY_GROUPS": "0",
        "FILTER_MAC_SPOOFING": "YES",
        "FILTER_IP_SPOOFING": "YES",
    } | attributes


def vm_xml(
    vm: str,
    rules: Sequence[Attributes] = ALLOW_ALL,
    others: Sequence[tuple[str, Attributes]] = (),
    **nic_attributes: Any,
) -> str:
    """Return a VM as its network drivers get it, with each vector in a TEMPLATE of its own."""
    vectors = [("SECURITY_GROUP_RULE", {"SECURITY_GROUP_ID": 0} | rule) for rule in rules]
    vectors += [("NIC", nic(vm, **nic_attributes)), *others]
    text = f"<VM><ID>{vm.removeprefix('one-')}</ID>"
    for tag, attributes in vectors:
        text += f"<TEMPLATE><{tag}>"
        for key, value in attributes.items():
            text += "" if value is None else f"<{key}><![CDATA[{value}]]></{key}>"
        text += f"</{tag}></TEMPLATE>"
    return f"{text}</VM>"


class Hypervisor:
    """The namespaces, and the program in that of the host."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.namespaces = Namespaces()
        self.program = install_program(
            "port_filter",
            folder / "b2ct-port-filter",
            {
                "/run/b2ct-port-filter": f"{folder}/state",
                "/etc/b2ct/guests.nft": f"{folder}/guests.nft",
                "/etc/b2ct/{}.json": f"{folder}/{{}}.json",
                "/etc/nftables.conf": f"{folder}/nftables.conf",
                # The test's machine has a systemd of its own.
                '"systemctl"': f'"{folder}/systemctl"',
            },
        )
        (folder / "systemctl").write_text(f"#!/bin/sh\ncd {folder}\n{_SYSTEMCTL}")
        (folder / "systemctl").chmod(0o755)
        self.configure()

    def connect(self) -> None:
        """Create the namespaces, all on the host's bridge br0."""
        self.namespaces.add(HOST)
        self.run(f"ip link add br0 address {MAC[HOST]} up type bridge mcast_snooping 0")
        for name in (LAN, VM1, VM2):
            self.namespaces.add(name)
            self.namespaces.plug(name, "0", HOST, "br0")
        for name, mac in MAC.items():
            device = "br0" if name == HOST else "0"
            self.namespaces.run(
                name,
                f"ip link set dev {device} address {mac}\n"
                f"ip address add {IPV4[name]}/24 dev {device}\n"
                f"ip address add {IPV6[name]}/64 dev {device} nodad",
            )
        until("the ports forward", lambda: self.run("bridge link").count("forwarding") == 3)

    def configure(self, **settings: Any) -> None:
        """Write the filter's settings; by default it does not isolate VMs."""
        lists = {key: [] for key in ("equipment", "closed", "vms", "open", "dhcp", "unfiltered")}
        nodes = [IPV4[HOST], IPV6[HOST], "192.0.2.3"]
        defaults = {"isolate": False, "trunks": {}, "all_tags": False, "migration": [49152, 49215]}
        settings = {"nodes": nodes, **defaults, **lists, **settings}
        (self.folder / "port-filter.json").write_text(json.dumps(settings))

    def run(self, script: str) -> str:
        return self.namespaces.run(HOST, script)

    def argv(self, *arguments: str) -> list[str]:
        namespace = f"--net=/proc/{self.namespaces.pid(HOST)}/ns/net"
        return ["nsenter", namespace, str(self.program), *arguments]

    def step(self, action: str, xml: str) -> subprocess.CompletedProcess[bytes]:
        """Call the program as the front-end does before a step of the network drivers."""
        message = base64.b64encode(xml.encode())
        return subprocess.run(
            self.argv(*action.split()), input=message, capture_output=True, check=False
        )

    def tell(self, action: str, xml: str) -> None:
        result = self.step(action, xml)
        assert result.returncode == 0, result.stderr.decode()

    def check(self) -> dict[str, list[str]]:
        return json.loads(self.run(f"{self.program} check"))

    @contextmanager
    def service(self) -> Iterator[subprocess.Popen[bytes]]:
        """Run the filter's service during a block."""
        with subprocess.Popen(self.argv("run")) as process:
            try:
                until("the latch is loaded", lambda: "b2ct_latch" in self.run("nft list tables"))
                yield process
            finally:
                process.kill()

    def socket_in(self, name: str, *arguments: int) -> socket.socket:
        """Return a new socket of a namespace. A thread enters it, so that the test does not."""

        def create() -> socket.socket:
            with Path(f"/proc/{self.namespaces.pid(name)}/ns/net").open() as namespace:
                assert ctypes.CDLL(None).setns(namespace.fileno(), 0) == 0
            new_socket = socket.socket(*arguments)
            new_socket.settimeout(_WAIT_S)
            if new_socket.family == socket.AF_PACKET:
                new_socket.bind(("br0" if name == HOST else "0", 0))
            return new_socket

        with ThreadPoolExecutor(1) as thread:
            return thread.submit(create).result()

    def passes(self, frame: bytes, source: str = VM1, target: str = LAN, seen: bytes = b"") -> bool:
        """Send an Ethernet frame, and return whether it arrives, as it is or as ``seen``."""
        kind = (socket.AF_PACKET, socket.SOCK_RAW, _ALL_PROTOCOLS)
        with self.socket_in(source, *kind) as sender, self.socket_in(target, *kind) as receiver:
            sender.send(frame)
            try:
                while receiver.recv(2000) not in (frame, seen):
                    pass
            except TimeoutError:
                return False
            return True

    @contextmanager
    def connection(
        self, source: str, target: str, port: int, address: str = ""
    ) -> Iterator[tuple[socket.socket, socket.socket] | None]:
        """Provide both ends of a new TCP connection, or None if it is not accepted."""
        address = address or IPV4[target]
        family = socket.AF_INET6 if ":" in address else socket.AF_INET
        with self.socket_in(target, family) as server, self.socket_in(source, family) as client:
            server.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            server.bind((address, port))
            server.listen()
            # An address that was unreachable a moment ago would be asked for only after a second.
            self.namespaces.run(source, "ip neighbour flush nud incomplete nud failed")
            if client.connect_ex((address, port)):
                yield None
                return
            server.settimeout(None)
            with server.accept()[0] as accepted:
                accepted.settimeout(_WAIT_S)
                yield client, accepted

    def connects(self, source: str, target: str, port: int = 80, address: str = "") -> bool:
        with self.connection(source, target, port, address) as ends:
            return ends is not None


def _octets(address: str) -> bytes:
    is_mac = len(address) == 17 and address.count(":") == 5 and "::" not in address
    return bytes.fromhex(address.replace(":", "")) if is_mac else ip_address(address).packed


def ethernet(
    kind: int, payload: bytes, mac: str = MAC[VM1], to: str = "ff:ff:ff:ff:ff:ff"
) -> bytes:
    return _octets(to) + _octets(mac) + struct.pack("!H", kind) + payload


def arp(sender: str, target: str = IPV4[LAN], mac: str = MAC[VM1], inner_mac: str = "") -> bytes:
    """Return an ARP request."""
    header = struct.pack("!HHBBH", 1, 0x0800, 6, 4, 1)
    addresses = _octets(inner_mac or mac) + _octets(sender) + bytes(6) + _octets(target)
    return ethernet(0x0806, header + addresses, mac)


def ip_packet(
    source: str, target: str, protocol: int, payload: bytes, mac: str = MAC[VM1]
) -> bytes:
    """Return a broadcast frame with an IPv4 or IPv6 packet."""
    addresses = _octets(source) + _octets(target)
    if ":" in source:
        header = struct.pack("!IHBB", 6 << 28, len(payload), protocol, 255)
        return ethernet(0x86DD, header + addresses + payload, mac)
    header = struct.pack("!BBHIBB", 0x45, 0, 20 + len(payload), 0, 64, protocol)
    checksum = -int.from_bytes(header + addresses) % 0xFFFF
    return ethernet(0x0800, header + struct.pack("!H", checksum) + addresses + payload, mac)


def udp(source: str, target: str, ports: tuple[int, int] = (9, 9), mac: str = MAC[VM1]) -> bytes:
    return ip_packet(source, target, 17, struct.pack("!HHHH", *ports, 14, 0) + b"marker", mac)


def discovery(kind: int, source: str, about: str, option_mac: str | None = MAC[VM1]) -> bytes:
    """Return a neighbour solicitation (135) or advertisement (136), or a similar message."""
    option = bytes([1 if kind == 135 else 2, 1]) + _octets(option_mac) if option_mac else b""
    return ip_packet(source, "ff02::1", 58, bytes([kind, *bytes(7)]) + _octets(about) + option)
