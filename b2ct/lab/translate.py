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
NAME_SERVER_INDEX = 3
FIRST_SERVER_INDEX = 4

_ETHERTYPE_IPV4 = b"\x08\x00"
_ETHERTYPE_ARP = b"\x08\x06"
_ETHERTYPE_IPV6 = b"\x86\xdd"
#: The MAC address of the translator, on both sides; the filter passes frames that are sent to it.
_MAC: Final = bytes.fromhex("525600000064")
#: Where TCP and UDP have their checksum.
_CHECKSUM_OFFSET: Final[dict[int, int]] = {socket.IPPROTO_TCP: 16, socket.IPPROTO_UDP: 6}
_SOLICITATION = 135
_ADVERTISEMENT = 136
_SYN: Final = 0x02
#: Yields each frame with its direction: True towards the servers.
Frames = Iterator[tuple[bool, bytes]]


def _word_sum(data: bytes) -> int:
    """Return the sum of 16-bit words in ones' complement (RFC 1071); 0 stands for 0xFFFF, too."""
    return int.from_bytes(data + bytes(len(data) % 2)) % 0xFFFF


def _checksum(data: bytes) -> bytes:
    return (-_word_sum(data) % 0xFFFF).to_bytes(2)


def _with_updated_checksum(
    protocol: int, payload: bytes, old_addresses: bytes, new_addresses: bytes
) -> bytes:
    """Return a TCP or UDP packet with its checksum adjusted to new IP addresses.

    The checksum covers the IP source and destination, so it changes when they are translated. Both
    address arguments are the packed source followed by the destination.
    """
    offset = _CHECKSUM_OFFSET[protocol]
    checksum = (
        _word_sum(payload[offset : offset + 2])
        + _word_sum(old_addresses)
        - _word_sum(new_addresses)
    ) % 0xFFFF
    # In UDP, a checksum of 0 means that none was computed.
    return payload[:offset] + (checksum or 0xFFFF).to_bytes(2) + payload[offset + 2 :]


def _ipv6_frame(mac: bytes, addresses: bytes, protocol: int, payload: bytes) -> bytes:
    """Return an Ethernet frame to ``mac`` with an IPv6 packet; ``addresses`` is src + dst."""
    header = struct.pack("!IHBB", 6 << 28, len(payload), protocol, 255)
    return mac + _MAC + _ETHERTYPE_IPV6 + header + addresses + payload


def _discovery_frame(mac: bytes, addresses: bytes, message: bytes) -> bytes:
    """Return the frame for a neighbour discovery message (RFC 4861), with its checksum."""
    pseudo_header = addresses + struct.pack("!II", len(message), socket.IPPROTO_ICMPV6)
    message = message[:2] + _checksum(pseudo_header + message) + message[4:]
    return _ipv6_frame(mac, addresses, socket.IPPROTO_ICMPV6, message)


