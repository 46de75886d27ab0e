"""Let servers that have only IPv6 talk to the gateway of a rehearsal over IPv4.

QEMU's network forwards ports to IPv4 addresses only, and for IPv6 it needs a name server with IPv6
on the host, and services on ``::1``. So the filter translates TCP and UDP between the servers and
the gateway's own two addresses (like RFC 7915, without ICMP and fragments). All other IPv6 passes
as it is.
"""

from __future__ import annotations

import socket
import struct
from collections import deque
from collections.abc import Iterator, Sequence
from ipaddress import IPv4Network, IPv6Address
from typing import Final

#: QEMU's default network. The host has its address 2, the name server 3, and the servers follow.
SUBNET: Final = IPv4Network("10.0.2.0/24")
HOST = 2
NAME_SERVER = 3
FIRST_SERVER = 4

_IPV4 = b"\x08\x00"
_ARP = b"\x08\x06"
_IPV6 = b"\x86\xdd"
#: The MAC address of the translator, on both sides; the filter passes frames that are sent to it.
_MAC: Final = bytes.fromhex("525600000064")
#: Where TCP and UDP have their checksum.
_CHECKSUM_AT: Final[dict[int, int]] = {socket.IPPROTO_TCP: 16, socket.IPPROTO_UDP: 6}
_SOLICITATION = 135
_ADVERTISEMENT = 136
_SYN: Final = 0x02
#: Yields each frame with its direction: True towards the servers.
Frames = Iterator[tuple[bool, bytes]]


def _sum(data: bytes) -> int:
    """Return the sum of 16-bit words in ones' complement (RFC 1071); 0 stands for 0xFFFF, too."""
    return int.from_bytes(data + bytes(len(data) % 2)) % 0xFFFF


def _checksum(data: bytes) -> bytes:
    return (-_sum(data) % 0xFFFF).to_bytes(2)


def _readdressed(protocol: int, payload: bytes, old: bytes, new: bytes) -> bytes:
    """Return a TCP or UDP packet with the checksum for another source and destination."""
    at = _CHECKSUM_AT[protocol]
    value = (_sum(payload[at : at + 2]) + _sum(old) - _sum(new)) % 0xFFFF
    # In UDP, a checksum of 0 means that none was computed.
    return payload[:at] + (value or 0xFFFF).to_bytes(2) + payload[at + 2 :]


def _ipv6(mac: bytes, addresses: bytes, protocol: int, payload: bytes) -> bytes:
    head = struct.pack("!IHBB", 6 << 28, len(payload), protocol, 255)
    return mac + _MAC + _IPV6 + head + addresses + payload


def _discovery(mac: bytes, addresses: bytes, message: bytes) -> bytes:
    """Return the frame of a message of neighbour discovery (RFC 4861)."""
    pseudo = addresses + struct.pack("!II", len(message), socket.IPPROTO_ICMPV6)
    message = message[:2] + _checksum(pseudo + message) + message[4:]
    return _ipv6(mac, addresses, socket.IPPROTO_ICMPV6, message)


class Translator:
    """Translates frames between the servers and QEMU's network.

    :param addresses: those of the gateway, its name server and the servers, in the order of their
        addresses in :data:`SUBNET`.
    """

    def __init__(self, addresses: Sequence[str]) -> None:
        packed = [IPv6Address(address).packed for address in addresses]
        self._own = packed[:2]
        self._ipv4 = {one: SUBNET[number].packed for number, one in enumerate(packed, HOST)}
        self._ipv6 = {four: six for six, four in self._ipv4.items()}
        self._macs: dict[bytes, bytes] = {}
        #: Frames without their first six bytes, until their server has told its MAC address.
        self._waiting: dict[bytes, deque[bytes]] = {}

    def from_servers(self, frame: bytes) -> Frames:
        """Yield what becomes of a frame that a server has sent to the gateway or to everybody."""
        if frame[12:14] != _IPV6 or len(frame) < 54:
            return
        mac = frame[6:12]
        protocol = frame[20]
        source = frame[22:38]
        target = frame[38:54]
        payload = frame[54 : 54 + int.from_bytes(frame[18:20])]
        self._macs[source] = mac
        for waiting in self._waiting.pop(source, ()):
            yield True, mac + waiting
        is_question = protocol == socket.IPPROTO_ICMPV6 and payload[:1] == bytes([_SOLICITATION])
        asked = payload[8:24]
        if is_question and asked not in self._own and not asked.startswith(b"\xfe\x80"):
            return  # QEMU has addresses of its own in the subnet, which a server may have, too
        if is_question and asked in self._own and any(source):
            # QEMU would not answer for a link-local gateway. Flags: router, solicited, override.
            answer = struct.pack("!BxxxB3x", _ADVERTISEMENT, 0xE0) + asked + b"\x02\x01" + _MAC
            yield True, _discovery(mac, asked + source, answer)
        elif target not in self._own or protocol not in _CHECKSUM_AT:
            yield False, frame
        elif sender := self._ipv4.get(source) or self._add(source):
            addresses = sender + self._ipv4[target]
            head = struct.pack("!BxHxxHBB", 0x45, 20 + len(payload), 0x4000, 64, protocol)
            head += _checksum(head + addresses) + addresses
            payload = _readdressed(protocol, payload, source + target, addresses)
            # QEMU's MAC address has its IPv4 address in it.
            yield False, b"\x52\x55" + addresses[4:] + _MAC + _IPV4 + head + payload

    def _add(self, address: bytes) -> bytes | None:
        """Give a further address, such as a link-local one, a place if one is free."""
        number = HOST + len(self._ipv4)
        if number >= SUBNET.num_addresses - 1:
            return None
        self._ipv4[address] = SUBNET[number].packed
        self._ipv6[SUBNET[number].packed] = address
        return self._ipv4[address]

    def from_qemu(self, frame: bytes) -> Frames:
        """Yield what becomes of a frame of QEMU's network."""
        if frame[12:14] == _IPV6:
            yield True, frame
        elif frame[12:14] == _IPV4:
            yield from self._to_server(frame[14:])
        elif frame[12:14] == _ARP and frame[21] == 1 and frame[38:42] in self._ipv6:
            answer = frame[14:21] + b"\x02" + _MAC + frame[38:42] + frame[22:32]
            yield False, frame[6:12] + _MAC + _ARP + answer

    def _to_server(self, packet: bytes) -> Frames:
        source = self._ipv6.get(packet[12:16])
        target = self._ipv6.get(packet[16:20])
        protocol = packet[9]
        is_fragment = int.from_bytes(packet[6:8]) & 0x3FFF
        if source is None or target is None or protocol not in _CHECKSUM_AT or is_fragment:
            return
        payload = packet[(packet[0] & 15) * 4 : int.from_bytes(packet[2:4])]
        payload = _readdressed(protocol, payload, packet[12:20], source + target)
        frame = _ipv6(b"", source + target, protocol, payload)
        # Each connection asks again, because a server's MAC address changes with a new bridge.
        is_new = protocol == socket.IPPROTO_TCP and payload[13] == _SYN
        if target in self._macs and not is_new:
            yield True, self._macs[target] + frame
            return
        self._waiting.setdefault(target, deque(maxlen=16)).append(frame)
        group = IPv6Address("ff02::1:ff00:0").packed[:13] + target[13:]
        question = struct.pack("!B7x", _SOLICITATION) + target + b"\x01\x01" + _MAC
        yield True, _discovery(b"\x33\x33" + group[12:], source + group, question)
