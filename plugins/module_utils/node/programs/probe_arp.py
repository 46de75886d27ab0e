"""Check on a bridge that an IPv4 address answers, without an own address (RFC 5227 ARP probe).

Arguments: the bridge, the address.
"""

import select
import socket
import sys
import time

_ETHERTYPE_ARP = 0x806
_BROADCAST = b"\xff" * 6
#: EtherType; Ethernet and IPv4 with their address lengths; the operation "request".
_REQUEST_HEADER = bytes.fromhex("0806 0001 0800 06 04 0001")
_REPLY = 2
_ATTEMPTS = 5


def _wait_for_reply(link: socket.socket, address: bytes) -> bool:
    """Return whether an ARP reply from the address arrives within one second."""
    deadline = time.monotonic() + 1
    while select.select([link], [], [], max(deadline - time.monotonic(), 0))[0]:
        frame = link.recv(64)
        operation = frame[21]
        sender_address = frame[28:32]
        if operation == _REPLY and sender_address == address:
            return True
    return False


def main() -> None:
    """Send ARP probes, and exit with an error if none is answered."""
    link = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.htons(_ETHERTYPE_ARP))
    link.bind((sys.argv[1], _ETHERTYPE_ARP))
    own_mac = link.getsockname()[4]
    address = socket.inet_aton(sys.argv[2])
    # The ten zero bytes are the sender's IP address and the target's MAC address.
    request = _BROADCAST + own_mac + _REQUEST_HEADER + own_mac + bytes(10) + address
    for _attempt in range(_ATTEMPTS):
        link.send(request)
        if _wait_for_reply(link, address):
            return
    sys.exit("no answer")