class Translator:
    """Translates frames between the servers and QEMU's network.

    :param addresses: those of the gateway, its name server and the servers, in the order of their
        addresses in :data:`SUBNET`.
    """

    def __init__(self, addresses: Sequence[str]) -> None:
        packed = [IPv6Address(address).packed for address in addresses]
        self._gateway_addresses = packed[:2]
        self._ipv4_by_ipv6 = {ipv6: SUBNET[index].packed for index, ipv6 in enumerate(packed, HOST)}
        self._ipv6_by_ipv4 = {ipv4: ipv6 for ipv6, ipv4 in self._ipv4_by_ipv6.items()}
        self._mac_by_ipv6: dict[bytes, bytes] = {}
        #: Frames without a destination MAC, queued by IPv6 address until that server's MAC is
        #: known.
        self._pending_frames: dict[bytes, deque[bytes]] = {}

    def from_servers(self, frame: bytes) -> Frames:
        """Yield (to_servers, frame) for each frame to send in response to a server's frame.

        QEMU's network needs IPv4, so TCP and UDP to the gateway's IPv6 addresses are translated.
        Neighbour solicitations for the gateway are answered here, and those for other addresses are
        dropped unless link-local. Other IPv6 passes unchanged. Frames that waited for the sender's
        MAC address are released first.
        """
        if frame[12:14] != _ETHERTYPE_IPV6 or len(frame) < 54:
            return
        mac = frame[6:12]
        protocol = frame[20]
        source = frame[22:38]
        target = frame[38:54]
        payload = frame[54 : 54 + int.from_bytes(frame[18:20])]
        self._mac_by_ipv6[source] = mac
        for pending in self._pending_frames.pop(source, ()):
            yield True, mac + pending
        is_solicitation = protocol == socket.IPPROTO_ICMPV6 and payload[:1] == bytes(
            [_SOLICITATION]
        )
        solicited = payload[8:24]
        if (
            is_solicitation
            and solicited not in self._gateway_addresses
            and not solicited.startswith(b"\xfe\x80")
        ):
            return  # QEMU would answer for its own addresses, which a server may have too
        if is_solicitation and solicited in self._gateway_addresses and any(source):
            # QEMU would not answer for a link-local gateway. Flags: router, solicited, override.
            advertisement = (
                struct.pack("!BxxxB3x", _ADVERTISEMENT, 0xE0) + solicited + b"\x02\x01" + _MAC
            )
            yield True, _discovery_frame(mac, solicited + source, advertisement)
        elif target not in self._gateway_addresses or protocol not in _CHECKSUM_OFFSET:
            yield False, frame
        elif source_ipv4 := self._ipv4_by_ipv6.get(source) or self._allocate_ipv4(source):
            addresses = source_ipv4 + self._ipv4_by_ipv6[target]
            header = struct.pack("!BxHxxHBB", 0x45, 20 + len(payload), 0x4000, 64, protocol)
            header += _checksum(header + addresses) + addresses
            payload = _with_updated_checksum(protocol, payload, source + target, addresses)
            # QEMU's MAC address is 52:55 followed by its IPv4 address.
            yield False, b"\x52\x55" + addresses[4:] + _MAC + _ETHERTYPE_IPV4 + header + payload

    def _allocate_ipv4(self, address: bytes) -> bytes | None:
        """Assign the next free IPv4 address to a new IPv6 address, such as a link-local one.

        Return the packed IPv4 address, or None if the subnet is full.
        """
        index = HOST + len(self._ipv4_by_ipv6)
        if index >= SUBNET.num_addresses - 1:
            return None
        self._ipv4_by_ipv6[address] = SUBNET[index].packed
        self._ipv6_by_ipv4[SUBNET[index].packed] = address
        return self._ipv4_by_ipv6[address]

    def from_qemu(self, frame: bytes) -> Frames:
        """Yield (to_servers, frame) for each frame to send in response to a frame from QEMU.

        IPv6 passes unchanged, and IPv4 is translated to IPv6. An ARP request (opcode 1) for a
        server's substitute IPv4 address is answered with the translator's own MAC address.
        """
        if frame[12:14] == _ETHERTYPE_IPV6:
            yield True, frame
        elif frame[12:14] == _ETHERTYPE_IPV4:
            yield from self._to_server(frame[14:])
        elif (
            frame[12:14] == _ETHERTYPE_ARP and frame[21] == 1 and frame[38:42] in self._ipv6_by_ipv4
        ):
            arp_reply = frame[14:21] + b"\x02" + _MAC + frame[38:42] + frame[22:32]
            yield False, frame[6:12] + _MAC + _ETHERTYPE_ARP + arp_reply

    def _to_server(self, packet: bytes) -> Frames:
        """Translate QEMU's IPv4 packet to IPv6, and yield (True, frame) for the servers.

        If the server's MAC address is unknown, or a TCP connection begins, the frame is queued and
        a neighbour solicitation is sent instead. Only unfragmented TCP and UDP between known
        addresses is translated, and the rest is dropped.
        """
        source = self._ipv6_by_ipv4.get(packet[12:16])
        target = self._ipv6_by_ipv4.get(packet[16:20])
        protocol = packet[9]
        is_fragment = int.from_bytes(packet[6:8]) & 0x3FFF
        if source is None or target is None or protocol not in _CHECKSUM_OFFSET or is_fragment:
            return
        payload = packet[(packet[0] & 15) * 4 : int.from_bytes(packet[2:4])]
        payload = _with_updated_checksum(protocol, payload, packet[12:20], source + target)
        frame = _ipv6_frame(b"", source + target, protocol, payload)
        # Solicit for each new connection, because a server's MAC address changes with a new bridge.
        is_new_connection = protocol == socket.IPPROTO_TCP and payload[13] == _SYN
        if target in self._mac_by_ipv6 and not is_new_connection:
            yield True, self._mac_by_ipv6[target] + frame
            return
        self._pending_frames.setdefault(target, deque(maxlen=16)).append(frame)
        multicast_group = IPv6Address("ff02::1:ff00:0").packed[:13] + target[13:]
        solicitation = struct.pack("!B7x", _SOLICITATION) + target + b"\x01\x01" + _MAC
        yield (
            True,
            _discovery_frame(
                b"\x33\x33" + multicast_group[12:], source + multicast_group, solicitation
            ),
        )
