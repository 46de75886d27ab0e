"""Print the Mbit/s that port 2049 of an address sends. Argument: the address."""

import socket
import sys
import time

DURATION_S = 0.5

connection = socket.create_connection((sys.argv[1], 2049))
received_bytes = 0
deadline = time.monotonic() + DURATION_S
while time.monotonic() < deadline:
    received_bytes += len(connection.recv(1 << 20))
print(received_bytes * 8 / DURATION_S / 1e6)
