#!/usr/bin/python3
"""Print observations, one in each line, until the standard input is closed.

observe frames               each frame that arrives, in hexadecimal
observe port ADDRESS PORT    "open" or "closed", for each attempt to connect
"""

import select
import socket
import sys
from contextlib import suppress

ALL_PROTOCOLS = socket.htons(3)
PAUSE_S = 0.2


def is_wanted():
    return not select.select([sys.stdin], [], [], 0)[0]


if sys.argv[1] == "frames":
    listener = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, ALL_PROTOCOLS)
    listener.settimeout(PAUSE_S)
    print("started", flush=True)
    while is_wanted():
        with suppress(TimeoutError):
            frame, (_device, _protocol, direction, *_) = listener.recvfrom(128)
            if direction != socket.PACKET_OUTGOING:
                print(frame.hex())
else:
    print("started", flush=True)
    while is_wanted():
        try:
            socket.create_connection(sys.argv[2:], PAUSE_S).close()
            print("open")
        except OSError:
            print("closed")
        select.select([sys.stdin], [], [], PAUSE_S / 4)
