"""Test a VPN tunnel. Arguments: the far end's address, its echo port, a timeout in seconds.

The far end reports whether it finds this node's ssh port closed, then echoes what it gets. With a
wrong MTU a ping works and TCP hangs, so the test sends much data.
"""

import os
import socket
import sys
import threading

#: Starts the line of a fault that is the far end's.
REMOTE_MARKER = "[remote] "
_PAYLOAD_SIZE = 4 << 20


def main() -> None:
    """Test a VPN tunnel against the far end's echo service; print a line for each fault.

    The far end first reports whether it can reach this node's ssh port, which must be closed. Then
    it echoes a large payload, because with a wrong MTU only small packets get through.
    """
    address = sys.argv[1]
    port = int(sys.argv[2])
    timeout_s = float(sys.argv[3])
    payload = os.urandom(_PAYLOAD_SIZE)
    try:
        connection = socket.create_connection((address, port), timeout_s)
        stream = connection.makefile("rb")
        ssh_state = stream.readline(99)
    except OSError as error:
        print(f"{REMOTE_MARKER}it does not answer through the tunnel ({error})")
        return
    if ssh_state == b"open\n":
        print("it reaches this node's ssh port through the tunnel")
    elif ssh_state != b"closed\n":
        print(f"{REMOTE_MARKER}it gives an unknown answer")
    threading.Thread(target=connection.sendall, args=(payload,), daemon=True).start()
    try:
        is_echoed = stream.read(len(payload)) == payload
    except OSError:
        is_echoed = False
    if not is_echoed:
        print("small packets cross the tunnel, but a large transfer does not; lower vpn.mtu")
