"""Run each NRPE check as Nagios does; the packet is v2_packet in NRPE's include/common.h."""

import socket
import ssl
import struct
import sys
import zlib

PACKET = struct.Struct("!hhIh1024s2x")
context = ssl.create_default_context()
context.check_hostname = False
for command in (b"check_load", b"check_disk", b"check_b2ct", b"check_alerts"):
    checksum = zlib.crc32(PACKET.pack(2, 1, 0, 0, command))
    with context.wrap_socket(socket.create_connection((sys.argv[1], 5666), 120)) as connection:
        connection.sendall(PACKET.pack(2, 1, checksum, 0, command))
        *_, state, text = PACKET.unpack(connection.makefile("rb").read(PACKET.size))
    text = text.partition(b"\0")[0]
    # A crashed Python check also exits with 1 (WARNING), so the text must name the state too.
    assert state in (0, 1, 2), (command, text)
    assert (b"OK", b"WARNING", b"CRITICAL")[state] in text, (command, text)
